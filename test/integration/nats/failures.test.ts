import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { JetStreamManager, NatsConnection } from 'nats';
import { connect as connectNats } from 'nats';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { readCapacity } from '../../../src/wire/documents/capacity.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import type { Settings, TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { until } from '../../support/inbox.ts';
import type { NatsServerOptions } from '../../support/nats/server.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { startProxy } from '../../support/network/proxy.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { connectNats as connectBroker, watchConnection } from '../../../src/nats/connection.ts';
import { natsPermissions, natsPermissionsText } from '../../../operator/plan/nats/permissions.ts';
import { silent } from '../../../src/std/logger.ts';
import { HttpBrokerClient } from '../../../operator/controller/broker-client.ts';

const LARGE = 'x'.repeat(200_000);
const { start } = brokers();
const { start: startCluster } = clusters();
const asUser = { user: 'u', password: 'p' };
const hubs: Hub[] = [];
const servers: NatsServer[] = [];
let server: NatsServer;

beforeAll(async () => {
  server = await NatsServer.start();
});

afterEach(async () => {
  await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
});

afterAll(async () => {
  await Promise.all([server, ...servers].map((one) => one.remove()));
});

/** A user with these permissions, and an unrestricted one. */
function permissions(text: string): string {
  return `authorization { users: [{ user: u, password: p, permissions: { ${text} } }, { user: x, password: x }] }`;
}

/** A separate account for that user, with these limits. */
function account(limits: string): string {
  return `accounts { A { users: [{ user: u, password: p }], jetstream { ${limits} } } }`;
}

async function serve(options: NatsServerOptions): Promise<NatsServer> {
  const one = await NatsServer.start(options);
  servers.push(one);
  return one;
}

async function hubOf({ embedded }: TestBroker, agent?: string): Promise<Hub> {
  const hub = await connect({ address: `127.0.0.1:${embedded.grpcPort}`, ...(agent && { agent }) });
  hubs.push(hub);
  return hub;
}

function on(at: NatsServer, streamPrefix: string, more: object = {}): Settings {
  return { data: { log: 'jetstream' }, nats: { servers: at.url, streamPrefix, ...more } };
}

async function logFillOf({ embedded }: TestBroker) {
  const response = await fetch(`http://127.0.0.1:${embedded.httpPort}/capacity`);
  return readCapacity(await response.text()).logFill;
}

/** Runs `use` with a direct connection to NATS. */
async function withNats<T>(
  at: NatsServer,
  use: (nats: NatsConnection, jsm: JetStreamManager) => Promise<T>,
): Promise<T> {
  const nats = await connectNats({ servers: at.url });
  try {
    return await use(nats, await nats.jetstreamManager());
  } finally {
    await nats.close();
  }
}

/** The first sequence numbers of the streams of the cluster `cell`. */
async function firstRecords(at: NatsServer, user: string): Promise<number[]> {
  const nats = await connectNats({ servers: at.url, user, pass: user });
  try {
    const jsm = await nats.jetstreamManager();
    const infos = await Promise.all([0, 1, 2, 3].map((shard) => jsm.streams.info(`cell-${shard}`)));
    return infos.map(({ state }) => state.first_seq);
  } finally {
    await nats.close();
  }
}

/** Checks that tasks reach workers on every shard. */
async function expectWorking(broker: TestBroker, round: string, payload = ''): Promise<void> {
  const [worker, requester] = [await hubOf(broker), await hubOf(broker, `asker-${round}`)];
  const names = Array.from({ length: 8 }, (_, index) => `${round}-${index}`);
  await Promise.all(names.map((name) => worker.work(name, () => name)));
  const results = await Promise.all(names.map((to) => requester.request({ to, payload })));
  expect(results.map((result) => result.text())).toEqual(names);
}

describe('foreign records on the subjects of the cluster', () => {
  test('foreign records of any content are skipped by the current owner and by later ones', async () => {
    const broker = await start(on(server, 'foreign'));
    await expectWorking(broker, 'before');
    await withNats(server, async (nats) => {
      const js = nats.jetstream();
      for (let shard = 0; shard < 4; shard++) {
        for (const subject of [`foreign.q.${shard}`, `foreign.o.${shard}`]) {
          for (const bytes of ['', 'hello', '\0'.repeat(100), '\x01\xff'.repeat(50_000)])
            await js.publish(subject, Buffer.from(bytes, 'latin1'));
          // A truncated record of the cluster, and one with a flipped bit.
          const { data } = await (
            await nats.jetstreamManager()
          ).streams.getMessage(`foreign-${shard}`, { seq: 1 });
          await js.publish(subject, data.subarray(0, data.length - 1));
          const corrupted = Buffer.from(data);
          corrupted[corrupted.length >> 1]! ^= 0x10;
          await js.publish(subject, corrupted);
        }
      }
    });
    await expectWorking(broker, 'after');
    await broker.restart();
    await expectWorking(broker, 'again');
  }, 60_000);
});

