import { afterAll, afterEach, describe, expect, test } from '@jest/globals';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { JetStreamManager } from 'nats';
import { connect, nkeys } from 'nats';
import type { JetStreamLogOptions } from '../../../src/log/jetstream/jetstream-log.ts';
import type { JetStreamLog } from '../../../src/log/jetstream/jetstream-log.ts';
import type { Append, Log } from '../../../src/log/log.ts';
import { fromNatsError } from '../../../src/nats/errors.ts';
import { NatsMetrics } from '../../../src/nats/metrics.ts';
import type { LogFields } from '../../../src/std/logger.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock } from '../../../src/std/system.ts';
import { CERTIFICATE, KEY } from '../../support/access/certificate.ts';
import { VirtualClock } from '../../support/clock.ts';
import { openJetStream } from '../../support/nats/jetstream.ts';
import { until } from '../../support/inbox.ts';
import type { Outcome } from '../../support/fixtures/log-reader.ts';
import { append, owner, readAll, Recorder, tasks } from '../../support/fixtures/log-reader.ts';
import { natsOperator } from '../../support/nats/jwt.ts';
import type { NatsServerOptions } from '../../support/nats/server.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { freePort } from '../../support/network/ports.ts';
import { startProxy } from '../../support/network/proxy.ts';

/** The methods of a key, which the package does not type. */
interface UserKey {
  getPublicKey(): string;
  getSeed(): Uint8Array;
}

const asUser = { user: 'u', password: 'p' };
const servers: NatsServer[] = [];
const logs: Log[] = [];

afterEach(async () => {
  await Promise.all(logs.splice(0).map((log) => log.close()));
  await Promise.all(servers.splice(0).map((server) => server.remove()));
});

/** A user with these permissions. */
function users(permissions: string): string {
  return `authorization { users: [{ user: u, password: p, permissions: { ${permissions} } }] }`;
}

async function serve(options: NatsServerOptions = {}): Promise<NatsServer> {
  const server = await NatsServer.start(options);
  servers.push(server);
  return server;
}

async function open(server: NatsServer, options: Partial<JetStreamLogOptions> = {}): Promise<JetStreamLog> {
  const log = await openJetStream(server.url, options);
  logs.push(log);
  return log;
}

/** Queries NATS directly. */
async function queryNats<T>(server: NatsServer, query: (jsm: JetStreamManager) => Promise<T>): Promise<T> {
  const nats = await connect({ servers: server.url, user: 'u', pass: 'p' });
  try {
    return await query(await nats.jetstreamManager());
  } finally {
    await nats.close();
  }
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

/** Retries while the servers of a cluster elect their leaders. */
async function withRetry<T>(run: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await run();
    } catch (error) {
      if (!['unavailable', 'precondition'].includes(fromNatsError(error, 'waiting').code)) throw error;
      await pause(200);
    }
  }
}

/** Appends as brokers do: retries with the same id while the outcome is unknown. */
async function persist(log: Log, shard: number, record: Append): Promise<Outcome> {
  for (;;) {
    const outcome = await append(log, shard, record);
    if (outcome !== 'unavailable') return outcome;
    await pause(20);
  }
}

/** Appends task and owner records to a shard until it is stopped, and records which were acknowledged. */
class Writer {
  readonly acknowledged = new Map<number, string>();
  private stopped = false;
  private readonly ended: Promise<unknown>;

  constructor(log: Log, shard: number) {
    this.ended = Promise.all([
      this.write(async (count) => {
        const text = `task ${shard} ${count}`;
        return [await persist(log, shard, tasks(text)), text];
      }),
      this.write(async (count, last) => {
        const text = `decision ${shard} ${count}`;
        return [await persist(log, shard, owner(text, last)), text];
      }),
    ]);
  }

  private async write(step: (count: number, last: number) => Promise<[Outcome, string]>): Promise<void> {
    let last = 0;
    for (let count = 0; !this.stopped; count++) {
      const [outcome, text] = await step(count, last);
      if (typeof outcome !== 'number') throw new Error(`${text}: ${outcome}`);
      last = outcome;
      this.acknowledged.set(outcome, text);
    }
  }

  async stop(): Promise<ReadonlyMap<number, string>> {
    this.stopped = true;
    await this.ended;
    return this.acknowledged;
  }
}

