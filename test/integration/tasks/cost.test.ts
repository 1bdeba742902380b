/** `GetCost`, whose sums must equal what a provider has counted itself. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import type { CostReport, Hub, ReceivedTask, TaskContext } from '../../../src/client/index.ts';
import { connect, PermanentError } from '../../../src/client/index.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TestIndexer } from '../../support/brokers/cluster-history.ts';
import { ServeProcess } from '../../support/brokers/serve.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { Agent } from '../../support/clients/agent.ts';
import { Holder } from '../../support/clients/stream-clients.ts';
import { filesWith } from '../../support/fixtures/history-erasure.ts';
import { until } from '../../support/inbox.ts';
import { freePort } from '../../support/network/ports.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';
import { SeededRandom } from '../../support/random.ts';

const KEYS = ['acme', 'globex', 'initech', ''];
const ESTIMATE = 1000;
const ON_DISK = { log: 'file', sync: 'none' };

const { start } = brokers();
const fixtures = new NatsFixtures();

const addressOf = ({ embedded }: TestBroker) => `127.0.0.1:${embedded.grpcPort}`;
const hubOf = (broker: TestBroker, namespace?: string) =>
  connect({ address: addressOf(broker), namespace, env: {}, logger: false });
const byName = ({ groups }: CostReport, field: 'cost' | 'tasks' | 'failures' = 'cost') =>
  Object.fromEntries(groups.flatMap((group) => (group[field] ? [[group.name, group[field]]] : [])));
const causesOf = ({ gaps }: CostReport) => gaps.map(({ cause }) => cause);
const failure = (status: number) => new Error(`${status}`, { cause: new Response('', { status }) });

/** A model's provider, which keeps its own count. It refuses some calls, and fails in others, both without a charge. */
class Provider {
  readonly charges: { key: string; mailbox: string; tokens: number }[] = [];
  /** How many calls of steps it has failed with a server error. */
  stepErrors = 0;
  isReliable = false;
  private readonly random: SeededRandom;

  constructor(seed: number) {
    this.random = new SeededRandom(seed);
  }

  charge({ fairnessKey: key = '', mailbox }: Pick<ReceivedTask, 'fairnessKey' | 'mailbox'>): number {
    const tokens = 1 + this.random.below(900);
    this.charges.push({ key, mailbox, tokens });
    return tokens;
  }

  /** Makes a call, reports its use, and may then find the answer useless. */
  call(task: ReceivedTask, { reportCost }: TaskContext, isInStep = false): void {
    const fate = this.isReliable ? 9 : this.random.below(10);
    if (fate === 0) throw failure(429);
    if (fate === 1) {
      if (isInStep) this.stepErrors++;
      throw failure(500);
    }
    reportCost(this.charge(task));
    if (fate === 2) throw new Error('the answer is malformed');
    if (fate === 3) throw new PermanentError('the answer is unusable');
  }

  sums(by: 'key' | 'mailbox', from = 0): Record<string, number> {
    const sums: Record<string, number> = {};
    for (const charge of this.charges.slice(from)) sums[charge[by]] = (sums[charge[by]] ?? 0) + charge.tokens;
    return sums;
  }
}

const ROOTS = ['type:plain', 'type:steps', 'type:batch'];

async function work(hub: Hub, provider: Provider): Promise<void> {
  const retry = { maxAttempts: 2, backoffMs: 1 };
  const plain = (task: ReceivedTask, job: TaskContext) => provider.call(task, job);
  const steps = async (task: ReceivedTask, job: TaskContext) => {
    for (const name of ['draft', 'review'])
      await job.step(name, () => provider.call(task, job, true), { cost: ESTIMATE, retry });
  };
  for (const mailbox of ['type:plain', 'type:plain-child']) await hub.work(mailbox, plain);
  for (const mailbox of ['type:steps', 'type:steps-child']) await hub.work(mailbox, steps);
  await hub.work('type:batch', async (task, job) => {
    await job.step('plan', () => provider.call(task, job, true), { cost: ESTIMATE, retry });
    for (const to of ['type:plain-child', 'type:steps-child'])
      await job.request({ to, key: to, cost: ESTIMATE, maxAttempts: 2, backoffMs: 1 });
  });
}