/** Malformed messages: empty, text, unrelated JSON, and a real message that is truncated or corrupted. */
function malformed(real: Uint8Array): Buffer[] {
  const corrupted = Buffer.from(real);
  if (corrupted.length > 0) corrupted[corrupted.length >> 1]! ^= 0x55;
  return [
    ...['', 'hello', '{}', '[]', 'null', '{"id":7,"claims":"x"}', '\0'.repeat(1000)].map((text) =>
      Buffer.from(text),
    ),
    Buffer.from(real).subarray(0, real.length >> 1),
    corrupted,
  ];
}

describe('foreign messages between brokers', () => {
  test('malformed messages on the subjects of the bus are ignored', async () => {
    const cluster = await startCluster(server, 2, {
      nats: { servers: server.url, streamPrefix: 'noise' },
    });
    await until(() => cluster.served.join() === '2,2');
    const [one, two] = cluster.brokers as [TestBroker, TestBroker];
    await withNats(server, async (nats) => {
      const received = new Map<string, Uint8Array>();
      nats.subscribe('noise.b.>', { callback: (_, { subject, data }) => void received.set(subject, data) });
      await expectWorking(one, 'before');
      await expectWorking(two, 'before-two');
      await one.call(Admin.method.listShards, {});
      await until(() => received.size >= 5);
      for (const { broker } of cluster.brokers) {
        for (const about of ['ask', 'answer', 'want']) {
          const subject = `noise.b.${about}.${broker.id}`;
          received.set(subject, received.get(subject) ?? Buffer.from(broker.id));
        }
      }
      for (const [subject, real] of [...received])
        for (const bytes of malformed(real)) nats.publish(subject, bytes);
      await nats.flush();
    });
    await expectWorking(one, 'after');
    await expectWorking(two, 'after-two');
    expect(cluster.served).toEqual([2, 2]);
  }, 60_000);

  test('a corrupted cluster document is recreated, or its previous value stays in effect', async () => {
    const cluster = await startCluster(server, 2, {
      nats: { servers: server.url, streamPrefix: 'scrawl' },
    });
    await until(() => cluster.served.join() === '2,2');
    const [one, two] = cluster.brokers as [TestBroker, TestBroker];
    const document = (key: string): Promise<string> =>
      withNats(server, async (_, jsm) => {
        const subject = `$KV.scrawl-cluster.${key}`;
        const { data } = await jsm.streams.getMessage('KV_scrawl-cluster', { last_by_subj: subject });
        return Buffer.from(data).toString();
      });
    const [assignment, level] = [await document('assignment'), await document('level')];
    for (const key of [
      'assignment',
      'pools',
      'placement',
      'level',
      'member.nobody',
      `member.${one.broker.id}`,
      'other',
    ]) {
      for (const text of ['', 'hello', '{}', '{"owners":7}'])
        await withNats(server, (nats) => nats.jetstream().publish(`$KV.scrawl-cluster.${key}`, text));
    }
    await until(async () => (await document('assignment')) === assignment);
    await until(async () => (await document('level')) === level);
    await until(async () => (await document(`member.${one.broker.id}`)).startsWith('{'));
    await until(() => cluster.served.join() === '2,2');
    await expectWorking(one, 'after');
    await expectWorking(two, 'after-two');
    // A broker can still join.
    await two.restart();
    await until(() => cluster.served.join() === '2,2');
    await expectWorking(two, 'again');
  }, 60_000);
});

describe('a second cluster of the same name', () => {
  test('a broker with another shard count is refused, and the running cluster is unaffected', async () => {
    const first = await start(on(server, 'taken'));
    await expect(start({ ...on(server, 'taken'), shards: 8 })).rejects.toMatchObject({
      code: 'precondition',
      field: 'shards',
      message: expect.stringContaining('set shards to 4'),
    });
    await expectWorking(first, 'still');
  });

  test('streams of a later format are refused, and left unchanged', async () => {
    const name = 'later';
    await (await start(on(server, name))).stop();
    for (const stream of [`KV_${name}-cluster`, `${name}-0`]) {
      const mark = (format: string) =>
        withNats(server, async (_, jsm) => {
          const { config } = await jsm.streams.info(stream);
          await jsm.streams.update(stream, { metadata: { ...config.metadata, 'agenthub.format': format } });
        });
      const { state } = await withNats(server, (_, jsm) => jsm.streams.info(stream));
      await mark('9');
      await expect(start(on(server, name))).rejects.toMatchObject({
        code: 'precondition',
        field: 'nats.streamPrefix',
      });
      const after = await withNats(server, (_, jsm) => jsm.streams.info(stream));
      expect(after.state.last_seq).toBe(state.last_seq);
      await mark('1');
    }
    await expectWorking(await start(on(server, name)), 'back');
  });
});