/** Compares the acknowledged records with those of a live reader and of a new reader. */
async function expectNothingLost(log: Log, shard: number, writer: Writer, recorder: Recorder): Promise<void> {
  const acknowledged = await writer.stop();
  const { last } = log.extent(shard);
  await recorder.has(last);
  const retained = await readAll(log, shard);
  expect(recorder.seen).toEqual(retained);
  expect(new Map(retained.map(({ sequence, text }) => [sequence, text]))).toEqual(
    new Map([...acknowledged].sort(([a], [b]) => a - b)),
  );
}

describe('a log that others write and truncate', () => {
  test('a reader that has missed truncated records fails instead of skipping them', async () => {
    const server = await serve();
    const far = await startProxy(Number(server.url.split(':')[1]));
    try {
      const prefix = 'shared';
      const log = await open(server, { prefix });
      const follower = await openJetStream(far.address, { prefix });
      const recorder = new Recorder();
      follower.read(0, 1, recorder);
      await append(log, 0, tasks('first'));
      await recorder.has(1);
      far.stall(true);
      for (let count = 2; count <= 10; count++) await persist(log, 0, tasks(`task ${count}`));
      log.truncate(0, 8);
      const first = (): Promise<number> =>
        queryNats(server, async (jsm) => (await jsm.streams.info(`${prefix}-0`)).state.first_seq);
      while ((await first()) < 8) await pause(20);
      far.cut();
      await until(() => recorder.error !== undefined || recorder.seen.length > 1);
      expect(recorder.sequences).toEqual([1]);
      expect(recorder.error).toMatchObject({ code: 'aborted' });
      await follower.close();
    } finally {
      await far.close();
    }
  });
});