/** Runs tasks that are retried, replayed, cancelled, purged, left waiting and orphaned by their worker. */
async function expectExactSums(
  broker: TestBroker,
  seed: number,
  takeOver: () => Promise<void>,
): Promise<void> {
  const [provider, random] = [new Provider(seed), new SeededRandom(seed)];
  await using hub = await hubOf(broker);
  await work(hub, provider);
  const publish = (to: string, id: string, more = {}) =>
    hub.publish({
      to,
      id,
      fairnessKey: KEYS[random.below(4)],
      cost: ESTIMATE,
      maxAttempts: 2,
      backoffMs: 1,
      ...more,
    });
  const isIdle = async () =>
    (await Array.fromAsync(hub.listTasks({ states: ['queued', 'delayed', 'running'] }))).every(
      ({ mailbox }) => !mailbox.startsWith('type:'),
    );
  const replay = async () => {
    let count = 0;
    for (const to of ROOTS) count += (await hub.replayDeadLetters(to, 'all', { confirm: true })).replayed;
    await until(isIdle);
    return count;
  };

  for (let id = 0; id < 45; id++) await publish(ROOTS[id % 3]!, `${id}`);
  await until(isIdle);
  const first = await hub.cost();
  expect(byName(first)).toEqual(provider.sums('key'));
  const chargedBefore = provider.charges.length;
  await until(() => Date.now() > first.untilMs);

  // The dead letters and their ledgers are recovered from the log.
  await takeOver();
  expect(await replay()).toBeGreaterThan(3);
  await replay();
  provider.isReliable = true;
  await replay();

  let running = 0;
  await hub.work('type:slow', async (task, job) => {
    job.reportCost(provider.charge(task));
    running++;
    await once(job.signal, 'abort');
    job.reportCost(provider.charge(task));
    running--;
    job.signal.throwIfAborted();
  });
  await publish('type:slow', 'cancelled');
  await until(() => running > 0);
  await hub.cancel({ mailbox: 'type:slow', id: 'cancelled' });
  await publish('type:slow', 'timed-out', { maxRunMs: 50 });

  await hub.work('type:asks', async (task, job) => {
    await job.step('draft', () => job.reportCost(provider.charge(task)));
    await job.ask('Go on?', { answer: {} });
  });
  for (const id of ['waits', 'purged']) await publish('type:asks', id);
  await publish('type:nobody', 'expired', { ttlMs: 1 });

  // A worker that dies after a report. Another one finishes its task.
  const doomed = await Agent.connect(broker, { readsJournals: true });
  await doomed.attach(1, 'type:orphan');
  await publish('type:orphan', 'orphan', { fairnessKey: 'acme' });
  const holder = await Holder.next(doomed, 'type:orphan');
  await holder.write({ cost: provider.charge({ fairnessKey: 'acme', mailbox: 'type:orphan' }) });
  await doomed.drop();
  await hub.work('type:orphan', (task, job) => provider.call(task, job));
  await until(async () => (await isIdle()) && running === 0);
  const purge = { mailbox: 'type:asks', taskIds: ['purged'] };
  expect(await broker.call(Admin.method.purgeMailbox, purge)).toMatchObject({ purged: 1n });

  // The last report of an aborted handler follows the end of its task.
  const total = Object.values(provider.sums('key')).reduce((a, b) => a + b);
  await until(async () => (await hub.cost()).total.cost! >= total);
  const all = await hub.cost();
  expect([byName(all), causesOf(all)]).toEqual([provider.sums('key'), ['worker_lost']]);
  expect(causesOf(await hub.cost({ fairnessKey: 'globex' }))).toEqual([]);
  expect(all.total).toMatchObject({ cost: total, estimatedCost: provider.stepErrors * ESTIMATE });
  expect(byName(await hub.cost({ by: 'mailbox' }))).toEqual(provider.sums('mailbox'));
  expect(byName(await hub.cost({ since: first.untilMs }))).toEqual(provider.sums('key', chargedBefore));
  expect(await hub.cost({ until: first.untilMs })).toEqual(first);
  expect((await hub.cost({ fairnessKey: 'acme' })).total.cost).toBe(provider.sums('key')['acme']);
  expect((await hub.cost({ mailbox: 'type:steps' })).total.cost).toBe(provider.sums('mailbox')['type:steps']);

  const ends = await Array.fromAsync(hub.search());
  const failures = ends.filter(({ result }) => ['failed', 'expired'].includes(result.outcome));
  expect(ends.filter(({ result }) => result.outcome === 'unknown')).toEqual([]);
  expect(all.total).toMatchObject({ tasks: ends.length, failures: failures.length });
}

