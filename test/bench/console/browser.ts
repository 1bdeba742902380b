import { setTimeout as sleep } from 'node:timers/promises';
import type { Browser, BrowserContext, Page } from 'playwright-core';
import type { Poll } from './replay.ts';
import type { Screen } from './screens.ts';

/** How long a screen took, in milliseconds. */
export interface ReadyTime {
  /** From the start of the navigation. */
  readonly totalMs: number;
  /** From the response to `/v1/caller`, after which the screen is first rendered. */
  readonly screenMs: number;
}

/** A response of a first load, with its size on the wire. */
export interface Transfer {
  readonly path: string;
  readonly bytes: number;
}

/** Runs in each page. `whenReady` resolves after the first frame that shows the text and no loading placeholder. */
const READY_SCRIPT = `
window.whenReady = (text) => new Promise((resolve, reject) => {
  const check = () => {
    const shown = document.querySelector('main')?.textContent ?? '';
    if (shown.includes('Could not load') || performance.now() > 60000)
      return reject(new Error(location.hash + ' is not ready: ' + shown.slice(0, 500)));
    if (!shown.includes(text) || document.querySelector('.loading')) return requestAnimationFrame(check);
    setTimeout(() => {
      const [caller] = performance.getEntriesByName(location.origin + '/v1/caller');
      resolve({ totalMs: performance.now(), screenMs: performance.now() - caller.responseEnd });
    });
  };
  requestAnimationFrame(check);
});`;

/** Opens a window with an empty cache, for the other functions of this file. */
export async function newWindow(browser: Browser): Promise<BrowserContext> {
  const window = await browser.newContext({ viewport: { width: 1440, height: 900 } });
  await window.addInitScript(READY_SCRIPT);
  return window;
}

/** Loads a screen as a new document, and leaves it again so that it does not poll. */
export async function timeScreen(page: Page, origin: string, screen: Screen): Promise<ReadyTime> {
  const time = await open(page, origin, screen);
  await page.goto('about:blank');
  return time;
}

/** All responses, with their headers, that a new window receives for a screen. */
export async function firstLoad(window: BrowserContext, origin: string, screen: Screen): Promise<Transfer[]> {
  const page = await window.newPage();
  const transfers: Promise<Transfer>[] = [];
  page.on('requestfinished', (request) => {
    const path = new URL(request.url()).pathname;
    transfers.push(
      request.sizes().then((sizes) => ({ path, bytes: sizes.responseHeadersSize + sizes.responseBodySize })),
    );
  });
  await open(page, origin, screen);
  await page.waitForLoadState('networkidle');
  const all = await Promise.all(transfers);
  await page.close();
  // A poll may have been repeated by now.
  return [...new Map(all.map((transfer) => [transfer.path, transfer])).values()];
}

/** Keeps all screens open for `ms` milliseconds, and returns the requests that each one repeats or keeps open. */
export async function recordPolls(
  window: BrowserContext,
  origin: string,
  screens: readonly Screen[],
  ms: number,
): Promise<Map<Screen, Poll[]>> {
  const recordings = [];
  for (const screen of screens) {
    const page = await window.newPage();
    recordings.push({ screen, page, polls: observePolls(page, origin) });
    await open(page, origin, screen);
  }
  await sleep(ms);
  // On a busy machine, slow responses delay the next poll.
  for (const { page, polls } of recordings) while (polls.size === 0) await page.waitForEvent('request');
  await Promise.all(recordings.map(({ page }) => page.close()));
  return new Map(recordings.map(({ screen, polls }) => [screen, [...polls.values()]]));
}

async function open(page: Page, origin: string, { route, shows }: Screen): Promise<ReadyTime> {
  await page.goto(`${origin}/#/${route}`, { waitUntil: 'commit' });
  return page.evaluate<ReadyTime>(`whenReady(${JSON.stringify(shows)})`);
}

/** The interval of a poll is the shortest time from a response to the next request, in whole seconds. */
function observePolls(page: Page, origin: string): ReadonlyMap<string, Poll> {
  const polls = new Map<string, Poll>();
  const finishedAt = new Map<string, number>();
  page.on('requestfinished', (request) => finishedAt.set(request.url(), performance.now()));
  page.on('request', (request) => {
    const path = request.url().slice(origin.length);
    if (/\/events(\?|$)/.test(path)) polls.set(path, { path, intervalMs: undefined });
    const seconds = Math.round((performance.now() - (finishedAt.get(request.url()) ?? Infinity)) / 1000);
    if (seconds > 0 && path.startsWith('/v1/'))
      polls.set(path, {
        path,
        intervalMs: Math.min(seconds * 1000, polls.get(path)?.intervalMs ?? Infinity),
      });
  });
  return polls;
}