describe('when NATS fails', () => {
  test('kill -9 of NATS under load loses, repeats and reorders nothing, and readers continue', async () => {
    const server = await serve();
    const log = await open(server);
    const recorders = [0, 1].map(() => new Recorder());
    recorders.forEach((recorder, shard) => log.read(shard, 1, recorder));
    const writers = [0, 1].map((shard) => new Writer(log, shard));
    for (let round = 0; round < 4; round++) {
      const before = writers[0]!.acknowledged.size;
      await until(() => writers[0]!.acknowledged.size > before + 50);
      await server.kill();
      await pause(100 * round);
      await server.start();
    }
    const before = writers[0]!.acknowledged.size;
    await until(() => writers[0]!.acknowledged.size > before + 50);
    for (const shard of [0, 1]) await expectNothingLost(log, shard, writers[shard]!, recorders[shard]!);
  });

  test('a suspended server leaves the outcome of appends unknown, and their retries are stored once', async () => {
    const server = await serve();
    const log = await open(server);
    const recorder = new Recorder();
    log.read(0, 1, recorder);
    await recorder.isCaughtUp();
    expect(await append(log, 0, owner('epoch'))).toBe(1);
    await server.pause();
    const task = tasks('task');
    const decision = owner('decision', 1);
    expect(await Promise.all([append(log, 0, task), append(log, 0, decision)])).toEqual([
      'unavailable',
      'unavailable',
    ]);
    server.resume();
    const outcomes = await Promise.all([persist(log, 0, task), persist(log, 0, decision)]);
    expect(outcomes).toEqual([2, 3]);
    expect((await readAll(log, 0)).map(({ text }) => text)).toEqual(['epoch', 'task', 'decision']);
    await recorder.has(3);
    expect(recorder.seen.map(({ text }) => text)).toEqual(['epoch', 'task', 'decision']);
  });

  test('a retry of the last owner record is not fenced', async () => {
    const log = await open(await serve());
    const first = owner('first', 0);
    const second = owner('second', 1);
    expect(await append(log, 0, first)).toBe(1);
    expect(await append(log, 0, second)).toBe(2);
    expect(await append(log, 0, second)).toBe(2);
    expect(await append(log, 0, first)).toBe('aborted');
    expect(await append(log, 0, owner('other', 1))).toBe('aborted');
  });

  test('an owner record is acknowledged only after the readers have received it', async () => {
    const log = await open(await serve());
    const recorder = new Recorder();
    log.read(0, 1, recorder);
    await recorder.isCaughtUp();
    let last = 0;
    for (let count = 1; count <= 50; count++) {
      await append(log, 0, tasks('task'));
      last = (await append(log, 0, owner('decision', last))) as number;
      expect(recorder.sequences.at(-1)).toBe(last);
    }
  });

  test('a lost tail is detected, before and after its sequence numbers are reused', async () => {
    for (const reused of [0, 8]) {
      const server = await serve();
      const prefix = `tail${reused}`;
      const log = await open(server, { prefix });
      const recorder = new Recorder();
      log.read(0, 1, recorder);
      for (let i = 1; i <= 3; i++) await append(log, 0, tasks(`${i}`));
      await server.kill();
      server.keepStore();
      await server.start();
      for (let i = 4; i <= 6; i++) await persist(log, 0, tasks(`${i}`));
      await recorder.has(6);
      await server.kill();
      server.loseSince();
      if (reused > 0) {
        const port = await freePort();
        await server.start(port);
        const other = await openJetStream(`127.0.0.1:${port}`, { prefix });
        for (let i = 4; i <= reused; i++) expect(await append(other, 0, tasks(`new ${i}`))).toBe(i);
        await other.close();
        await server.kill();
      }
      await server.start();
      await until(() => recorder.error !== undefined);
      expect(recorder.error).toMatchObject({ code: 'corrupt', message: expect.stringContaining('restart') });
      expect(recorder.sequences).toEqual([1, 2, 3, 4, 5, 6]);
    }
  });

  test.each([
    ['before NATS fails', false],
    ['while NATS is down', true],
  ])(
    'a truncation that is requested %s is skipped if the copies that it relies on were lost',
    async (_, away) => {
      const server = await serve();
      const log = await open(server, { prefix: 'copied', shards: 2 });
      const recorder = new Recorder();
      log.read(0, 1, recorder);
      for (const shard of [0, 1]) {
        for (let i = 1; i <= 3; i++) await append(log, shard, tasks(`${i}`));
        await append(log, shard, owner('last'));
      }
      await server.kill();
      server.keepStore();
      await server.start();
      await persist(log, 0, owner('copies of 1 to 3', 4));
      await recorder.has(5);
      const truncate = (): void => [0, 1].forEach((shard) => log.truncate(shard, 4));
      if (!away) truncate();
      await server.kill();
      server.loseSince();
      if (away) {
        await until(async () => (await append(log, 0, tasks('too late'))) === 'unavailable');
        truncate();
      }
      await server.start();
      const first = (stream: string) =>
        queryNats(server, async (jsm) => (await jsm.streams.info(stream)).state.first_seq);
      // Shards are truncated in order, so the first one has been handled by then.
      await until(async () => (await first('copied-1')) === 4);
      expect(await first('copied-0')).toBe(1);
    },
  );

  test('when one stream becomes unavailable, the others are checked at once', async () => {
    const server = await serve();
    const clock = new VirtualClock();
    const log = await open(server, { clock, shards: 8 });
    const available = (): number =>
      Array.from({ length: 8 }, (_, shard) => log.replication(shard)).filter((state) => state.available)
        .length;
    expect(available()).toBe(8);
    await queryNats(server, async (jsm) => {
      for (const name of await jsm.streams.names().next()) await jsm.streams.delete(name);
    });
    clock.advance(1000);
    await until(() => available() === 0);
  });

  test('with three replicas, the crash of one server loses nothing', async () => {
    const cluster = await NatsServer.cluster(3);
    servers.push(...cluster);
    const urls = cluster.map(({ url }) => url);
    const log = await withRetry(() => open(cluster[0]!, { servers: urls, replicas: 3 }));
    expect(log.durability).toBe('replicated');
    const recorders = [0, 1].map(() => new Recorder());
    recorders.forEach((recorder, shard) => log.read(shard, 1, recorder));
    const writers = [0, 1].map((shard) => new Writer(log, shard));
    await until(() => writers.every(({ acknowledged }) => acknowledged.size > 50));
    await cluster[1]!.kill();
    const before = writers.map(({ acknowledged }) => acknowledged.size);
    await until(() => writers.every(({ acknowledged }, shard) => acknowledged.size > before[shard]! + 50));
    await cluster[1]!.start();
    for (const shard of [0, 1]) await expectNothingLost(log, shard, writers[shard]!, recorders[shard]!);

    await until(() => log.replication(0).behind === 0);
    await queryNats(cluster[0]!, async (jsm) => {
      for (const name of await jsm.streams.names().next())
        await jsm.streams.update(name, { num_replicas: 1 });
    });
    // Replicas that were removed by hand count as missing, although NATS no longer lists them.
    await until(() => log.replication(0).behind === 2);
  }, 60_000);
});

