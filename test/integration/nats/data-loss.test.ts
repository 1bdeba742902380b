import { describe, expect, test } from '@jest/globals';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { natsPermissions, natsPermissionsText } from '../../../operator/plan/nats/permissions.ts';
import { ReplicaComparison } from '../../../src/log/jetstream/integrity/replicas.ts';
import { messageOf } from '../../../src/std/errors.ts';
import type { Logger } from '../../../src/std/logger.ts';
import { systemClock } from '../../../src/std/system.ts';
import { readCapacity } from '../../../src/wire/documents/capacity.ts';
import type { StoreReport } from '../../../src/wire/documents/store-record.ts';
import { ACCEPTED_UNTIL_ENV, readStoreRecord } from '../../../src/wire/documents/store-record.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { longTest } from '../../support/full-form.ts';
import { until } from '../../support/inbox.ts';
import { eventually, NatsFixtures, recordingLogger, streamNames } from '../../support/nats/fixtures.ts';
import type { NatsServer } from '../../support/nats/server.ts';
import { replaceMessages, replaceStore } from '../../support/nats/stores.ts';

const TASKS = 12;
const LONG_MS = 180_000;
const USER = { user: 'u', password: 'p' };
const RESTRICTED = {
  more: `authorization { users: [{ user: u, password: p, permissions: ${natsPermissionsText(natsPermissions('t'))} }, { user: x, password: x }] }`,
};
const fixtures = new NatsFixtures();

function brokerOn(servers: readonly NatsServer[], more: object = {}, logger?: Logger): TestBroker {
  const nats = {
    servers: servers.map(({ url }) => url).join(),
    streamPrefix: 't',
    replicas: servers.length,
    ...more,
  };
  const broker = new TestBroker({ shards: 2, data: { log: 'jetstream' }, nats }, logger);
  fixtures.defer(() => broker.remove());
  return broker;
}

async function started(...args: Parameters<typeof brokerOn>): Promise<TestBroker> {
  const broker = brokerOn(...args);
  await broker.start();
  return broker;
}

async function get({ embedded }: TestBroker, path: string): Promise<string> {
  return (await fetch(`http://127.0.0.1:${embedded.httpPort}${path}`)).text();
}

async function fill({ embedded }: TestBroker): Promise<void> {
  for (let box = 0; box < TASKS; box++) {
    const url = `http://127.0.0.1:${embedded.httpPort}/v1/mailboxes/box${box}/tasks`;
    expect((await fetch(url, { method: 'POST', body: 'x' })).status).toBe(202);
  }
}

async function stateOf(broker: TestBroker): Promise<StoreReport & { tasks: number }> {
  await until(() => broker.broker.owners.length === 2);
  const { store, shards } = readCapacity(await get(broker, '/capacity'));
  return { loss: undefined, ...store!, tasks: shards.reduce((sum, { queued }) => sum + queued, 0) };
}

async function lossGauge(broker: TestBroker): Promise<number> {
  return Number(/^agenthub_store_loss_timestamp_seconds\S* (\S+)/m.exec(await get(broker, '/metrics'))?.[1]);
}

/** Stops a broker whose last check has marked all records. A busy machine can cut that check short. */
async function stopMarked(broker: TestBroker): Promise<void> {
  const lasts = [0, 1].map((shard) => broker.broker.log.extent(shard).last);
  await broker.stop();
  const { marks } = readStoreRecord(readFileSync(join(broker.dir, 'nats-t.json'), 'utf8'))!;
  if (lasts.every((last, shard) => (marks[`t-${shard}`]?.sequence ?? 0) >= last)) return;
  await broker.start();
  await stopMarked(broker);
}

/** A single server with tasks, and its stopped broker. */
async function filledServer(logger?: Logger): Promise<{ server: NatsServer; broker: TestBroker }> {
  const server = await fixtures.server();
  const broker = await started([server], {}, logger);
  await fill(broker);
  await stopMarked(broker);
  return { server, broker };
}

