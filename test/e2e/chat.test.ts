import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { get } from 'node:http';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Page } from 'playwright-core';
import { supportReply } from '../../examples/chat/script.ts';
import { signIn } from '../console/support/page.ts';
import type { Site } from '../support/browser/browser.ts';
import { sharedBrowser, startSite } from '../support/browser/browser.ts';
import { NO_TELEMETRY } from '../support/frameworks/environments.ts';
import { mockOpenAi } from '../support/frameworks/mock-openai.ts';
import { Inbox, until } from '../support/inbox.ts';

const ROOT = join(import.meta.dirname, '../..');
const COMPLAINT = 'The teapot of order A-17 is broken.';
const PIXEL =
  'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg==';
const PHOTO = { name: '<b>teapot.png', mimeType: 'image/png', buffer: Buffer.from(PIXEL, 'base64') };
const NOTE = { name: 'note.txt', mimeType: 'text/plain', buffer: Buffer.from('It leaks.') };

const browser = sharedBrowser();

test('make chat shows all parts of a refund despite a reload and a killed worker, and ends cleanly on Ctrl-C', async () => {
  const outputs = new Map<string, string>();
  const files = [{ type: 'image/png', bytes: PHOTO.buffer.length }];
  const textAfter = (tools: Record<string, string>) => {
    for (const [tool, output] of Object.entries(tools)) outputs.set(tool, output);
    return supportReply([{ role: 'user', text: COMPLAINT, files }], outputs).text;
  };
  const undisturbed = [
    textAfter({}),
    textAfter({
      look_up_order: 'Order A-17: one teapot for 40 euros, delivered three days ago.',
      ask_policy: 'Damaged goods are refunded in full within 30 days.',
    }),
    textAfter({ refund: 'Refunded 40 euros for order A-17.' }),
  ].join('');

  const demo = await startDemo({ LLM_URL: '', AGENTHUB_CLIENT_HOST: 'the.broker.of.the.user.invalid' });
  try {
    expect(await (await fetch(demo.consoleUrl)).text()).toContain('<title>');
    const page = await browser.open(demo.pageUrl);
    await ask(page, COMPLAINT, PHOTO);
    await until(async () => (await answerOf(page)).includes('I am sorry'));
    await page.reload();
    await page.getByText('Waiting for a colleague').waitFor();
    expect(await page.getByRole('button', { name: 'Approve' }).count()).toBe(0);
    const clerk = await browser.open(demo.consoleUrl);
    await signIn(clerk, demo.clerkToken);
    await clerk.getByRole('link', { name: 'Questions' }).first().click();
    await clerk.getByRole('button', { name: 'Yes' }).click();
    await until(async () => (await answerOf(page)).includes('Refunded'));
    process.kill(await demo.nextWorkerPid(), 'SIGKILL');
    await finished(page);
    expect(await answerOf(page)).toBe(undisturbed);
    expect(await demo.nextWorkerPid()).toBeGreaterThan(0);

    expect(undisturbed).toContain('I have got your attachment (image/png, 70 bytes).');
    expect(await page.getByRole('figure').textContent()).toBe('Attached: <b>teapot.png');
    expect(await page.getByRole('img').evaluate((image) => image.naturalWidth)).toBe(1);
    expect(await page.locator('.result').allTextContents()).toEqual(
      [...outputs.values()].map((output) => `Result: ${output}`),
    );
    const reasoning = page.getByText('A refund needs the price');
    expect(await reasoning.isVisible()).toBe(false);
    await page.getByText('Reasoning').click();
    expect(await reasoning.isVisible()).toBe(true);

    // The agent takes all those parts back as its history.
    await ask(page, 'Thanks!', NOTE);
    await until(async () => (await answerOf(page)).includes('tea!'));
    expect(await answerOf(page)).toMatch(
      /^I have got your attachment \(text\/plain, 9 bytes\). You are welcome/,
    );
  } finally {
    await demo.stop();
  }
  expect(await demo.stop()).toEqual({ code: 0, stderr: expect.not.stringMatching(/Traceback|Warning/) });
});

describe('the scripted model', () => {
  const WHICH = 'assistant: Which order is it? Any number works in this shop, such as A-17.';
  const REFUND = { look_up_order: { order_id: 'B2' }, ask_policy: expect.anything() };

  test.each([
    [['user: Hi'], /^Hello.* order A-17 is broken/, undefined],
    [['user: I want my money back'], /Which order/, undefined],
    [['user: It is cracked', WHICH, 'user: b2'], /sorry/, REFUND],
    [['user: Where is my parcel?', WHICH, 'user: 123'], /look/, { look_up_order: { order_id: '123' } }],
    [['user: Status of B2?', 'assistant: Try A-17.', 'user: It is broken'], /sorry/, REFUND],
    [['user: Your refund policy?'], /colleague/, { ask_policy: { question: 'Your refund policy?' } }],
    [[`user: ${COMPLAINT}`, 'assistant: Refunded.', 'user: Thanks for the refund!'], /welcome/, undefined],
  ])('answers %j', (lines, text, calls) => {
    const messages = lines.map((line) => line.split(': ')).map(([role, text]) => ({ role, text }));
    const reply = supportReply(messages, new Map());
    expect([reply.text, reply.calls]).toEqual([expect.stringMatching(text), calls]);
  });

  test('does not claim a refund that was denied', () => {
    const outputs = new Map(Object.entries({ look_up_order: '', ask_policy: '', refund: 'Denied.' }));
    expect(supportReply([{ role: 'user', text: COMPLAINT }], outputs).text).toMatch(/not approved/);
  });
});

