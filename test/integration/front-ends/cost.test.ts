/** Cost and held mailboxes through the TypeScript SDK, the command line and the HTTP API. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect, RetryLater } from '../../../src/client/index.ts';
import { ServedMailbox } from '../../support/a2a/sidecar.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import type { CommandResult } from '../../support/brokers/terminal.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { WebhookReceiver, webhookSecret } from '../../support/clients/webhook-receiver.ts';

const HOUR_MS = 3_600_000;

const receiver = new WebhookReceiver();
let broker: TestBroker;
let hub: Hub;
let http: HttpClient;
let address: string;

beforeAll(async () => {
  await receiver.start();
  broker = new TestBroker({
    delivery: { throttles: ['budget-*=100 cost/1h'] },
    webhooks: { allow: [receiver.origin], secrets: webhookSecret() },
  });
  await broker.start();
  address = `127.0.0.1:${broker.embedded.grpcPort}`;
  hub = await connect({ address, env: {}, logger: false });
  http = new HttpClient(broker.embedded.httpPort);
});

afterAll(async () => {
  await hub.close({ graceMs: 0 });
  await broker.remove();
  receiver.close();
});

function run(...args: readonly string[]): Promise<CommandResult> {
  return new TestTerminal().run(...args, '--broker', address);
}

/** What a task waits for, according to `task why`. */
async function causeOf(mailbox: string, id: string): Promise<string | undefined> {
  const { stdout } = await run('task', 'why', id, '--mailbox', mailbox, '-o', 'json');
  return JSON.parse(stdout).wait?.cause;
}

function throttled(mailbox: string, id: string): Promise<void> {
  return until(async () => (await causeOf(mailbox, id)) === 'throttle');
}

/** Waits until the broker has applied the release of a task. */
function postponed(mailbox: string, id: string): Promise<void> {
  return until(async () => (await hub.getTask({ mailbox, id }))?.state === 'delayed');
}

describe('the SDK', () => {
  test('a lower reported cost frees the rest of the estimate', async () => {
    await hub.work('budget-lower', (task, { reportCost }) => {
      reportCost(10);
      return String(task.cost);
    });
    for (let n = 0; n < 3; n++)
      expect((await hub.request({ to: 'budget-lower', cost: 80 })).text()).toBe('80');
    await hub.publish({ to: 'budget-lower', id: 'next', cost: 80 });
    await throttled('budget-lower', 'next');
  });

  test.each([
    ['the estimate counts without a report', 'budget-estimate', 80, undefined],
    ['a higher reported cost counts', 'budget-higher', 1, 80],
  ])('%s', async (_title, to, cost, reported) => {
    await hub.work(to, (_task, { reportCost }) => reported && reportCost(reported));
    await hub.request({ to, cost });
    await hub.publish({ to, id: 'next', cost: 30 });
    await throttled(to, 'next');
    expect(await hub.getTask({ mailbox: to, id: 'next' })).toMatchObject({ state: 'queued', attempts: 0 });
  });

  test('a hold stops the prefetched tasks, and all tasks run after it without a used attempt', async () => {
    const started: string[] = [];
    const results = ['a', 'b', 'c'].map((id) => hub.request({ to: 'resumed', id, maxAttempts: 1 }));
    await hub.work(
      'resumed',
      ({ id }) => {
        if (started.push(id) === 1) throw new RetryLater(50, { holdMailbox: true });
      },
      { concurrency: 1, window: 3 },
    );
    await Promise.all(results);
    expect(started.toSorted()).toEqual(['a', 'a', 'b', 'c']);
  });

  test('no task of a held mailbox starts, on any worker', async () => {
    const started: string[] = [];
    await hub.publishBatch(['a', 'b', 'c'].map((id) => ({ to: 'held', id })));
    const handler = ({ id }: { id: string }): never => {
      started.push(id);
      throw new RetryLater(HOUR_MS, { holdMailbox: true });
    };
    await hub.work('held', handler, { concurrency: 1, window: 3 });
    await throttled('held', 'c');
    await hub.work('held', handler);
    expect(await causeOf('held', 'b')).toBe('throttle');
    expect(started).toEqual(['a']);
  });
});

