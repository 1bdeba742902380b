import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { json } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Page } from 'playwright-core';
import type { Site } from '../support/browser/browser.ts';
import { sharedBrowser, startSite } from '../support/browser/browser.ts';
import { Inbox, until } from '../support/inbox.ts';

const ROOT = join(import.meta.dirname, '../..');

const browser = sharedBrowser();

describe('make chat with an OpenAI-compatible API', () => {
  const completions = new Inbox<Completion>();
  let api: Site;
  let demo: Demo;

  beforeAll(async () => {
    api = await startSite((request, response) => {
      void json(request).then((body) => completions.push(new Completion(body, response)));
    });
    demo = await startDemo({ LLM_URL: `${api.origin}/v1`, LLM_MODEL: 'mock' });
  });

  afterAll(async () => {
    await demo.stop();
    api.close();
  });

  test('an answer continues after a reload, and is part of the next request', async () => {
    const page = await browser.open(demo.origin);
    await ask(page, 'Count.');
    const completion = await completions.next();
    completion.write('One,', ' two,');
    await shows(page, 'Count.', 'One, two,');
    await page.reload();
    completion.write(' three.');
    await shows(page, 'Count.', 'One, two, three.');
    completion.end();

    await ask(page, 'Thanks.');
    const next = await completions.next();
    next.end();
    expect(next.request).toMatchObject({
      model: 'mock',
      messages: [
        { role: 'user', content: 'Count.' },
        { role: 'assistant', content: 'One, two, three.' },
        { role: 'user', content: 'Thanks.' },
      ],
    });
  });

  test('markup in messages and answers stays text, also after a reload', async () => {
    const markup = '<img src="x" onerror="document.title = 1"><b>bold</b>';
    const page = await browser.open(demo.origin);
    await ask(page, markup);
    const completion = await completions.next();
    completion.write(markup);
    completion.end();
    await finished(page);
    expect(await messagesOf(page)).toEqual([markup, markup]);
    await page.reload();
    expect(await messagesOf(page)).toEqual([markup, markup]);
  });

  test('the Stop button cancels the task, and keeps the text so far', async () => {
    const page = await browser.open(demo.origin);
    await ask(page, 'Go on forever.');
    const completion = await completions.next();
    completion.write('And');
    await shows(page, 'Go on forever.', 'And');
    await page.getByRole('button', { name: 'Stop' }).click();
    await finished(page);
    completion.end();
    expect(await page.getByRole('status').textContent()).toBe('Stopped.');
    expect(await messagesOf(page)).toEqual(['Go on forever.', 'And']);
  });

  test('an answer starts over without remains of the first attempt when its worker is killed', async () => {
    const page = await browser.open(demo.origin);
    await ask(page, 'Tell a story.');
    (await completions.next()).write('A lost', ' beginning');
    await shows(page, 'Tell a story.', 'A lost beginning');
    process.kill(await demo.nextWorkerPid(), 'SIGKILL');
    const second = await completions.next();
    second.write('Once upon', ' a time.');
    second.end();
    await finished(page);
    expect(await messagesOf(page)).toEqual(['Tell a story.', 'Once upon a time.']);
  });

  test('the backend refuses to publish for a page of another origin', async () => {
    const request = { method: 'POST', body: '[]', headers: { origin: 'http://foreign.test' } };
    expect((await fetch(`${demo.origin}/answers`, request)).status).toBe(403);
  });
});

test('make chat answers with the local model, and ends cleanly on Ctrl-C', async () => {
  const demo = await startDemo({ LLM_URL: '' });
  try {
    const page = await browser.open(demo.origin);
    await ask(page, 'What is the capital of France?');
    await Promise.race([page.locator('.assistant:not(:empty)').waitFor(), demo.failed]);
    await finished(page);
    expect((await messagesOf(page))[1]).toContain('Paris');
  } finally {
    expect(await demo.stop()).toEqual({ code: 0, stderr: expect.not.stringContaining('Traceback') });
  }
});

/** A streaming request to the mock of the API, which the test answers. */
class Completion {
  readonly request: unknown;
  private readonly response: ServerResponse;

  constructor(request: unknown, response: ServerResponse) {
    this.request = request;
    this.response = response.writeHead(200, { 'content-type': 'text/event-stream' });
    this.send([{ index: 0, delta: { role: 'assistant' } }]);
  }

  write(...tokens: string[]): void {
    for (const content of tokens) this.send([{ index: 0, delta: { content } }]);
  }

  end(): void {
    this.send([{ index: 0, delta: {}, finish_reason: 'stop' }]);
    // The chunk that reports the usage has no choices.
    this.send([]);
    this.response.end('data: [DONE]\n\n');
  }

  private send(choices: object[]): void {
    this.response.write(`data: ${JSON.stringify({ object: 'chat.completion.chunk', choices })}\n\n`);
  }
}

type Demo = Awaited<ReturnType<typeof startDemo>>;

/** Runs the program behind `make chat` in a process group of its own. */
async function startDemo(env: Readonly<Record<string, string>>) {
  const child = spawn(process.execPath, ['examples/chat.ts', '.tools/chat/bin/python'], {
    cwd: ROOT,
    env: { ...process.env, ...env },
    detached: true,
  });
  const lines = new Inbox<string>();
  createInterface(child.stdout).on('line', (line) => lines.push(line));
  let stderr = '';
  child.stderr.setEncoding('utf8').on('data', (text: string) => (stderr += text));
  const ended = once(child, 'close').then(([code]) => {
    lines.end(new Error(`the demo has ended: ${stderr}`));
    return { code, stderr };
  });
  const nextMatch = async (pattern: RegExp) =>
    pattern.exec(await lines.next((line) => pattern.test(line)))![1]!;
  return {
    origin: await nextMatch(/Chat at (\S+)/),
    /** Rejects when the demo ends. */
    get failed() {
      return lines.next(() => false);
    },
    nextWorkerPid: async () => Number(await nextMatch(/kill -9 (\d+)/)),
    /** Signals the whole group, as Ctrl-C does. */
    stop() {
      if (child.exitCode === null) process.kill(-child.pid!, 'SIGINT');
      return ended;
    },
  };
}

async function ask(page: Page, question: string): Promise<void> {
  await page.getByLabel('Message').fill(question);
  await page.getByRole('button', { name: 'Send' }).click();
}

function messagesOf(page: Page): Promise<string[]> {
  return page.getByRole('listitem').allTextContents();
}

/** Waits until the page shows as much text as these messages have, and expects exactly them. */
async function shows(page: Page, ...messages: string[]): Promise<void> {
  await until(async () => (await messagesOf(page)).join('').length >= messages.join('').length);
  expect(await messagesOf(page)).toEqual(messages);
}

/** Waits until the page accepts the next message. */
function finished(page: Page): Promise<void> {
  return page.locator('#send:enabled').waitFor();
}
