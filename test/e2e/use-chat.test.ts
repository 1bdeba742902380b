/** The page of examples/chat in Chromium, with the support agent, and with a back end in each language. */
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import axe from 'axe-core';
import type { Page } from 'playwright-core';
import type { Hub } from '../../src/client/index.ts';
import { connect } from '../../src/client/index.ts';
import { chatBehaviour, SETTINGS } from '../conformance/chat/behaviour.ts';
import { partsBehaviour } from '../conformance/chat/parts-behaviour.ts';
import { policyBehaviour } from '../conformance/chat/policy-behaviour.ts';
import { TestBroker } from '../support/brokers/broker.ts';
import { CliProcess } from '../support/brokers/serve.ts';
import type { Site } from '../support/browser/browser.ts';
import { sharedBrowser, startSite } from '../support/browser/browser.ts';
import { NO_TELEMETRY, pythonOf } from '../support/frameworks/environments.ts';
import { SupportServices } from '../support/frameworks/support-services.ts';
import { until } from '../support/inbox.ts';

const ROOT = join(import.meta.dirname, '../..');
const PLAN = 'Let me look at your order. ';
const OFFER = 'I can refund your teapot. ';
const REFUNDED = 'The money is on its way.';

// The back ends are clerks here, so that the page gets the approvals.
const broker = new TestBroker({
  ...SETTINGS,
  auth: { localGroups: 'clerks' },
  session: { graceMs: '100ms' },
});
let hub: Hub;

const address = () => `127.0.0.1:${broker.embedded.grpcPort}`;

beforeAll(async () => {
  await broker.start();
  hub = await connect({ address: address(), env: {}, logger: false });
});

afterAll(async () => {
  await hub.close({ graceMs: 0 });
  await broker.remove();
});

function run(command: string[], env = {}): CliProcess {
  return new CliProcess([], { ...NO_TELEMETRY, AGENTHUB_BROKER_ADDR: address(), ...env }, command);
}

const uvicorn =
  (folder: string, module: string) =>
  (port: string, env = {}) =>
    run(
      [
        pythonOf('chat'),
        '-m',
        'uvicorn',
        `--app-dir=${join(ROOT, folder)}`,
        `--port=${port}`,
        `${module}:api`,
      ],
      env,
    );

/** Starts a back end, and waits until it prints its origin. */
async function listening(start: (port: string) => CliProcess, port = '0') {
  const server = start(port);
  const originOf = () => /http:\/\/127\.0\.0\.1:\d+/.exec(server.stdout + server.stderr)?.[0];
  await until(() => originOf() !== undefined || !server.running);
  if (!server.running) throw new Error(`the back end has exited: ${server.stderr}`);
  return { server, origin: originOf()! };
}

describe('ChatRoute in FastAPI', () => {
  let backEnd;

  beforeAll(async () => {
    backEnd = await listening(uvicorn('test/support/programs', 'chat_back_end'));
  });

  afterAll(async () => {
    const { stderr } = await backEnd.server.end('SIGKILL');
    if (stderr.includes('Traceback')) throw new Error(stderr);
  });

  async function forward(request: Request, { origin } = backEnd): Promise<Response> {
    const { method, headers, signal, url } = request;
    const body = method === 'POST' ? await request.text() : undefined;
    const { pathname, search } = new URL(url);
    return fetch(origin + pathname + search, { method, headers, signal, body });
  }

  chatBehaviour(() => ({ hub, backEnd: forward }));

  describe('with parts', () => {
    partsBehaviour(() => ({ hub, backEnd: forward }));
  });

  describe('with a token', () => {
    let guarded;
    afterAll(() => guarded.server.end('SIGKILL'));
    policyBehaviour('web', async (AGENTHUB_BROKER_ADDR, AGENTHUB_CLIENT_TOKEN) => {
      const start = uvicorn('test/support/programs', 'chat_back_end');
      guarded = await listening((port) => start(port, { AGENTHUB_BROKER_ADDR, AGENTHUB_CLIENT_TOKEN }));
      return (request) => forward(request, guarded);
    });
  });
});