describe('make chat with an OpenAI-compatible API', () => {
  const requests: { key: unknown; model: unknown; user: unknown; assistant: unknown }[] = [];
  let api: Site;
  let demo: Demo;

  beforeAll(async () => {
    api = await startSite((request, response) => {
      const chunks: Buffer[] = [];
      request.on('data', (chunk) => chunks.push(chunk));
      mockOpenAi(({ user, assistant }) => {
        const { model } = JSON.parse(Buffer.concat(chunks).toString());
        return {
          text: `Answer ${requests.push({ key: request.headers.authorization, model, user, assistant })}.`,
        };
      })(request, response);
    });
    demo = await startDemo({ LLM_URL: `${api.origin}/v1`, LLM_MODEL: 'mock', LLM_KEY: 'its-key' });
  });

  afterAll(async () => {
    await demo.stop();
    api.close();
  });

  test('the model gets the conversation so far, with the key and the name that the user has set', async () => {
    const page = await browser.open(demo.pageUrl);
    await ask(page, 'Hello.');
    await finished(page);
    await ask(page, 'Thanks.');
    await until(async () => (await answerOf(page)) === 'Answer 2.');
    expect(requests.at(-1)).toEqual({
      key: 'Bearer its-key',
      model: 'mock',
      user: ['Hello.', 'Thanks.'],
      assistant: ['Answer 1.'],
    });
  });

  test('the page says so if it refuses a file, or if it can not keep one', async () => {
    const page = await browser.open(demo.pageUrl);
    await page.getByLabel('Attach').setInputFiles({ ...NOTE, mimeType: 'application/zip' });
    await page.getByRole('alert').getByText('Attach an image, a PDF or a text file.').waitFor();
    await ask(page, '', { ...PHOTO, buffer: Buffer.concat([PHOTO.buffer, Buffer.alloc(5 * 2 ** 20)]) });
    await finished(page);
    expect(await page.getByRole('alert').textContent()).toContain('too large');
    expect(await answerOf(page)).toMatch(/^Answer/);
  });

  test('the back end refuses a request for another host name', async () => {
    const [response] = await once(get(demo.pageUrl, { headers: { host: 'foreign.test' } }), 'response');
    expect(response.resume().statusCode).toBe(400);
  });

  test('LLM_URL needs LLM_MODEL', async () => {
    await expect(startDemo({ LLM_URL: api.origin, LLM_MODEL: '' })).rejects.toThrow('also set LLM_MODEL');
  });
});

type Demo = Awaited<ReturnType<typeof startDemo>>;

/** Runs the program behind `make chat` in a process group of its own. */
async function startDemo(env: Readonly<Record<string, string>>) {
  const child = spawn(process.execPath, ['examples/chat.ts', '.tools/chat/bin/python'], {
    cwd: ROOT,
    env: { ...process.env, ...NO_TELEMETRY, ...env },
    detached: true,
  });
  const urls = new Inbox<string>();
  const pids = new Inbox<number>();
  let clerkToken = '';
  createInterface(child.stdout).on('line', (line) => {
    const [, url, pid] = / at (http\S+)|kill -9 (\d+)/.exec(line) ?? [];
    clerkToken ||= /with the token (\S+)/.exec(line)?.[1] ?? '';
    if (url) urls.push(url);
    if (pid) pids.push(Number(pid));
  });
  let stderr = '';
  child.stderr.setEncoding('utf8').on('data', (text: string) => (stderr += text));
  const ended = once(child, 'close').then(([code]) => {
    for (const inbox of [urls, pids]) inbox.end(new Error(`the demo has ended: ${stderr}`));
    return { code, stderr };
  });
  return {
    consoleUrl: await urls.next(),
    pageUrl: await urls.next(),
    clerkToken,
    nextWorkerPid: () => pids.next(),
    /** Signals the whole group, as Ctrl-C does. */
    stop() {
      if (child.exitCode === null) process.kill(-child.pid!, 'SIGINT');
      return ended;
    },
  };
}

async function ask(page: Page, question: string, file?: typeof PHOTO): Promise<void> {
  if (file) {
    await page.getByLabel('Attach').setInputFiles(file);
    await page.getByRole('button', { name: 'Remove' }).waitFor();
  }
  await page.getByLabel('Message').fill(question);
  await page.getByRole('button', { name: 'Send' }).click();
}

async function answerOf(page: Page): Promise<string> {
  return (await page.locator('li.assistant:last-child .text').allTextContents()).join('');
}

function finished(page: Page): Promise<void> {
  return page.getByRole('button', { name: 'Regenerate' }).waitFor();
}