async function whileStopped(servers: readonly NatsServer[], change: () => void): Promise<void> {
  await Promise.all(servers.map((server) => server.stop()));
  change();
  await Promise.all(servers.map((server) => server.start()));
}

function refusalOf(broker: TestBroker): Promise<string> {
  return broker.start().then(() => 'the broker has started', messageOf);
}

function accepting(refusal: string): { acceptLoss: string | undefined } {
  return { acceptLoss: /nats\.acceptLoss: (\S+)$/.exec(refusal)?.[1] };
}

function cli({ embedded }: TestBroker, args: string[], env = {}) {
  return new TestTerminal(env).run('--broker', `127.0.0.1:${embedded.grpcPort}`, ...args);
}

describe('the command line after a loss', () => {
  async function wiped(storage: string) {
    const server = await fixtures.server();
    const broker = await started([server], { storage });
    const folder = join(broker.dir, 'backups');
    const backup = ['backup', '--dir', folder, '--keep', '1'];
    expect(await cli(broker, backup)).toMatchObject({ code: 0 });
    await broker.stop();
    await whileStopped([server], () => replaceStore(server));
    await broker.start();
    return { server, broker, folder, backup, loss: (await stateOf(broker)).loss! };
  }

  test('shows the loss, and keeps the earlier backups until the loss is accepted', async () => {
    const { server, broker, folder, backup, loss } = await wiped('file');
    const good = readdirSync(folder);
    const advice = expect.stringContaining(`nats.acceptLoss: ${loss.id}`);
    const acceptedUntil = (time: number) => ({ [ACCEPTED_UNTIL_ENV]: new Date(time).toISOString() });
    expect(await cli(broker, ['cluster', 'describe'])).toMatchObject({ stdout: advice });
    expect(JSON.parse((await cli(broker, ['--json', 'cluster'])).stdout).loss.id).toBe(loss.id);
    for (const env of [{}, acceptedUntil(loss.time - 1)])
      expect(await cli(broker, backup, env)).toMatchObject({ code: 5, stderr: advice });
    expect(readdirSync(folder)).toEqual(good);
    expect(await cli(broker, ['backup', join(folder, 'named')])).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('LogReplaced'),
    });
    expect(await cli(broker, backup, acceptedUntil(loss.time))).toMatchObject({ code: 0 });
    await broker.stop();

    const { logger, lines } = recordingLogger();
    const accepted = await started([server], { acceptLoss: loss.id }, { ...logger, info: logger.warn });
    expect(lines).toContainEqual(expect.stringContaining('the loss of data is accepted'));
    expect(await cli(accepted, backup)).toMatchObject({ code: 0 });
    expect((await cli(accepted, ['cluster'])).stdout).not.toContain('data lost');
  });

  longTest('still backs up memory storage', async () => {
    const { broker, backup, loss } = await wiped('memory');
    expect([loss.accepted, (await cli(broker, backup)).code]).toEqual([false, 0]);
  });
});