describe('useChat', () => {
  const browser = sharedBrowser();
  let services: SupportServices;
  let site: Site;
  let worker: CliProcess;

  function startWorker() {
    const env = { OPENAI_BASE_URL: `${site.origin}/v1`, SHOP_URL: site.origin };
    worker = run([process.execPath, join(ROOT, 'examples/chat/agent.ts')], env);
  }

  async function killWorker() {
    await worker.end('SIGKILL');
    startWorker();
  }

  const press = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).click();
  const refundOf = (page: Page) => page.getByRole('group', { name: 'Call of refund' });
  const textsOf = (page: Page) => page.locator('li.assistant .text').allTextContents();
  const shows = (page: Page, ...texts: string[]) =>
    until(async () => (await textsOf(page)).join('|') === texts.join('|'));

  /** Waits until the turn has ended, or needs an approval, and returns the texts of the answers. */
  async function textsAt(page: Page, button: 'Approve' | 'Regenerate'): Promise<string[]> {
    await page.getByRole('button', { name: button }).waitFor();
    return textsOf(page);
  }

  beforeAll(async () => {
    site = await startSite((request, response) => services.listener(request, response));
    startWorker();
  });

  beforeEach(() => {
    services = new SupportServices();
  });

  afterAll(async () => {
    await worker.end('SIGKILL');
    site.close();
  });

  describe.each([
    [
      'TypeScript',
      (PORT: string) => run([process.execPath, join(ROOT, 'examples/chat/server.ts')], { PORT }),
    ],
    ['Python', uvicorn('examples/chat', 'backend')],
  ])('with the back end in %s', (_, start) => {
    let backEnd;

    beforeAll(async () => {
      backEnd = await listening(start);
    });

    afterAll(() => backEnd.server.end('SIGKILL'));

    async function ask(question = 'The teapot of order A-17 is broken.'): Promise<Page> {
      const page = await browser.open(backEnd.origin);
      await page.getByLabel('Message').fill(question);
      await press(page, 'Send');
      return page;
    }

    test.each([
      ['without', () => Promise.resolve()],
      ['with', (page: Page) => page.reload()],
    ])(
      'ends with the undisturbed text after kill -9 in the first model call and in the final answer, %s reloads',
      async (_, reload) => {
        void services.hangIn('plan');
        void services.hangIn('answer');
        const page = await ask();
        await shows(page, 'Let me look');
        await reload(page);
        await killWorker();
        expect(await textsAt(page, 'Approve')).toEqual([PLAN, OFFER]);

        await reload(page);
        await press(page, 'Approve');
        await shows(page, PLAN, OFFER, 'The money is');
        await killWorker();
        await reload(page);
        expect(await textsAt(page, 'Regenerate')).toEqual([PLAN, OFFER, REFUNDED]);
        expect(await page.getByRole('listitem').count()).toBe(2);
        expect(await page.locator('.result').allTextContents()).toEqual([
          'Result: One teapot.',
          'Result: Damaged goods are refunded.',
          'Result: Refunded 40 euros.',
        ]);
        expect(services.refunds).toMatchObject([{ order_id: 'A-17', euros: 40 }]);
        expect(services.calls.toSorted().join(' ')).toBe(
          'answer answer decide orders plan plan policy refunds',
        );
      },
    );

    test('reconnects after kill -9 of the back end and of the worker, and keeps the finished step', async () => {
      void services.hangIn('decide');
      const page = await ask();
      await shows(page, PLAN, 'I can refund');
      await backEnd.server.end('SIGKILL');
      await page.getByText('Reconnecting…').waitFor();
      await killWorker();
      backEnd = await listening(start, new URL(backEnd.origin).port);
      expect(await textsAt(page, 'Approve')).toEqual([PLAN, OFFER]);
      await press(page, 'Stop');
      await page.getByText('Stopped.').waitFor();
      expect(await refundOf(page).textContent()).toContain('Not approved.');
    });

    test('Try again runs a turn that has failed before its first part', async () => {
      services.refuse('plan', 400);
      const page = await ask();
      await page.getByText('The assistant could not answer.').waitFor();
      await press(page, 'Try again');
      expect(await textsAt(page, 'Approve')).toEqual([PLAN, OFFER]);
      await press(page, 'Stop');
      await page.getByText('Stopped.').waitFor();
    });

    test('Stop cancels the task, Regenerate runs the turn again, and Deny refuses the tool', async () => {
      const markup = '<img src="x" onerror="document.title = 1"> is broken.';
      void services.hangIn('plan');
      const page = await ask(markup);
      await shows(page, 'Let me look');
      const [task] = await Array.fromAsync(hub.listTasks({ mailbox: 'type:chat', states: ['running'] }));
      await press(page, 'Stop');
      await page.getByText('Stopped.').waitFor();
      expect([await textsOf(page), (await hub.getTask(task))?.state]).toEqual([['Let me look'], 'cancelled']);

      await press(page, 'Regenerate');
      await textsAt(page, 'Approve');
      expect(JSON.parse((await refundOf(page).locator('pre').textContent())!)).toEqual({
        order_id: 'A-17',
        euros: 40,
      });
      await page.evaluate(axe.source);
      expect(await page.evaluate('axe.run().then(({ violations }) => violations)')).toEqual([]);
      await page.getByLabel('Reason for denying').fill('Too much.');
      await press(page, 'Deny');
      expect(await textsAt(page, 'Regenerate')).toEqual([PLAN, OFFER, 'I may not refund this order.']);
      expect(await refundOf(page).textContent()).toContain('Not approved. Too much.');
      expect(await page.locator('li.user .text').allTextContents()).toEqual([markup]);
      expect(services.refunds).toEqual([]);
    });
  });
});