test("on one broker, the sums equal the provider's count", async () => {
  const broker = await start({ data: ON_DISK, grpc: { port: await freePort() }, session: { graceMs: 200 } });
  await expectExactSums(broker, 1, () => broker.restart());
}, 60_000);

test("on a cluster, the sums equal the provider's count, also in a rebuilt index", async () => {
  const nats = { servers: (await fixtures.server()).url, sync: 'interval' };
  const settings = { data: { log: 'jetstream' }, nats, session: { graceMs: 200 } };
  const [near, far] = [await start(settings), await start(settings)];
  const indexer = new TestIndexer({ nats });
  fixtures.defer(() => indexer.remove());
  await indexer.start();
  await until(() => far.broker.owners.length > 0);
  await expectExactSums(near, 3, () => far.restart());

  await using hub = await hubOf(near);
  const before = await hub.cost();
  await hub.erase({ task: { mailbox: 'type:orphan', id: 'orphan' } });
  const erased = await hub.cost();
  expect([causesOf(erased), erased.total.tasks]).toEqual([['erased'], before.total.tasks - 1]);
  await indexer.remove();
  await indexer.start();
  await until(async () => !causesOf(await hub.cost()).includes('lagging'));
  const rebuilt = await hub.cost();
  expect([causesOf(rebuilt), rebuilt.groups]).toEqual([['erased'], erased.groups]);
}, 60_000);

test('the CLI, HTTP and pages have the same sums, and each namespace has its own', async () => {
  const broker = await start();
  for (const [namespace, fairnessKey, cost] of [
    ['shop', 'acme', 5],
    ['shop', 'free', 0],
    ['shop', 'silent', undefined],
    ['shop', undefined, 70],
    ['mall', 'acme', 900],
  ] as const) {
    await using hub = await hubOf(broker, namespace);
    await hub.work('type:ocr', (_task, { reportCost }) => cost !== undefined && reportCost(cost));
    await hub.request({ to: 'type:ocr', fairnessKey, cost: ESTIMATE });
  }
  const cli = (...args: string[]) =>
    new TestTerminal({}).run('--broker', addressOf(broker), '--namespace', 'shop', 'cost', ...args);
  const { stdout, stderr } = await cli();
  expect([
    stdout
      .replace(/from .*Z/, '…')
      .split(/\s+/)
      .join(' '),
    stderr,
  ]).toEqual([
    'KEY TASKS FAILURES COST ESTIMATED (no key) 1 0 70 acme 1 0 5 free 1 0 0 silent 1 0 unknown Total …: tasks 4, failures 0, cost 75 ',
    '',
  ]);
  const daily = await cli('--by', 'mailbox', '--since', '1d', '-o', 'json');
  expect(JSON.parse(daily.stdout)).toMatchObject({
    groups: [{ name: 'type:ocr', tasks: 4, cost: 75 }],
    gaps: [{ cause: 'not_started' }],
  });
  expect(daily.stderr).toMatch(/the sums may be too low from .*: the history had not begun/);
  expect(await cli('--fairness-key', '')).toMatchObject({
    stdout: '',
    stderr: expect.stringContaining('empty'),
  });

  const get = (query: string) =>
    fetch(`http://127.0.0.1:${broker.embedded.httpPort}/v1/cost?${query}`, {
      headers: { 'agenthub-namespace': 'shop' },
    });
  const groups: unknown[] = [];
  for (let token: string | undefined = ''; token !== undefined;) {
    const page = await (await get(`pageSize=1&pageToken=${token}`)).json();
    expect(page.total).toEqual({ tasks: 4, failures: 0, cost: 75, estimatedCost: 0 });
    groups.push(...page.groups.map(({ name, cost }) => [name, cost]));
    token = page.nextPageToken;
  }
  expect(groups).toEqual([
    ['', 70],
    ['acme', 5],
    ['free', 0],
    ['silent', undefined],
  ]);
  for (const query of ['pageToken=x', 'by=type', 'since=2030-01-02T00:00:00Z&until=2030-01-01T00:00:00Z'])
    expect((await get(query)).status).toBe(400);
});