describe('streams and consumers', () => {
  test('there is one stream per shard, one consumer per reader, and no orphaned consumer', async () => {
    const server = await serve();
    const log = await open(server, { prefix: 'facts', shards: 3 });
    const reads = [0, 1, 2].map((shard) => log.read(shard, 1, new Recorder()));
    const consumers = (): Promise<number> =>
      queryNats(server, async (jsm) => {
        const streams = await jsm.streams.list().next();
        expect(streams.map(({ config }) => config.name).sort()).toEqual(['facts-0', 'facts-1', 'facts-2']);
        return streams.reduce((sum, { state }) => sum + state.consumer_count, 0);
      });
    await until(async () => (await consumers()) === 3);
    await server.kill();
    await server.start();
    await until(async () => (await consumers()) === 3);
    for (const reading of reads) reading.stop();
    await until(async () => (await consumers()) === 0);
  });

  test('a backlog is replayed on a separate connection from new records', async () => {
    const server = await serve();
    const prefix = 'backlog';
    const before = await open(server, { prefix });
    for (let record = 0; record < 16; record++) await append(before, 0, tasks('x'.repeat(2 ** 18)));
    const metrics = new NatsMetrics();
    const log = await open(server, { prefix, metrics });
    const recorder = new Recorder();
    log.read(0, 1, recorder);
    await recorder.isCaughtUp();
    await append(log, 0, tasks('new'));
    await recorder.has(17);
    const received = Object.fromEntries(metrics.receivedBytes());
    expect(received['replaying']).toBeGreaterThan(16 * 2 ** 18);
    // One record was fetched to check that it still exists.
    expect(received['reading']).toBeLessThan(2 * 2 ** 18);
  });

  test('truncation frees space in the stream', async () => {
    const server = await serve();
    const log = await open(server, { prefix: 'cut' });
    for (let i = 0; i < 20; i++) await append(log, 0, tasks('x'.repeat(10_000)));
    await append(log, 0, owner('last'));
    log.truncate(0, 22);
    const state = () => queryNats(server, async (jsm) => (await jsm.streams.info('cut-0')).state);
    await until(async () => (await state()).messages === 1);
    expect(await state()).toMatchObject({ first_seq: 21, last_seq: 21 });
  });

  test('streams have small block files, so that a truncation has little to rewrite', async () => {
    const server = await serve();
    const log = await open(server, { prefix: 'cut' });
    for (let i = 0; i < 20; i++) await append(log, 0, tasks('x'.repeat(2 ** 19)));
    expect(server.filesOf('cut-0').map((bytes) => Math.round(bytes / 2 ** 19))).toEqual([7, 7, 6]);
  });

  test('only file streams have a minimum interval between truncations', async () => {
    const server = await serve();
    const inMemory = await open(server, { prefix: 'ram', storage: 'memory' });
    expect([(await open(server)).truncateEveryMs, inMemory.truncateEveryMs]).toEqual([10_000, undefined]);
  });

  test('truncation does not wait for a stream that cannot be truncated', async () => {
    const server = await serve({ more: users('publish: { deny: ["$JS.API.STREAM.PURGE.cut-0"] }') });
    const log = await open(server, { prefix: 'cut', ...asUser });
    for (const shard of [0, 1]) {
      for (let i = 0; i < 3; i++) await append(log, shard, tasks('x'));
      await append(log, shard, owner('last'));
      log.truncate(shard, 4);
    }
    const first = (stream: string) =>
      queryNats(server, async (jsm) => (await jsm.streams.info(stream)).state.first_seq);
    await until(async () => (await first('cut-1')) === 4);
    expect(await first('cut-0')).toBe(1);
  });

  test('a truncation succeeds even if the size of the stream cannot be refreshed', async () => {
    const allowed = (permissions: string): string =>
      `authorization { users: [{ user: u, password: p }, { user: b, password: p, permissions: { ${permissions} } }] }`;
    const server = await serve({ more: allowed('') });
    const warnings: unknown[] = [];
    const logger = { ...silent, warn: (fields: object) => void ('shard' in fields && warnings.push(fields)) };
    const log = await open(server, { prefix: 'cut', user: 'b', password: 'p', logger });
    await server.reload(allowed('publish: { deny: ["$JS.API.STREAM.INFO.cut-0"] }'));
    const first = (stream: string) =>
      queryNats(server, async (jsm) => (await jsm.streams.info(stream)).state.first_seq);
    for (const shard of [0, 1]) {
      for (let i = 0; i < 3; i++) await persist(log, shard, tasks('x'));
      await persist(log, shard, owner('last'));
      log.truncate(shard, 4);
      await until(async () => (await first(`cut-${shard}`)) === 4);
    }
    expect(warnings).toEqual([]);
  });

  test('the durability level follows from the storage and sync settings', async () => {
    const server = await serve({ sync: 'always' });
    expect((await open(server, { storage: 'memory' })).durability).toBe('memory');
    expect((await open(server)).durability).toBe('stored');
    expect((await open(server, { sync: 'always' })).durability).toBe('synced');
  });
});

