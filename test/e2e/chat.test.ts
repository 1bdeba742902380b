import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { get } from 'node:http';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Page } from 'playwright-core';
import { supportReply } from '../../examples/chat/script.ts';
import type { Site } from '../support/browser/browser.ts';
import { sharedBrowser, startSite } from '../support/browser/browser.ts';
import { NO_TELEMETRY } from '../support/frameworks/environments.ts';
import { mockOpenAi } from '../support/frameworks/mock-openai.ts';
import { Inbox, until } from '../support/inbox.ts';

const ROOT = join(import.meta.dirname, '../..');
const COMPLAINT = 'The teapot of order A-17 is broken.';

const browser = sharedBrowser();

test('make chat refunds an order despite a reload and a killed worker, and ends cleanly on Ctrl-C', async () => {
  const outputs = new Map<string, string>();
  const textAfter = (tools: Record<string, string>) => {
    for (const [tool, output] of Object.entries(tools)) outputs.set(tool, output);
    return supportReply(`user: ${COMPLAINT}`, outputs).text;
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
    await ask(page, COMPLAINT);
    await until(async () => (await answerOf(page)).includes('I am sorry'));
    await page.reload();
    await page.getByRole('button', { name: 'Approve' }).click();
    await until(async () => (await answerOf(page)).includes('Refunded'));
    process.kill(await demo.nextWorkerPid(), 'SIGKILL');
    await finished(page);
    expect(await answerOf(page)).toBe(undisturbed);
    expect(await demo.nextWorkerPid()).toBeGreaterThan(0);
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
  ])('answers %j', (messages, text, calls) => {
    expect(supportReply(messages.join('\n\n'), new Map())).toEqual({
      text: expect.stringMatching(text),
      calls,
    });
  });

  test('does not claim a refund that was denied', () => {
    const outputs = new Map(Object.entries({ look_up_order: '', ask_policy: '', refund: 'Denied.' }));
    expect(supportReply(`user: ${COMPLAINT}`, outputs).text).toMatch(/not approved/);
  });
});

describe('make chat with an OpenAI-compatible API', () => {
  const requests: { key: unknown; model: unknown; prompt: string }[] = [];
  let api: Site;
  let demo: Demo;

  beforeAll(async () => {
    api = await startSite((request, response) => {
      const chunks: Buffer[] = [];
      request.on('data', (chunk) => chunks.push(chunk));
      mockOpenAi(({ user: [prompt] }) => {
        const { model } = JSON.parse(Buffer.concat(chunks).toString());
        return { text: `Answer ${requests.push({ key: request.headers.authorization, model, prompt })}.` };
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
      prompt: 'user: Hello.\n\nassistant: Answer 1.\n\nuser: Thanks.',
    });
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
  createInterface(child.stdout).on('line', (line) => {
    const [, url, pid] = / at (http\S+)|kill -9 (\d+)/.exec(line) ?? [];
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
    nextWorkerPid: () => pids.next(),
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

async function answerOf(page: Page): Promise<string> {
  return (await page.locator('li.assistant:last-child .text').allTextContents()).join('');
}

function finished(page: Page): Promise<void> {
  return page.getByRole('button', { name: 'Regenerate' }).waitFor();
}