test.each([
  ['stream', {}, { maxBytesPerShard: '4MiB' }, 'nats.maxBytesPerShard', 'raise'],
  ['account', { more: account('max_file: 8MiB') }, asUser, 'natsStorage', 'nats.managed.volume.size'],
])(
  'a full %s refuses tasks with the name of its limit, settles its tasks, and recovers by itself',
  async (_, options, nats, limit, remedy) => {
    const PAYLOAD = Buffer.alloc(10_000, 'x');
    const full = await serve(options);
    const cluster = await startCluster(full, 2, {
      shards: 2,
      nats: { servers: full.url, streamPrefix: 'full', ...nats },
      history: { enabled: false },
    });
    await until(() => cluster.served.join() === '1,1');
    const [one, two] = cluster.brokers as [TestBroker, TestBroker];
    const requester = await hubOf(one, 'requester');
    let accepted = 0;
    let refused;
    while (refused === undefined) {
      const tasks = Array.from({ length: 20 }, (_, index) => ({
        to: `worker-${index % 4}`,
        payload: PAYLOAD,
      }));
      const { outcomes } = await requester.publishBatch(tasks);
      for (const { error } of outcomes) {
        if (error) refused = error;
        else accepted++;
      }
    }
    expect(refused).toMatchObject({
      code: 'exhausted',
      limit,
      message: expect.stringContaining(remedy),
      retryAfterMs: expect.any(Number),
    });
    expect(accepted).toBeGreaterThan(50);
    await until(async () =>
      (await Promise.all([one, two].map(logFillOf))).some(
        (fill) => fill?.limit === limit && fill.share > 0.9,
      ),
    );
    const waits = requester.publish({ to: 'worker-0', payload: PAYLOAD });
    const worker = await hubOf(two);
    for (let index = 0; index < 4; index++) await worker.work(`worker-${index}`, () => 'done');
    let answered = 0;
    for await (const { outcome } of requester.results()) {
      expect(outcome).toBe('succeeded');
      if (++answered === accepted + 1) break;
    }
    await waits;
  },
  120_000,
);

test('a full server is reported, although its account has no limit', async () => {
  const broker = await start({
    ...on(await serve({ maxStore: 4 * 2 ** 20 }), 'n'),
    shards: 1,
    history: { enabled: false },
  });
  const hub = await hubOf(broker);
  const refusal = async () => (await hub.publishBatch([{ to: 'absent', payload: LARGE }])).outcomes[0]!.error;
  expect([await refusal(), await logFillOf(broker)]).toEqual([undefined, undefined]);
  await until(async () => (await refusal()) !== undefined);
  expect(await refusal()).toMatchObject({
    limit: 'natsStorage',
    message: expect.stringContaining('max_file_store'),
  });
  expect(await logFillOf(broker)).toEqual({ share: 1, limit: 'natsStorage' });
});