describe('the command line', () => {
  test('task get shows the estimate of a waiting task, and of its record in the history', async () => {
    await run('task', 'publish', 'shown', 'x', '--id', 'a', '--cost', '4294967295');
    const get = ['task', 'get', 'a', '--mailbox', 'shown'];
    const json = async (): Promise<object> => JSON.parse((await run(...get, '-o', 'json')).stdout);
    expect(await json()).toMatchObject({ state: 'queued', cost: 4_294_967_295 });
    expect((await run(...get)).stdout).toMatch(/estimate +4,?294,?967,?295\n/);
    await hub.work('shown', () => {});
    await until(async () => 'finishedAt' in (await json()));
    expect(await json()).toMatchObject({ state: 'succeeded', cost: 4_294_967_295 });
    expect((await run(...get)).stdout).toMatch(/estimate +4,?294,?967,?295\n/);
  });

  test.each([
    { to: 'retained', retain: true, reportedCost: 871 },
    { to: 'indexed', retain: false, reportedCost: 0 },
    { to: 'failing', retain: false, reportedCost: 5 },
    { to: 'silent', retain: true, reportedCost: undefined },
  ])(
    'an ended task shows its reported cost beside its estimate: $to',
    async ({ to, retain, reportedCost }) => {
      await hub.work(to, (_task, { reportCost }) => {
        if (reportedCost !== undefined) reportCost(reportedCost);
        if (to === 'failing') throw new Error('no');
      });
      await hub.publish({ to, id: 'a', cost: 3000, retain, maxAttempts: 1 });
      const search = async () => JSON.parse((await run('task', 'search', to, '-o', 'json')).stdout);
      await until(async () => (await search()).length > 0);
      const get = ['task', 'get', 'a', '--mailbox', to];
      const documents = [
        ...(await search()),
        JSON.parse((await run(...get, '-o', 'json')).stdout),
        (await http.get(`/v1/mailboxes/${to}/tasks/a`)).json,
      ];
      for (const one of documents) expect([one.cost, one.reportedCost]).toEqual([3000, reportedCost]);
      expect(/^cost +(.*)/m.exec((await run(...get)).stdout)?.[1]).toBe(reportedCost?.toString());
    },
  );

  test('the runs of a schedule have its cost', async () => {
    const cost = Promise.withResolvers<number | undefined>();
    await hub.work('repeated', (task) => cost.resolve(task.cost));
    await run('task', 'publish', 'repeated', 'x', '--id', 's', '--repeat', '* * * * * *', '--cost', '12');
    expect(await cost.promise).toBe(12);
    await run('task', 'cancel', 's', '--mailbox', 'repeated');
  });

  test.each(['-1', '1.5', '4294967296', ''])('--cost %j is refused', async (cost) => {
    const result = await run('task', 'publish', 'refused', 'x', `--cost=${cost}`);
    expect(result).toMatchObject({ code: 2, stderr: expect.stringContaining('--cost') });
  });

  test.each([
    [['--hold-mailbox'], 'throttle'],
    [[], 'no-worker'],
  ])('after exit code 75 with %j, the next task waits for: %s', async (flags, cause) => {
    const to = `exec-${cause}`;
    await hub.publish({ to, id: 'a' });
    await run('work', to, '--exec', 'exit 75', '--limit', '1', ...flags);
    await postponed(to, 'a');
    await hub.publish({ to, id: 'b' });
    if (flags.length > 0) await hub.work(to, () => {});
    expect(await causeOf(to, 'b')).toBe(cause);
  });

  test('with --hold-mailbox, a 429 of an A2A server holds the mailbox', async () => {
    await using served = await new ServedMailbox(address, hub, (turn) => turn.reply('ok')).start(
      '--hold-mailbox',
    );
    served.server.intercept = (operation, response) => {
      if (!operation.startsWith('Send')) return false;
      response.writeHead(429, { 'retry-after': '300' }).end();
      return true;
    };
    await hub.publish({ to: served.name, id: 'a', payload: 'x' });
    await postponed(served.name, 'a');
    await hub.publish({ to: served.name, id: 'b', payload: 'x' });
    expect(await causeOf(served.name, 'b')).toBe('throttle');
  });

  test('--hold-mailbox is refused for an interactive worker', async () => {
    expect(await run('work', 'x', '--hold-mailbox')).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('--hold-mailbox needs --exec'),
    });
  });
});

describe('the HTTP API', () => {
  test.each<[string, () => string, Record<string, string>]>([
    ['plain', () => '', {}],
    ['wait', () => '&wait=30s', {}],
    ['events', () => '', { accept: 'text/event-stream' }],
    ['callback', () => `&callback=${receiver.origin}/cost`, {}],
  ])('the cost reaches the worker, and is in the ended task: %s', async (form, more, headers) => {
    const tasks = `/v1/mailboxes/http-${form}/tasks`;
    await hub.work(`http-${form}`, (task) => String(task.cost));
    await http.post(`${tasks}?cost=1200${more()}`, 'x', { ...headers, 'idempotency-key': 'a' });
    await until(async () => (await http.get(`${tasks}/a`)).json.state === 'succeeded');
    expect((await http.get(`${tasks}/a`)).json).toMatchObject({ cost: 1200, result: { text: '1200' } });
  });

  test('a waiting task shows its cost with its payload', async () => {
    const path = await http.publish('http-waiting', 'x', 'cost=5');
    expect((await http.get(`${path}?payload=true`)).json).toMatchObject({ state: 'queued', cost: 5 });
  });

  test.each(['-1', '1.5', '4294967296', 'many'])('cost=%s is a 400', async (cost) => {
    const { status, json } = await http.post(`/v1/mailboxes/refused/tasks?cost=${cost}`, 'x');
    expect([status, json.field]).toEqual([400, 'cost']);
  });
});
