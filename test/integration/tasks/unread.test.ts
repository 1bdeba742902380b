/** Unread results and dead letters stay. If they fill a broker, it refuses the tasks that would add to them. */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { setTimeout } from 'node:timers/promises';
import { afterAll, afterEach, expect, jest, test } from '@jest/globals';
import type { Hub, TaskInput } from '../../../src/client/index.ts';
import { connect, PermanentError, upload } from '../../../src/client/index.ts';
import { NodeProcess } from '../../../src/obs/process.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { casesOf } from '../../support/full-form.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { replacedFile } from '../../support/replaced-file.ts';

const MIB = 2 ** 20;
const MARK = 64 * MIB;
const SMALL_MEMORY = { limits: { memoryHighWaterBytes: '64MiB' } };
const BULK = Buffer.alloc(32 * 1024);

const single = brokers();
const clustered = clusters();
const hubs: Hub[] = [];
const dir = mkdtempSync(`${tmpdir()}/agenthub-unread-`);
let server: NatsServer | undefined;

afterEach(async () => {
  await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
  jest.restoreAllMocks();
});

afterAll(async () => {
  rmSync(dir, { recursive: true });
  await server?.remove();
});

/** Sets what every broker measures. The real value includes the test runner. */
function fakeMemory(): { bytes: number } {
  const memory = { bytes: 0 };
  jest.spyOn(NodeProcess.prototype, 'memoryInUse').mockImplementation(() => memory.bytes);
  jest.spyOn(NodeProcess.prototype, 'collectGarbage').mockImplementation(() => {});
  jest.spyOn(NodeProcess.prototype, 'shrinkHeap').mockImplementation(() => {});
  jest
    .spyOn(NodeProcess.prototype, 'memory')
    .mockReturnValue({ rss: 0, heapUsed: 0, heapTotal: 0, external: 0 });
  return memory;
}

const addressOf = ({ embedded }: TestBroker): string => `127.0.0.1:${embedded.grpcPort}`;

async function hubOf(broker: TestBroker, namespace?: string): Promise<Hub> {
  const hub = await connect({ address: addressOf(broker), namespace, env: {}, logger: false });
  hubs.push(hub);
  return hub;
}

/** Publishes copies of a task, and returns the messages of their refusals. */
async function refusals(hub: Hub, task: TaskInput, length = 1): Promise<string[]> {
  const { outcomes } = await hub.publishBatch(Array.from({ length }, () => task));
  return outcomes.flatMap(({ error }) => error?.message ?? []);
}

/** The number of entries in the mailboxes whose names begin like this. */
function held(prefix: string, ...all: TestBroker[]): number {
  return all
    .flatMap(({ broker }) => broker.owners)
    .flatMap(({ state: { mailboxes } }) =>
      [...mailboxes.entries()].map(([name, id]) => (name.startsWith(prefix) ? mailboxes.queued[id]! : 0)),
    )
    .reduce((sum, count) => sum + count, 0);
}

const KINDS = [
  {
    what: 'unread results of the requester job',
    prefix: 'reply:',
    task: { to: 'type:ocr', requester: 'job' },
    handler: () => BULK,
    other: { to: 'type:ocr', requester: 'other' },
    cure: 'task purge reply:job --all',
  },
  {
    what: 'dead letters of the mailbox type:ocr',
    prefix: 'dead:',
    task: { to: 'type:ocr', requester: '', payload: BULK },
    handler: () => Promise.reject(new PermanentError('a typo')),
    other: { to: 'type:other', requester: '' },
    cure: 'dead purge type:ocr --all',
  },
];

test.each(KINDS)('the $what that fill the memory stop only their own tasks', async (kind) => {
  const memory = fakeMemory();
  const broker = await single.start(SMALL_MEMORY);
  const [tenant, neighbor] = [await hubOf(broker, 'acme'), await hubOf(broker)];
  for (let batch = 0; batch < 4; batch++) expect(await refusals(tenant, kind.task, 50)).toEqual([]);
  await tenant.work('type:ocr', kind.handler, { concurrency: 20 });
  await until(() => held(kind.prefix, broker) === 200);

  memory.bytes = MARK - 300 * 1024;
  await until(async () => (await refusals(tenant, kind.task)).length > 0);
  const refusal = [
    expect.stringMatching(`the ${kind.what} take too much of a broker's memory; .*purge them`),
  ];
  expect(await refusals(tenant, kind.task)).toEqual(refusal);
  expect([await refusals(tenant, kind.other), await refusals(neighbor, kind.task)]).toEqual([[], []]);
  expect(held(kind.prefix, broker)).toBeGreaterThanOrEqual(200);

  memory.bytes = MARK + 1;
  await until(async () => (await refusals(neighbor, kind.task)).length > 0);
  expect(await refusals(tenant, kind.task)).toEqual(refusal);

  memory.bytes = MARK - 300 * 1024;
  const flags = ['--broker', addressOf(broker), '--namespace', 'acme'];
  expect(await new TestTerminal().run(...flags, ...kind.cure.split(' '))).toMatchObject({ code: 0 });
  await until(async () => (await refusals(tenant, kind.task)).length === 0);
});