describe('NATS permissions', () => {
  test.each([
    ['a dedicated account', undefined],
    ['a shared account', 1],
  ])('a backlog is replayed with js_ack_fc_v2 in %s', async (_, streams) => {
    const text = natsPermissionsText(natsPermissions('cell', streams)).slice(1, -1);
    const locked = await serve({ more: `feature_flags { js_ack_fc_v2: true }\n${permissions(text)}` });
    const broker = await start({ ...on(locked, 'cell', asUser), shards: 1 });
    const hub = await hubOf(broker);
    for (let count = 0; count < 50; count++) await hub.publish({ to: 'absent', payload: LARGE });
    await hub.close();
    await broker.restart();
    await until(() => broker.broker.owners[0]?.state.tasks.count === 50 || /violation/i.test(locked.log));
    expect(locked.log).not.toMatch(/violation/i);
  });

  test.each([
    ['a dedicated account', undefined],
    ['a shared account', 4],
  ])(
    'the documented permissions are enough for a cluster in %s',
    async (_, streams) => {
      const text = natsPermissionsText(natsPermissions('cell', streams)).slice(1, -1);
      const locked = await serve({ more: permissions(text) });
      const cluster = await startCluster(locked, 2, {
        shards: 4,
        nats: { servers: locked.url, streamPrefix: 'cell', maxBytesPerShard: '4MiB', ...asUser },
      });
      await until(() => cluster.served.join() === '2,2');
      for (const [index, broker] of cluster.brokers.entries()) await expectWorking(broker, `locked-${index}`);
      // Restart one broker, so that shards are handed over and consumers recreated.
      const [first, second] = cluster.brokers as [TestBroker, TestBroker];
      await first.restart();
      await until(() => cluster.served.join() === '2,2');
      await expectWorking(second, 'after');
      // Continue until the log is truncated, and then have a member document removed.
      for (let round = 0; (await firstRecords(locked, 'x')).every((sequence) => sequence === 1); round++)
        await expectWorking(second, `cut-${round}`, LARGE);
      await second.stop();
      await expectWorking(first, 'alone');
      expect(locked.log).not.toMatch(/violation/i);
    },
    60_000,
  );

  test.each([
    ['subscribing to other brokers', 'subscribe: { deny: ["n.b.>"] }', 'n.b.'],
    ['publishing to other brokers', 'publish: { deny: ["n.b.>"] }', 'n.b.'],
    ['writing the documents of the cluster', 'publish: { deny: ["$KV.>"] }', '$KV.n-cluster.'],
    [
      'reading the documents of the cluster',
      'publish: { deny: ["$JS.API.STREAM.MSG.GET.KV_n-cluster"] }',
      'KV_n-cluster',
    ],
    [
      'watching the documents of the cluster',
      'publish: { deny: ["$JS.API.CONSUMER.CREATE.KV_n-cluster.>", "$JS.API.CONSUMER.CREATE.KV_n-cluster"] }',
      'KV_n-cluster',
    ],
    [
      'reading the log',
      'publish: { deny: ["$JS.API.CONSUMER.CREATE.n-0.>", "$JS.API.CONSUMER.CREATE.n-0"] }',
      'n-0',
    ],
    ['receiving replies', 'subscribe: { deny: ["_INBOX.>"] }', '_INBOX'],
  ])('a missing permission for %s is named when the broker starts', async (_, text, subject) => {
    const locked = await serve({ more: permissions(text) });
    await expect(start(on(locked, 'n', asUser))).rejects.toMatchObject({
      code: 'permission',
      message: expect.stringContaining(subject),
    });
  });
});

test('brokers reach each other again after NATS has denied their subscriptions for a while', async () => {
  const strict = await serve({ more: permissions('') });
  const cluster = await startCluster(strict, 2, {
    nats: { servers: strict.url, streamPrefix: 'm', ...asUser },
  });
  await until(() => cluster.served.join() === '2,2');
  await strict.reload(permissions('subscribe: { deny: ["m.b.>"] }'));
  await until(() => /subscription violation/i.test(strict.log));
  await strict.reload(permissions(''));
  const [first, second] = cluster.brokers as [TestBroker, TestBroker];
  await first.stop();
  // The second broker has received the leave, and takes over.
  await expectWorking(second, 'allowed');
}, 60_000);

test('without NATS a broker stays ready, and its status and errors name the cause', async () => {
  const own = await serve({});
  const cluster = await startCluster(own, 2);
  const [{ embedded, broker }] = cluster.brokers as [TestBroker, TestBroker];
  await until(() => cluster.served.join() === '2,2');
  const runCli = (...args: readonly string[]) =>
    new TestTerminal().run(...args, '--broker', `127.0.0.1:${embedded.grpcPort}`);
  // On a busy machine, a broker that has just started may be late with its first heartbeats.
  await until(async () => !(await runCli('cluster')).stdout.includes('cut off'));
  await own.kill();
  await until(() => broker.isIsolated);
  const { stdout } = await runCli('cluster');
  expect(stdout).toMatch(/nats +unreachable/);
  expect(stdout.match(/ cut off /g)).toHaveLength(2);
  const ready = await fetch(`http://127.0.0.1:${embedded.httpPort}/readyz`);
  expect(ready.status).toBe(200);
  expect(await ready.text()).toContain('NATS is unreachable');
  expect(await impairment(embedded.httpPort)).toBe(
    'NATS is unreachable, or has no quorum: no task is accepted',
  );
  expect(await runCli('top', '--once', '--here')).toMatchObject({ code: 0 });
  expect((await runCli('task', 'list')).stderr).toContain('this broker can not reach NATS');
  await own.start();
}, 60_000);

/** What the operator learns from the broker on this port. */
function impairment(port: number): Promise<string | undefined> {
  return new HttpBrokerClient().impairment(
    { ip: '127.0.0.1', port, token: undefined },
    new AbortController().signal,
  );
}