describe('a truncation of several steps', () => {
  const LARGE = 'x'.repeat(4 * 2 ** 20);

  /**
   * Truncates 8 large records and 100 small ones, which takes the steps 5, 9 and 109, and waits for the first step.
   * Almost no time elapses for this log, so that no wait between two purges ends by itself.
   */
  async function truncated(server: NatsServer, options: Partial<JetStreamLogOptions> = {}) {
    let elapsed = 0;
    const clock = { ...systemClock, elapsed: () => ++elapsed };
    const log = await open(server, { prefix: 'cut', sync: 'always', clock, ...options });
    for (let i = 0; i < 108; i++) await append(log, 0, tasks(i < 8 ? LARGE : 'x'));
    await append(log, 0, owner('last'));
    const first = (shard = 0): Promise<number> =>
      queryNats(server, async (jsm) => (await jsm.streams.info(`cut-${shard}`)).state.first_seq);
    log.truncate(0, 109);
    await until(async () => (await first()) > 1);
    return { log, first };
  }

  test('the next step waits until the stream has grown, or the log is closed', async () => {
    const { log, first } = await truncated(await serve());
    const recorder = new Recorder();
    log.read(0, 109, recorder);
    await append(log, 1, tasks('x'));
    await append(log, 1, owner('last'));
    log.truncate(1, 2);
    // A due step of the first stream would have come before this one.
    await until(async () => (await first(1)) === 2);
    expect(await first()).toBe(5);
    for (let i = 0; i < 2; i++) await append(log, 0, tasks(LARGE));
    await until(async () => (await first()) > 5);
    expect(await first()).toBe(9);
    await log.close();
    expect(await first()).toBe(109);
  });

  test('the next step does not wait after NATS has refused an append for lack of space', async () => {
    const { log, first } = await truncated(await serve({ maxStore: 36 * 2 ** 20 }));
    await until(async () => (await append(log, 1, tasks(LARGE))) === 'exhausted');
    await until(async () => (await first()) > 5);
    expect(await first()).toBe(9);
  });

  const limited = 'accounts { A { jetstream { max_file: 60MB }, users: [{ user: u, password: p }] } }';
  test.each<[string, NatsServerOptions, Partial<JetStreamLogOptions>]>([
    ['memory', {}, { storage: 'memory' }],
    ['a stream that is half full', {}, { maxBytesPerShard: 33 * 2 ** 20 }],
    ['an account that is half full', { more: limited }, asUser],
  ])('the next step does not wait in %s', async (_, server, options) => {
    const { first } = await truncated(await serve(server), options);
    await until(async () => (await first()) > 5);
    expect(await first()).toBeGreaterThanOrEqual(9);
  });
});