test.each(['running', 'cancelled'])(
  'the late report of a task that was erased while %s is not stored',
  async (state) => {
    const broker = await start({ data: ON_DISK });
    await using hub = await hubOf(broker);
    const agent = await Agent.connect(broker, { readsJournals: true });
    await agent.attach(1, 'type:turn');
    const task = { mailbox: 'type:turn', id: 't' };
    await hub.publish({ to: task.mailbox, id: task.id, fairnessKey: 'qzjxkvw', headers: { user: 'ann' } });
    const holder = await Holder.next(agent, task.mailbox);
    await holder.write({ cost: 5 });
    if (state === 'cancelled') await hub.cancel(task);
    expect(byName(await hub.cost())).toEqual({ qzjxkvw: 5 });
    await hub.erase({ header: { name: 'user', value: 'ann' } });
    await holder.write({ cost: 9 });
    await until(() => broker.broker.owners.every(({ log }) => log.logWriter.idle));
    const report = await hub.cost();
    expect([report.groups, causesOf(report)]).toEqual([[], ['erased']]);
    await broker.stop();
    expect(filesWith('qzjxkvw', broker.dir).filter((name) => name.includes('history'))).toEqual([]);
  },
);

test('the last seconds before kill -9 are a gap', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-cost-'));
  fixtures.defer(() => rmSync(dir, { recursive: true }));
  const serve = async () => {
    const process = await ServeProcess.start(dir, ['--sync', 'none']);
    fixtures.defer(() => process.end('SIGKILL'));
    const hub = await connect({ address: process.grpc, env: {}, logger: false });
    fixtures.defer(() => hub.close({ graceMs: 0 }));
    return { process, hub };
  };
  const killed = await serve();
  await killed.hub.work('type:ocr', (_task, { reportCost }) => reportCost(7));
  await killed.hub.request({ to: 'type:ocr' });
  await killed.hub.cost();
  const lastMs = Date.now();
  await killed.hub.request({ to: 'type:ocr' });
  await killed.process.end('SIGKILL');
  const { total, gaps } = await (await serve()).hub.cost();
  expect([7, 14]).toContain(total.cost);
  expect(gaps).toMatchObject([{ cause: 'lost' }]);
  expect(gaps[0]!.sinceMs).toBeLessThanOrEqual(lastMs);
}, 60_000);

test("a refused attempt spends neither a limit nor a budget, and does not hide a later attempt's estimate", async () => {
  const broker = await start();
  await using hub = await hubOf(broker);
  await hub.setThrottle('type:model', `${ESTIMATE + 1} cost/1h`);
  await hub.work('type:model', (task, { attempt }) => {
    if (task.text() === 'never' || attempt < 3) throw failure(429);
  });
  await hub.work('type:parent', async (_task, { request }) => {
    for (const payload of ['never', 'at last'])
      await request({ to: 'type:model', payload, cost: ESTIMATE, maxAttempts: 3, backoffMs: 1 }).catch(
        () => {},
      );
  });
  await hub.request({ to: 'type:parent', id: 'p', budget: ESTIMATE });
  const { tasks } = await broker.call(Broker.method.getTaskTree, { mailbox: 'type:parent', taskId: 'p' });
  expect(tasks.slice(1).map(({ cost, costReported }) => [Number(cost), costReported])).toEqual([
    [0, true],
    [ESTIMATE, false],
  ]);
});