test('without a NATS quorum a broker stays ready, and reports which shards are stalled', async () => {
  const servers = await NatsServer.cluster(3);
  try {
    const { brokers, served } = await startCluster(servers[0]!, 1, {
      nats: { servers: servers.map(({ url }) => url).join(), streamPrefix: 'q', replicas: 3 },
    });
    const [{ embedded, broker }] = brokers as [TestBroker];
    const runCli = (...args: readonly string[]) =>
      new TestTerminal().run(...args, '--broker', `127.0.0.1:${embedded.grpcPort}`);
    expect((await runCli('shards')).stdout).not.toContain('log stalled');
    await until(async () => (await impairment(embedded.httpPort)) === undefined);
    await Promise.all(servers.slice(1).map((server) => server.kill()));
    await until(() => broker.stalledShards === served[0]);
    expect((await runCli('shards')).stdout.match(/\(log stalled\)/g)).toHaveLength(served[0]!);
    // The broker may be disconnected for a moment, until it has found the remaining server.
    // After 15 s, it counts as cut off, because other brokers may reach a majority.
    const report = /nats +(not responding.* log stalled |.*without a quorum.* cut off )/s;
    await until(async () => report.test((await runCli('cluster')).stdout));
    await until(async () => {
      const ready = await fetch(`http://127.0.0.1:${embedded.httpPort}/readyz`);
      expect(ready.status).toBe(200);
      return /does not respond|has no quorum/.test(await ready.text());
    });
    expect(await impairment(embedded.httpPort)).toContain('no task is accepted');
    await Promise.all(servers.slice(1).map((server) => server.start()));
  } finally {
    await Promise.all(servers.map((server) => server.remove()));
  }
}, 120_000);

test('a broker that starts before NATS waits for it, even if its clock is set forward', async () => {
  const late = await serve({});
  await late.kill();
  const starting = start(on(late, 'late'));
  const { now } = Date;
  const clock = jest.spyOn(Date, 'now').mockImplementation(() => now() + 3_600_000);
  try {
    await late.start();
    await expectWorking(await starting, 'in-time');
  } finally {
    clock.mockRestore();
  }
}, 60_000);

describe('a NATS server that hangs', () => {
  test('a connection to a hung server is replaced, however much data is pending', async () => {
    const proxy = await startProxy(Number(server.url.split(':')[1]));
    const nats = await connectBroker(
      { servers: [proxy.address], prefix: 'h', logger: silent },
      'test',
      'writing',
    );
    try {
      const states: string[] = [];
      void watchConnection(nats, {
        lost: () => states.push('lost'),
        restored: () => states.push('back'),
        denied: () => {},
      });
      proxy.stall(true);
      // More than the socket buffers hold.
      for (let record = 0; record < 30; record++) nats.publish('h.0', new Uint8Array(2 ** 20));
      await until(() => states.join() === 'lost,back');
    } finally {
      await nats.close();
      await proxy.close();
    }
  }, 60_000);
});

describe('a NATS that cannot hold a cluster', () => {
  test.each<[string, NatsServerOptions, object, object]>([
    ['without JetStream', { jetstream: false }, {}, { code: 'precondition', field: 'nats.servers' }],
    ['with small messages', { maxPayload: 2 ** 20 }, {}, { code: 'precondition', field: 'nats.servers' }],
    [
      'without room',
      { maxStore: 2 ** 20 },
      { maxBytesPerShard: '1GiB' },
      { code: 'exhausted', limit: 'nats.maxBytesPerShard' },
    ],
  ])('a broker refuses to start on a NATS %s', async (_, options, more, error) => {
    await expect(start(on(await serve(options), 'p', more))).rejects.toMatchObject(error);
  });

  test('an account that requires stream limits is refused until nats.maxBytesPerShard is set', async () => {
    const strict = await serve({ more: account('max_file: 256MiB, max_bytes_required: true') });
    await expect(start(on(strict, 'p', asUser))).rejects.toMatchObject({
      code: 'precondition',
      message: expect.stringContaining('set nats.maxBytesPerShard'),
    });
    await expectWorking(await start(on(strict, 'p', { ...asUser, maxBytesPerShard: '32MiB' })), 'limited');
  });

  test('an account with too few streams is refused until its limit is raised', async () => {
    const strict = await serve({ more: account('max_streams: 4') });
    await expect(start(on(strict, 'p', asUser))).rejects.toMatchObject({
      code: 'precondition',
      message: expect.stringContaining('a stream for each shard, and five more'),
    });
    await strict.reload(account('max_streams: 7'));
    await expectWorking(await start(on(strict, 'p', asUser)), 'allowed');
  });
});