describe('a stream that is full', () => {
  const limit = 256 * 1024;
  const maxBytes = (server: NatsServer): Promise<number> =>
    queryNats(server, async (jsm) => (await jsm.streams.info('lent-0')).config.max_bytes);

  test('the limit of a full stream is raised for owner records, across restarts, until the stream has shrunk', async () => {
    const server = await serve();
    const settings = { prefix: 'lent', shards: 1, maxBytesPerShard: limit };
    let log = await open(server, settings);
    const text = 'x'.repeat(20_000);
    while (typeof (await append(log, 0, tasks(text))) === 'number')
      expect(await maxBytes(server)).toBe(limit);
    let last = 0;
    for (let count = 0; count < 10; count++) {
      last = (await append(log, 0, { ...owner(text, last), settles: true })) as number;
      expect(last).toEqual(expect.any(Number));
    }
    expect(await maxBytes(server)).toBeGreaterThan(limit);
    await log.close();
    log = await open(server, settings);
    expect(await maxBytes(server)).toBeGreaterThan(limit);
    log.truncate(0, last);
    await until(async () => (await maxBytes(server)) === limit);
    expect(await append(log, 0, tasks(text))).toBe(last + 1);
  });
});

test('a tiered account limit is detected', async () => {
  const tier = { mem_storage: -1, disk_storage: 64 * 2 ** 20, streams: -1, consumer: -1 };
  const { config, credentials } = natsOperator({ tiered_limits: { R1: tier } });
  const server = await serve({ more: config });
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-tiers-'));
  try {
    const credentialsFile = join(dir, 'user.creds');
    writeFileSync(credentialsFile, credentials);
    const log = await open(server, { credentialsFile });
    expect(log.usage(0).limit).toBe(64 * 2 ** 20);
  } finally {
    rmSync(dir, { recursive: true });
  }
});

test('an upgrade to more replicas than fit fails, and the log still opens with the former count', async () => {
  const members = await NatsServer.cluster(3, {
    more: `no_auth_user: u, accounts { A { users: [{ user: u, password: p }], jetstream { max_file: ${300 * 2 ** 20} } } }`,
  });
  servers.push(...members);
  const [server] = members as [NatsServer];
  const settings = { prefix: 'copies', shards: 6, maxBytesPerShard: 25 * 2 ** 20 };
  const opened = (): Promise<JetStreamLog> => open(server, settings);
  await until(() =>
    queryNats(server, (jsm) => jsm.streams.list().next()).then(
      () => true,
      () => false,
    ),
  );
  await (await opened()).close();
  await expect(open(server, { ...settings, replicas: 3 })).rejects.toMatchObject({ code: 'exhausted' });
  await (await opened()).close();
  const copies = await queryNats(server, async (jsm) =>
    Promise.all(
      Array.from({ length: 6 }, async (_, shard) => {
        const { config } = await jsm.streams.info(`copies-${shard}`);
        return config.num_replicas;
      }),
    ),
  );
  expect(copies).toContain(3);
  expect(copies[0]).toBe(1);
}, 60_000);

describe('a limit that was raised by mistake', () => {
  const MIB = 2 ** 20;
  const maxBytes = (server: NatsServer, name: string): Promise<number> =>
    queryNats(server, async (jsm) => (await jsm.streams.info(name)).config.max_bytes);

  test('a raised limit is lowered again, even if only some of the streams had got it', async () => {
    const server = await serve({ maxStore: 100 * MIB });
    const settings = { prefix: 'wrong', shards: 8 };
    await (await open(server, { ...settings, maxBytesPerShard: 8 * MIB })).close();
    await expect(open(server, { ...settings, maxBytesPerShard: 30 * MIB })).rejects.toMatchObject({
      code: 'exhausted',
    });
    const limits = (): Promise<number[]> =>
      Promise.all(
        Array.from({ length: 8 }, async (_, shard) => (await maxBytes(server, `wrong-${shard}`)) / MIB),
      );
    expect(await limits()).toEqual([8, 30, 8, 8, 8, 8, 8, 8]);
    await (await open(server, { ...settings, maxBytesPerShard: 8 * MIB })).close();
    expect(await limits()).toEqual([8, 8, 8, 8, 8, 8, 8, 8]);
  });

  test.each([0, 8 * MIB])(
    'a limit of %i bytes is replaced by a lower one once the stream has shrunk enough',
    async (wrong) => {
      const server = await serve();
      const settings = { prefix: 'long', shards: 1 };
      let log = await open(server, { ...settings, maxBytesPerShard: wrong });
      let last = 0;
      for (let count = 0; count < 15; count++)
        last = (await append(log, 0, tasks('x'.repeat(100_000)))) as number;
      await log.close();
      log = await open(server, { ...settings, maxBytesPerShard: MIB });
      expect(await maxBytes(server, 'long-0')).toBe(wrong || -1);
      log.truncate(0, last);
      await until(async () => (await maxBytes(server, 'long-0')) === MIB);
      expect(await append(log, 0, tasks('more'))).toBe(last + 1);
    },
  );
});

