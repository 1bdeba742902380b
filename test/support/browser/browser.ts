import { once } from 'node:events';
import type { RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, afterEach, beforeAll } from '@jest/globals';
import type { Browser, Page } from 'playwright-core';
import { chromium } from 'playwright-core';
import { createMockServer } from '../network/mock-server.ts';
import { findChromium } from './chromium.ts';

/** One headless Chromium for all tests of a file. Pages are closed after each test. */
export function sharedBrowser(): { open(url: string): Promise<Page> } {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launchChromium();
  });
  afterEach(async () => {
    await Promise.all(browser.contexts().map((context) => context.close()));
  });
  afterAll(() => browser?.close());
  return {
    async open(url) {
      const page = await browser.newPage();
      // Only the time limit of the test applies.
      page.setDefaultTimeout(0);
      await page.goto(url);
      return page;
    },
  };
}

/** Starts the installed Chrome or Chromium, headless. */
export function launchChromium(): Promise<Browser> {
  return chromium.launch({ executablePath: findChromium(), args: [`--host-resolver-rules=${HOSTS}`] });
}

/** Names that end in `.test` resolve to this machine, and no other name resolves. */
const HOSTS = 'MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1';

/** An HTTP server of a test, on a free loopback port. */
export interface Site {
  readonly origin: string;
  close(): void;
}

/** Starts a server. By default it serves an empty page, which gives scripts an origin. */
export async function startSite(listener: RequestListener = emptyPage): Promise<Site> {
  const server = createMockServer(listener).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return {
    origin: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    close: () => server.close().closeAllConnections(),
  };
}

/** What an `EventSource` in a page has received. */
export interface Received {
  readonly text: string;
  /** The ids of the events. */
  readonly ids: readonly number[];
  readonly hasEnded: boolean;
  /** Whether the browser has stopped reconnecting. */
  readonly isClosed: boolean;
}

/** Opens an `EventSource` in the page, and never closes it. Resolves with a function that reports its state. */
export async function openEventSource(page: Page, url: string): Promise<() => Promise<Received>> {
  const reader = await page.evaluateHandle((url) => {
    const source = new EventSource(url);
    const received = { text: '', ids: [] as number[], hasEnded: false };
    for (const name of ['attempt', 'output', 'question', 'input', 'end']) {
      source.addEventListener(name, (event) => {
        const { data, lastEventId } = event as MessageEvent;
        received.ids.push(Number(lastEventId));
        if (name === 'attempt') received.text = '';
        if (name === 'output') received.text += JSON.parse(data).text;
        if (name === 'end') received.hasEnded = true;
      });
    }
    return () => ({ ...received, isClosed: source.readyState === EventSource.CLOSED });
  }, url);
  return () => reader.evaluate((report) => report());
}

const emptyPage: RequestListener = (_request, response) => {
  response.writeHead(200, { 'content-type': 'text/html' }).end('<!doctype html><title>empty</title>');
};