describe('one NATS server', () => {
  longTest('a new store logs the level that it holds', async () => {
    const { logger, lines } = recordingLogger();
    const nats = { servers: (await fixtures.server()).url };
    const broker = new TestBroker(
      { shards: 2, data: { log: 'jetstream' }, nats, cluster: { featureLevel: 6 } },
      {
        ...logger,
        info: logger.warn,
        child() {
          return this;
        },
      },
    );
    fixtures.defer(() => broker.remove());
    await broker.start();
    await until(() => lines.some((line) => line.includes('can no longer join')));
    expect(lines).toContainEqual(expect.stringContaining('the feature level is now 6'));
  });

  test('an emptied store is reported, also by later brokers, until the loss is accepted', async () => {
    const { logger, lines } = recordingLogger();
    const { server, broker } = await filledServer(logger);
    await whileStopped([server], () => replaceStore(server));
    await broker.start();
    const { loss } = await stateOf(broker);
    expect(loss).toMatchObject({ kind: 'LogReplaced', accepted: false });
    expect(lines).toContainEqual(expect.stringContaining(`nats.acceptLoss: ${loss!.id}`));
    await broker.stop();

    const later = await started([server], { acceptLoss: 'another' });
    expect(await lossGauge(later)).toBe(loss!.time / 1000);
    await later.stop();
    await (await started([server], { acceptLoss: loss!.id })).stop();
    await broker.start();
    expect(await lossGauge(broker)).toBe(0);
  });

  longTest.each([false, true])('an older copy is reported; sequence numbers reused: %s', async (isReused) => {
    const { server, broker } = await filledServer();
    await whileStopped([server], () => server.keepStore());
    await broker.start();
    await fill(broker);
    expect(await stateOf(broker)).toMatchObject({ loss: undefined });
    await stopMarked(broker);
    await whileStopped([server], () => server.loseSince());
    if (isReused) {
      const unaware = await started([server]);
      for (let round = 0; round < 3; round++) await fill(unaware);
      await stopMarked(unaware);
    }
    await broker.start();
    const { loss, tasks } = await stateOf(broker);
    expect([loss?.kind, tasks]).toEqual(['RecordsLost', isReused ? 4 * TASKS : TASKS]);
    await broker.restart();
    expect(await stateOf(broker)).toMatchObject({ loss });
  });

  longTest.each([
    ['missing', 'the stream t-1 is missing'],
    ['recreated', 'all records of the stream t-1 are gone'],
  ])('a %s shard is refused until the loss is accepted', async (kind, message) => {
    const { server } = await filledServer();
    const { streams } = await (await fixtures.client(server.url)).jetstreamManager();
    const { config } = await streams.info('t-1');
    await streams.delete('t-1');
    if (kind === 'recreated') await streams.add(config);
    const refusal = await refusalOf(brokerOn([server]));
    expect(refusal).toContain(message);
    expect(await refusalOf(brokerOn([server]))).toBe(refusal);
    await (await started([server], accepting(refusal))).stop();
    expect(await stateOf(await started([server]))).toMatchObject({
      tasks: TASKS / 2,
      loss: { kind: 'RecordsLost' },
    });
  });

  longTest('a running broker reports a deleted stream of blobs', async () => {
    const { server, broker } = await filledServer();
    const nats = await fixtures.client(server.url);
    const { streams } = await nats.jetstreamManager();
    await streams.add({ name: 't-blobs', subjects: ['blob'] });
    await nats.request('blob', 'x');
    await broker.start();
    await until(() => readFileSync(join(broker.dir, 'nats-t.json'), 'utf8').includes('t-blobs'));
    await streams.delete('t-blobs');
    await until(async () => (await lossGauge(broker)) > 0);
    expect((await stateOf(broker)).loss?.message).toContain('the stream t-blobs');
  });
});