describe('existing streams', () => {
  test('brokers that create a log concurrently get the same generation', async () => {
    const server = await serve();
    const together = { prefix: 'together', shards: 16 };
    // Each on a connection of its own, with a generation of its own.
    const logs = await Promise.all(Array.from({ length: 4 }, () => open(server, together)));
    expect(new Set(logs.map(({ generation }) => generation)).size).toBe(1);
    await open(server, together);
  });

  test('existing streams are upgraded, but never downgraded', async () => {
    const server = await serve();
    const prefix = 'grow';
    const config = () => queryNats(server, async (jsm) => (await jsm.streams.info('grow-1')).config);
    await (await open(server, { prefix, maxBytesPerShard: 2 ** 20 })).close();
    expect(await config()).toMatchObject({ max_bytes: 2 ** 20, discard: 'new', allow_direct: false });
    await (await open(server, { prefix, maxBytesPerShard: 2 ** 21 })).close();
    expect((await config()).max_bytes).toBe(2 ** 21);
    await expect(
      open(server, { prefix, maxBytesPerShard: 2 ** 21, storage: 'memory' }),
    ).rejects.toMatchObject({ code: 'precondition', field: 'nats.storage' });
    expect((await config()).max_bytes).toBe(2 ** 21);
  });

  test('incompatible streams are refused, and left unchanged', async () => {
    const server = await serve();
    await (await open(server, { prefix: 'p' })).close();
    await expect(open(server, { prefix: 'p', shards: 4 })).rejects.toMatchObject({
      code: 'precondition',
      field: 'shards',
      message: expect.stringContaining('set shards to 2'),
    });
    await queryNats(server, async (jsm) => {
      const { config } = await jsm.streams.info('p-1');
      await jsm.streams.update('p-1', { metadata: { ...config.metadata, 'agenthub.format': '9' } });
    });
    await expect(open(server, { prefix: 'p' })).rejects.toMatchObject({
      code: 'precondition',
      message: expect.stringContaining('run the version that created it'),
    });
    await queryNats(server, (jsm) => jsm.streams.delete('p-1'));
    await expect(open(server, { prefix: 'p' })).rejects.toMatchObject({
      code: 'precondition',
      message: expect.stringContaining('p-1 is missing; restore it'),
    });
    await queryNats(server, (jsm) => jsm.streams.add({ name: 'q-0', subjects: ['q.>'] }));
    await expect(open(server, { prefix: 'q' })).rejects.toMatchObject({
      code: 'precondition',
      message: expect.stringContaining('not created by AgentHub'),
    });
    await queryNats(server, (jsm) => jsm.streams.add({ name: 'foreign', subjects: ['r.q.>'] }));
    await expect(open(server, { prefix: 'r' })).rejects.toMatchObject({
      code: 'conflict',
      field: 'nats.streamPrefix',
    });
  });
});