test.each(casesOf(KINDS, ({ prefix }) => prefix === 'reply:'))(
  'the $what that fill the log stop only their own tasks, also after a restart',
  async (kind) => {
    const broker = await single.start({ data: { log: 'file', sync: 'none', maxBytes: '64MiB' } });
    const hub = await hubOf(broker);
    await hub.work('type:ocr', kind.handler, { concurrency: 20 });
    let accepted = 0;
    // Until it is compacted, so small a log may refuse all tasks for a moment.
    await until(async () => {
      const refused = await refusals(hub, kind.task, 10);
      accepted += 10 - refused.length;
      await until(() => held(kind.prefix, broker) === accepted);
      return refused.some((message) => message.includes(`the ${kind.what} take too much of a broker's log`));
    });
    await until(async () => (await refusals(hub, kind.other)).length === 0);

    await hub.close();
    await broker.restart();
    expect(held(kind.prefix, broker)).toBeGreaterThanOrEqual(accepted);
    expect(await refusals(await hubOf(broker), kind.other)).toEqual([]);
  },
  120_000,
);

test.each(KINDS)(
  'every gateway refuses the tasks that add to the $what',
  async (kind) => {
    const memory = fakeMemory();
    server ??= await NatsServer.start();
    const cluster = await clustered.start(server, 2, { shards: 4, ...SMALL_MEMORY });
    await until(() => cluster.served.join() === '2,2');
    const gateways = await Promise.all(cluster.brokers.map((broker) => hubOf(broker)));
    for (let batch = 0; batch < 4; batch++) expect(await refusals(gateways[0]!, kind.task, 50)).toEqual([]);
    await gateways[1]!.work('type:ocr', kind.handler, { concurrency: 20 });
    await until(() => held(kind.prefix, ...cluster.brokers) === 200);

    const members = cluster.brokers.map(({ broker }) => broker);
    // Each broker also reserves memory for a takeover, which changes as records are released. So the fake value follows it.
    const follower = setInterval(() => {
      const reserves = members.map((member) => member.memory.needed - memory.bytes);
      if (reserves.every((bytes) => bytes >= 0)) memory.bytes = MARK - Math.max(...reserves) - 300 * 1024;
    }, 5);
    try {
      await until(() => members.every(({ unread }) => unread.refusal('type:ocr', 'job')));
      for (const hub of gateways)
        expect(await refusals(hub, kind.task)).toEqual([expect.stringMatching(kind.what)]);
    } finally {
      clearInterval(follower);
    }

    memory.bytes = 0;
    for (const hub of gateways) await until(async () => (await refusals(hub, kind.task)).length === 0);
  },
  120_000,
);

const UPLOADED = [
  { what: 'unread results of the requester job', prefix: 'reply:', task: { requester: 'job' } },
  { what: 'kept results of the mailbox type:ocr', prefix: 'dead:reply:', task: undefined },
];
const STORES = {
  files: () => single.start({ data: { log: 'file', sync: 'none', maxBytes: '64MiB' } }),
  async NATS() {
    server ??= await NatsServer.start();
    const nats = {
      servers: server.url,
      streamPrefix: `u${randomBytes(4).toString('hex')}`,
      maxBytesPerShard: '64MiB',
    };
    return (await clustered.start(server, 1, { shards: 4, nats })).brokers[0]!;
  },
};

const UPLOADS = UPLOADED.flatMap((kind) => (['files', 'NATS'] as const).map((store) => ({ ...kind, store })));

test.each(casesOf(UPLOADS, ({ task, store }) => store === (task ? 'files' : 'NATS')))(
  'the $what that fill $store with uploads stop only their own tasks',
  async ({ what, prefix, task, store }) => {
    const broker = await STORES[store]();
    const hub = await hubOf(broker);
    await hub.work('type:ocr', () => upload(Buffer.alloc(2 * MIB)));
    await hub.work('type:other', () => 'served');
    const publish = async (): Promise<string | undefined> => {
      if (task) return (await refusals(hub, { to: 'type:ocr', ...task }))[0];
      const response = await new HttpClient(broker.embedded.httpPort).post(
        '/v1/mailboxes/type:ocr/tasks',
        '',
      );
      return response.status === 202 ? undefined : response.text;
    };
    let refusal: string | undefined;
    for (let count = 1; count < 40 && !(refusal = await publish()); count++) {
      await until(() => held(prefix, broker) === count);
      await setTimeout(100);
    }
    expect(refusal).toContain(`the ${what} take too much of a broker's log; read or purge them`);
    const other = { to: 'type:other', requester: 'other', payload: upload(Buffer.alloc(MIB)) };
    expect((await hub.request(other)).text()).toBe('served');
  },
  120_000,
);

test('a quota counts all dead letters, and deletes none', async () => {
  const text = JSON.stringify({ namespaces: [{ name: 'default', limits: { queued: 11_000 } }] });
  const broker = await single.start({ auth: { namespacesFile: replacedFile(dir, 'quota', text) } });
  const hub = await hubOf(broker);
  const task = { to: 'type:ocr', requester: '' };
  await hub.workBatch('type:ocr', (deliveries, batch) => {
    for (const delivery of deliveries) batch.fail(delivery, 'a typo', false);
  });
  await until(async () => (await refusals(hub, task, 1000), held('dead:', broker) >= 11_000));
  await until(async () =>
    (await refusals(hub, task)).some((message) => /purge the dead letters/.test(message)),
  );
  expect(held('dead:', broker)).toBeGreaterThanOrEqual(11_000);
}, 120_000);
