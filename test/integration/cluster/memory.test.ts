import { afterAll, afterEach, beforeAll, beforeEach, expect, jest, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { Admin, connect } from '../../../src/client/index.ts';
import { NodeProcess } from '../../../src/obs/process.ts';
import { readCapacity, withoutMailboxNames } from '../../../src/wire/documents/capacity.ts';
import { writeRules } from '../../../src/wire/native/placement.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

const KIB = 2 ** 10;
const MIB = 2 ** 20;
const MARK = 64 * MIB;
const LIMIT = 'limits.memoryHighWaterBytes';
const SETTINGS = { limits: { memoryHighWaterBytes: '64MiB' } };
const OTHERS = Array.from({ length: 12 }, (_, index) => `other-${index}`);

const single = brokers();
const clustered = clusters();
const hubs: Hub[] = [];
let server: NatsServer;
/** What every broker measures. The real value includes the test runner and the other brokers. */
let memory = 0;

beforeAll(async () => {
  server = await NatsServer.start();
});

beforeEach(() => {
  memory = 0;
  jest.spyOn(NodeProcess.prototype, 'memoryInUse').mockImplementation(() => memory);
  jest.spyOn(NodeProcess.prototype, 'collectGarbage').mockImplementation(() => {});
  jest.spyOn(NodeProcess.prototype, 'shrinkHeap').mockImplementation(() => {});
  jest
    .spyOn(NodeProcess.prototype, 'memory')
    .mockReturnValue({ rss: 0, heapUsed: 0, heapTotal: 0, external: 0 });
});

afterEach(async () => {
  await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
  jest.restoreAllMocks();
});

afterAll(() => server.remove());

async function hubOf({ embedded }: TestBroker, namespace?: string): Promise<Hub> {
  const hub = await connect({ address: `127.0.0.1:${embedded.grpcPort}`, namespace, logger: false });
  hubs.push(hub);
  return hub;
}

async function queue(hub: Hub, to: string, mib: number): Promise<void> {
  for (let batch = 0; batch < mib; batch++) {
    const tasks = Array.from({ length: 32 }, () => ({ to, payload: Buffer.alloc(MIB / 32) }));
    expect((await hub.publishBatch(tasks)).outcomes.filter(({ error }) => error)).toEqual([]);
  }
}

async function refusals(hub: Hub, mailboxes: readonly string[]) {
  const { outcomes } = await hub.publishBatch(mailboxes.map((to) => ({ to })));
  return outcomes.flatMap(({ error }) => error ?? []);
}

const isRefused = async (hub: Hub, to: string) => (await refusals(hub, [to])).length > 0;

const refusalOf = (mailbox: string) =>
  expect.objectContaining({
    code: 'exhausted',
    limit: LIMIT,
    retryAfterMs: 1000,
    message: expect.stringMatching(`the backlog of the mailbox ${mailbox} takes .* add workers`),
  });

test('a broker refuses the largest backlog first, then smaller ones, and all tasks above its limit', async () => {
  const broker = await single.start(SETTINGS);
  const [hub, tenant] = [await hubOf(broker), await hubOf(broker, 'acme')];
  await queue(tenant, 'type:batch', 6);
  await queue(hub, 'type:batch', 3);

  // The two backlogs must leave about 512 and 256 KiB free.
  memory = MARK - 400 * KIB;
  await until(() => isRefused(tenant, 'type:batch'));
  expect(await refusals(tenant, ['type:batch', ...OTHERS])).toEqual([refusalOf('type:batch')]);
  expect(await refusals(hub, ['type:batch', ...OTHERS])).toEqual([]);
  const response = await fetch(`http://127.0.0.1:${broker.embedded.httpPort}/capacity`);
  const capacity = readCapacity(await response.text());
  expect(capacity.shards.flatMap(({ refusedBacklog }) => refusedBacklog?.mailbox ?? [])).toEqual([
    { name: 'type:batch', namespace: 'acme' },
  ]);
  expect(JSON.stringify(withoutMailboxNames(capacity))).not.toMatch(/batch|acme/);

  memory = MARK - 200 * KIB;
  await until(() => isRefused(hub, 'type:batch'));
  expect(await refusals(hub, OTHERS)).toEqual([]);

  memory = MARK + 1;
  await until(() => isRefused(hub, 'other-0'));

  // The allocator may keep the memory. It is enough that the backlog is gone.
  memory = MARK - 200 * KIB;
  await tenant.work('type:batch', () => 'done');
  await until(async () => !(await isRefused(tenant, 'type:batch')));
});

test('a task can delegate to a mailbox whose backlog is refused', async () => {
  const hub = await hubOf(await single.start(SETTINGS));
  await queue(hub, 'batch', 3);
  memory = MARK - 200 * KIB;
  await until(() => isRefused(hub, 'batch'));
  // The worker takes only the sub-task, so the backlog stays.
  await hub.work('batch', () => 'delegated', { types: ['urgent'] });
  await hub.work('planner', async (_, context) =>
    (await context.request({ to: 'batch', type: 'urgent' })).text(),
  );
  expect((await hub.request({ to: 'planner' })).text()).toBe('delegated');
  expect(await refusals(hub, ['batch'])).toEqual([refusalOf('batch')]);
});

test("every gateway refuses a capability whose partitions fill their owners' memory, and serves the others", async () => {
  const cluster = await clustered.start(server, 2, { shards: 8, ...SETTINGS });
  await until(() => cluster.served.join() === '4,4');
  const gateways = await Promise.all(cluster.brokers.map((broker) => hubOf(broker)));
  const rules = [{ pool: 'default', taskTypes: 'batch', spread: 8 }];
  await gateways[0]!.call(
    Admin.method.setPlacement,
    writeRules({ version: 0, defaultPool: 'default', rules }),
  );
  await until(() => cluster.brokers.every(({ broker }) => broker.shardMap.isSplit('type:batch')));
  // Ids of our own spread the tasks evenly: about 3 MiB in each partition, and 12 MiB on each broker.
  const tasks = (prefix: string, length: number, bytes = 0) =>
    Array.from({ length }, (_, at) => ({
      to: 'type:batch',
      id: `${prefix}-${at}`,
      payload: Buffer.alloc(bytes),
    }));
  for (let batch = 0; batch < 24; batch++) await gateways[0]!.publishBatch(tasks(`old${batch}`, 1024, 800));
  const members = cluster.brokers.map(({ broker }) => broker);
  const applied = () =>
    members.flatMap(({ owners }) => owners).reduce((sum, { state }) => sum + state.tasks.count, 0);
  await until(() => applied() === 24 * 1024);
  // The shards of the other broker need as much again. Only a sample from now on includes all tasks.
  memory = MARK / 2;
  await until(() => members.every((member) => member.memory.needed > memory));
  memory += MARK - Math.max(...members.map((member) => member.memory.needed)) - 600 * KIB;
  // Probing with tasks would use up the free memory while the load reports are on their way.
  await until(() =>
    members.every(({ capacity, shardMap }) =>
      shardMap.partitions('type:batch').every((name) => capacity.full(shardMap.shardOf(name), name)),
    ),
  );

  for (const hub of gateways) {
    const { outcomes } = await hub.publishBatch(tasks('new', 64));
    expect(outcomes.map(({ error }) => error)).toEqual(
      Array.from({ length: 64 }, () => refusalOf('type:batch')),
    );
    expect(await refusals(hub, OTHERS)).toEqual([]);
    // A publisher that has lost its acknowledgement needs no room.
    expect((await hub.publishBatch(tasks('old0', 8, 800))).outcomes.filter(({ error }) => error)).toEqual([]);
  }

  memory = 0;
  for (const hub of gateways) await until(async () => !(await isRefused(hub, 'type:batch')));
});