describe('authentication and TLS', () => {
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-keys-'));
  const file = (name: string, content: string): string => {
    writeFileSync(join(dir, name), content);
    return join(dir, name);
  };
  const user = (nkeys as { createUser(): UserKey }).createUser();
  const operator = natsOperator();

  afterAll(() => rmSync(dir, { recursive: true }));

  test.each<[string, string, Partial<JetStreamLogOptions>]>([
    ['a token', 'authorization { token: "a token" }', { token: 'a token' }],
    [
      'a password',
      'authorization { users: [{ user: u, password: "a password" }] }',
      { user: 'u', password: 'a password' },
    ],
    [
      'an nkey',
      `authorization { timeout: 30, users: [{ nkey: ${user.getPublicKey()} }] }`,
      { nkeyFile: file('user.nk', `# a comment\n${Buffer.from(user.getSeed()).toString()}\n`) },
    ],
    ['user credentials', operator.config, { credentialsFile: file('user.creds', operator.credentials) }],
    [
      'a CA certificate',
      `tls { cert_file: "${file('cert.pem', CERTIFICATE)}", key_file: "${file('key.pem', KEY)}" }`,
      { caFile: file('ca.pem', CERTIFICATE) },
    ],
  ])('the log opens with %s, and not without', async (_, more, options) => {
    const server = await serve({ more });
    const log = await open(server, options);
    expect(await append(log, 0, tasks('inside'))).toBe(1);
    expect(await readAll(log, 0)).toHaveLength(1);
    await expect(open(server)).rejects.toMatchObject({
      code: options.caFile === undefined ? 'unauthenticated' : 'precondition',
    });
  });

  test('the log opens on a server that requires the TLS handshake first', async () => {
    const pair = `cert_file: "${file('cert.pem', CERTIFICATE)}", key_file: "${file('key.pem', KEY)}"`;
    const server = await serve({ more: `tls { ${pair}, handshake_first: true }` });
    const log = await open(server, { caFile: file('ca.pem', CERTIFICATE), tlsFirst: true });
    expect(await append(log, 0, tasks('inside'))).toBe(1);
  });

  test('the reason is logged when NATS no longer accepts the credentials', async () => {
    const server = await serve({ more: 'authorization { token: "a token" }' });
    const errors: string[] = [];
    const logger = { ...silent, error: (fields: LogFields) => errors.push(String(fields['error'])) };
    await open(server, { token: 'a token', logger });
    await server.reload('authorization { token: "another token" }');
    await until(() => errors.length > 0);
    expect(errors).toEqual([expect.stringContaining('authentication to NATS failed')]);
  });

  test('the error for a missing credentials file names its key', async () => {
    await expect(open(await serve(), { credentialsFile: join(dir, 'none') })).rejects.toMatchObject({
      code: 'invalid',
      field: 'nats.credentialsFile',
    });
  });
});

describe('a NATS that cannot hold the log', () => {
  test.each<[string, NatsServerOptions, Partial<JetStreamLogOptions>, object]>([
    ['without JetStream', { jetstream: false }, {}, { code: 'precondition', field: 'nats.servers' }],
    ['with small messages', { maxPayload: 2 ** 20 }, {}, { code: 'precondition', field: 'nats.servers' }],
    [
      'with one server for three replicas',
      {},
      { replicas: 3 },
      { code: 'precondition', field: 'nats.replicas' },
    ],
    [
      'without room',
      { maxStore: 2 ** 20 },
      { maxBytesPerShard: 2 ** 30 },
      { code: 'exhausted', limit: 'nats.maxBytesPerShard' },
    ],
    [
      'that expects another password',
      { more: users('') },
      { user: 'u', password: 'x' },
      { code: 'unauthenticated' },
    ],
    ['that requires a user', { more: users('') }, {}, { code: 'unauthenticated' }],
    [
      'that forbids streams',
      { more: users('publish: { deny: ["$JS.API.STREAM.>"] }') },
      asUser,
      { code: 'permission', message: expect.stringContaining('$JS.API.STREAM') },
    ],
    [
      'that forbids appending',
      { more: users('publish: { deny: ["p.q.>"] }') },
      { ...asUser, prefix: 'p' },
      { code: 'permission', message: expect.stringContaining('p.q.0') },
    ],
  ])('opening fails on a NATS %s', async (_, server, options, error) => {
    await expect(open(await serve(server), options)).rejects.toMatchObject(error);
  });

  test('the error for an unreachable server names its address', async () => {
    const server = `127.0.0.1:${await freePort()}`;
    await expect(openJetStream(server)).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringContaining(server),
    });
  });

  test('a missing permission for consumers fails the reader with that reason', async () => {
    const server = await serve({ more: users('publish: { deny: ["$JS.API.CONSUMER.>"] }') });
    const log = await open(server, asUser);
    const recorder = new Recorder();
    log.read(0, 1, recorder);
    await until(() => recorder.error !== undefined);
    expect(recorder.error).toMatchObject({ code: 'permission' });
  });
});