describe('three NATS servers', () => {
  async function grownCluster(): Promise<{ single: NatsServer; cluster: NatsServer[] }> {
    const { server: single } = await filledServer();
    await single.stop();
    const cluster = await fixtures.cluster(RESTRICTED);
    await whileStopped(cluster, () =>
      cluster.forEach((server, at) => replaceStore(server, at === 0 ? single : undefined)),
    );
    return { single, cluster };
  }

  function admin(cluster: readonly NatsServer[]) {
    return fixtures.client(
      cluster.map(({ url }) => url),
      { user: 'x', pass: 'x' },
    );
  }

  longTest(
    "a single server's store is refused before any stream is created, and keeps its tasks",
    async () => {
      const { single, cluster } = await grownCluster();
      expect(await refusalOf(brokerOn(cluster, USER))).toContain('streams that its cluster does not know');
      expect(await streamNames(await admin(cluster))).toEqual([]);
      await cluster[0]!.stop();
      replaceStore(single, cluster[0]);
      await single.start();
      expect(await stateOf(await started([single]))).toMatchObject({ tasks: TASKS, loss: undefined });
    },
    LONG_MS,
  );

  longTest(
    'the same store is refused by its replicas if the account has other streams',
    async () => {
      const { cluster } = await grownCluster();
      const { streams } = await (await admin(cluster)).jetstreamManager({ checkAPI: false });
      await eventually(() => streams.add({ name: 'other' }));
      for (let start = 0; start < 2; start++)
        expect(await refusalOf(brokerOn(cluster, USER))).toMatch(/replicas of the stream t-\d differ: .*n0/);
    },
    LONG_MS,
  );

  longTest(
    'a replica with other records is refused until its store is emptied',
    async () => {
      const { server: other } = await filledServer();
      await other.stop();
      const cluster = await fixtures.cluster(RESTRICTED);
      const broker = await started(cluster, USER);
      await fill(broker);
      await broker.stop();
      const wrong = cluster[2]!;
      await whileStopped([wrong], () => replaceMessages(wrong, 't-1', other));
      const nats = await admin(cluster);
      const jsm = await nats.jetstreamManager({ checkAPI: false });
      const replicas = new ReplicaComparison({ nats, jsm }, '_INBOX', systemClock);
      await until(async () => (await replicas.findDifference(['t-1'], LONG_MS)) !== undefined);
      expect(await refusalOf(broker)).toMatch(/replicas of the stream t-1 differ: .*n2/);
      await whileStopped([wrong], () => replaceStore(wrong));
      await broker.start();
      expect(await stateOf(broker)).toMatchObject({ tasks: TASKS, loss: undefined });
    },
    LONG_MS,
  );

  longTest(
    'the store of one of three servers is refused on a single server',
    async () => {
      const [cluster, single] = await Promise.all([fixtures.cluster(), fixtures.server()]);
      const broker = await started(cluster);
      await fill(broker);
      await broker.stop();
      await cluster[0]!.stop();
      await whileStopped([single], () => replaceStore(single, cluster[0]));
      expect(await refusalOf(brokerOn([single]))).toContain('has records of an earlier log');
      expect(await refusalOf(brokerOn([single]))).toContain('the stream t-0 is missing');
    },
    LONG_MS,
  );

  longTest(
    'replicas do not differ during appends, purges and the replacement of a store',
    async () => {
      const cluster = await fixtures.cluster();
      const nats = await fixtures.client(cluster[0]!.url);
      const jsm = await nats.jetstreamManager({ checkAPI: false, timeout: 1000 });
      await eventually(() => jsm.streams.add({ name: 'busy', num_replicas: 3 }));
      const write = async (): Promise<void> => {
        for (let count = 1; count <= 1500; count++) {
          await eventually(() => nats.request('busy', Buffer.alloc(4000)));
          if (count % 50 === 0) await eventually(() => jsm.streams.purge('busy', { keep: 500 }));
          if (count === 700) await whileStopped([cluster[2]!], () => replaceStore(cluster[2]!));
        }
      };
      const written = new AbortController();
      const writing = write().finally(() => written.abort());
      const replicas = new ReplicaComparison({ nats, jsm }, '_INBOX', systemClock);
      const differences = new Set<string | undefined>();
      while (!written.signal.aborted) differences.add(await replicas.findDifference(['busy'], LONG_MS));
      await writing;
      expect(differences).toEqual(new Set([undefined]));
    },
    LONG_MS,
  );

  longTest(
    'raised replicas, and an older or empty store of one server, lose nothing and report nothing',
    async () => {
      const cluster = await fixtures.cluster(RESTRICTED);
      const before = await started(cluster, { ...USER, replicas: 1 });
      await fill(before);
      await stopMarked(before);
      const broker = await started(cluster, USER);
      expect(await stateOf(broker)).toMatchObject({ tasks: TASKS, loss: undefined });
      await broker.stop();
      const server = cluster[2]!;
      const changes = [() => server.keepStore(), () => server.loseSince(), () => replaceStore(server)];
      for (const [round, change] of changes.entries()) {
        await whileStopped([server], change);
        await broker.start();
        expect(await stateOf(broker)).toMatchObject({ tasks: (round + 1) * TASKS, loss: undefined });
        await fill(broker);
        await stopMarked(broker);
      }
      expect(cluster.map(({ log }) => log).join()).not.toMatch(/violation/i);
    },
    LONG_MS,
  );
});
