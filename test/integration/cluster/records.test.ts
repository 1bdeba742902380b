import { randomBytes } from 'node:crypto';
import { describe, expect, jest, test } from '@jest/globals';
import { natsPermissions, natsPermissionsText } from '../../../operator/plan/nats/permissions.ts';
import { qualified } from '../../../src/core/namespace.ts';
import type { ClusterHistory } from '../../../src/server/cluster-history.ts';
import { promised, succeeded } from '../../../src/std/done.ts';
import type { Logger } from '../../../src/std/logger.ts';
import { brokerClock } from '../../../src/std/system.ts';
import { describeRecordStore } from '../../conformance/record-store.ts';
import { openStores } from '../../support/brokers/cluster-history.ts';
import { until } from '../../support/inbox.ts';
import { eventually, NatsFixtures, recordingLogger } from '../../support/nats/fixtures.ts';
import { NatsServer } from '../../support/nats/server.ts';

const MIB = 2 ** 20;
const fixtures = new NatsFixtures();

async function open(server: NatsServer, history = {}, logger?: Logger, nats = {}) {
  const stores = await openStores(
    { nats: { servers: server.url, streamPrefix: 't', ...nats }, history },
    logger,
  );
  fixtures.defer(() => stores.close());
  return stores;
}

const put = ({ records }: ClusterHistory, id: string, record: Uint8Array | string, mailbox = 'm') =>
  succeeded((done) => records!.put(mailbox, id, Buffer.from(record), done));
const get = async ({ records }: ClusterHistory, id: string, mailbox = 'm') => {
  const record = await promised<Uint8Array | undefined>((done) => records!.get(mailbox, id, done));
  return record && Buffer.from(record);
};
const streamsOf = async (server: NatsServer) =>
  (await (await fixtures.client(server.url)).jetstreamManager()).streams;
const limitsOf = async (server: NatsServer) =>
  (await (await streamsOf(server)).list().next()).map(({ config }) => config.max_bytes / MIB);

const account = (limits: string, permissions = '') =>
  `no_auth_user: u, accounts { A { users: [{ user: u, password: p ${permissions} }], jetstream { ${limits} } } }`;
/** The permissions of a cluster in a shared account, without the subjects that match. */
const permissionsWithout = (missing: RegExp) => {
  const { publish, subscribe } = natsPermissions('t', 1);
  const text = natsPermissionsText({
    publish: publish.filter((subject) => !missing.test(subject)),
    subscribe,
  });
  return account('max_file: 100MiB', `, permissions: ${text}`);
};

describeRecordStore('on NATS', async () => {
  const server = await NatsServer.start({ maxPayload: MIB });
  const stores = await openStores({ nats: { servers: server.url } });
  return { store: stores.records!, close: () => stores.close().then(() => server.remove()) };
});

describe('records on NATS', () => {
  test('a reader on another broker gets one whole version while two brokers replace a large record', async () => {
    const server = await fixtures.server();
    const [first, second, reader] = await Promise.all([open(server), open(server), open(server)]);
    const version = (fill: number) => Buffer.alloc(MIB + fill, fill);
    await put(first, 'a', version(1));
    let isWriting = true;
    const writes = Promise.all(
      [first, second].map(async (writer, index) => {
        for (let round = 1; round <= 5; round++) await put(writer, 'a', version(2 * round + index));
      }),
    ).finally(() => (isWriting = false));
    do {
      const record = (await get(reader, 'a'))!;
      expect(record.equals(version(record[0]))).toBe(true);
    } while (isWriting);
    await writes;
  });

  test('a full store deletes the oldest records, and a record that lost a part counts as deleted', async () => {
    const stores = await open(await fixtures.server(), { maxBytes: '4MiB' });
    const [old, recent] = [randomBytes(1.25 * MIB), randomBytes(MIB)];
    await put(stores, 'old', old);
    await put(stores, 'recent', recent);
    expect(await get(stores, 'old')).toBeUndefined();
    expect(recent.equals((await get(stores, 'recent'))!)).toBe(true);
  });

  test('a record too large for the store is dropped with a warning, hides its predecessor, and displaces nothing', async () => {
    const { logger, lines } = recordingLogger();
    const stores = await open(await fixtures.server(), { maxBytes: '1MiB' }, logger);
    await put(stores, 'other', 'kept');
    await put(stores, 'a', 'predecessor');
    await put(stores, 'a', randomBytes(MIB));
    expect([await get(stores, 'a'), String(await get(stores, 'other'))]).toEqual([undefined, 'kept']);
    expect(lines).toEqual([expect.stringContaining('too large for history.maxBytes')]);
  });

  test('the number of records is limited to one for each KiB of the stream', async () => {
    const stores = await open(await fixtures.server(), { maxBytes: '1MiB' });
    await put(stores, 'first', 'x');
    await Promise.all(Array.from({ length: 511 }, (_, id) => put(stores, String(id), 'x')));
    expect(await get(stores, 'first')).toBeDefined();
    await put(stores, 'last', 'x');
    expect(await get(stores, 'first')).toBeUndefined();
  });

  test('a record is deleted after history.maxAgeMs', async () => {
    const stores = await open(await fixtures.server(), { maxAgeMs: '1s' });
    await put(stores, 'a', 'x');
    await until(async () => (await get(stores, 'a')) === undefined);
    await expect(get(stores, 'a')).resolves.toBeUndefined();
  });

  test('a record is dropped with a warning, and its predecessor deleted, when other streams have filled the account', async () => {
    const server = await fixtures.server({ more: account('max_file: 10MiB') });
    const { logger, lines } = recordingLogger();
    const stores = await open(server, {}, logger);
    await put(stores, 'other', 'kept');
    await put(stores, 'a', 'predecessor');
    await (await streamsOf(server)).add({ name: 'filler' });
    const js = (await fixtures.client(server.url)).jetstream();
    for (let count = 0; count < 3; count++) await js.publish('filler', Buffer.alloc(3.3 * MIB));
    await put(stores, 'a', Buffer.alloc(MIB / 4));
    expect(lines).toEqual([expect.stringContaining('NATS is out of storage')]);
    expect([await get(stores, 'a'), String(await get(stores, 'other'))]).toEqual([undefined, 'kept']);
  });

  test('a store is unavailable while NATS is down, and has its records afterwards', async () => {
    const server = await fixtures.server();
    const stores = await open(server);
    await put(stores, 'a', 'durable');
    await server.kill();
    await expect(put(stores, 'b', 'x')).rejects.toMatchObject({ code: 'unavailable' });
    await expect(get(stores, 'a')).rejects.toMatchObject({ code: 'unavailable' });
    await server.start();
    expect(String(await eventually(() => get(stores, 'a')))).toBe('durable');
  });

  test('a deleted stream is created again', async () => {
    const server = await fixtures.server();
    const stores = await open(server);
    await (await streamsOf(server)).delete('t-records');
    await eventually(() => put(stores, 'a', 'again'));
    expect(String(await get(stores, 'a'))).toBe('again');
  });
});

describe('records of several namespaces on NATS', () => {
  const QUIET = qualified('quiet', 'm');
  const LOUD = qualified('loud', 'm');

  async function flood(
    writers: ClusterHistory[],
    mailbox: string,
    count: number,
    bytes: number,
  ): Promise<void> {
    const record = Buffer.alloc(bytes);
    await Promise.all(
      Array.from({ length: count }, (_, id) => put(writers[id % writers.length]!, `${id}`, record, mailbox)),
    );
  }

  test.each([
    ['large records', QUIET, LOUD, 150, 16_000],
    ['small records', QUIET, 'm', 1200, 1],
    ['records', 'm', LOUD, 150, 16_000],
  ])('a flood of %s from two brokers displaces no record of %j', async (_, quiet, loud, count, bytes) => {
    const server = await fixtures.server({ more: permissionsWithout(/^$/) });
    const { logger, lines } = recordingLogger();
    const [first, ...others] = await Promise.all(
      [1, 2, 3].map(() => open(server, { maxBytes: '1MiB' }, logger)),
    );
    await put(first!, 'replaced', 'earlier', quiet);
    await put(first!, 'kept', 'kept', quiet);
    await put(first!, 'replaced', 'later', quiet);
    await flood(others, loud, count, bytes);
    const read = async (id: string, mailbox: string) => (await get(first!, id, mailbox))?.toString();
    expect([await read('kept', quiet), await read('replaced', quiet)]).toEqual(['kept', 'later']);
    expect([await read('0', loud), (await read(`${count - 1}`, loud))?.length]).toEqual([undefined, bytes]);
    expect(lines).toEqual([]);
  });

  test('a record in several parts survives a flood, and a scan that began earlier still has it', async () => {
    const stores = await open(await fixtures.server(), { maxBytes: '8MiB' });
    const record = randomBytes(0.6 * MIB);
    await put(stores, 'large', record, QUIET);
    await flood([stores], LOUD, 26, 100_000);
    const { records } = await stores.records!.scan({ after: 0, until: 2 }, Infinity);
    expect(records.map((bytes) => record.equals(bytes))).toEqual([true]);
    await flood([stores], LOUD, 60, 100_000);
    expect(record.equals((await get(stores, 'large', QUIET))!)).toBe(true);
  });

  test('a record that was stored again expires by its first time', async () => {
    const server = await fixtures.server();
    const stores = await open(server, { maxBytes: '1MiB', maxAgeMs: '1h' });
    await put(stores, 'a', 'kept', QUIET);
    await flood([stores], LOUD, 40, 16_000);
    expect(await get(stores, 'a', QUIET)).toBeDefined();
    const later = jest.spyOn(brokerClock, 'now').mockReturnValue(Date.now() + 3_600_001);
    const expired = await get(stores, 'a', QUIET).finally(() => later.mockRestore());
    expect(expired).toBeUndefined();
  });
});

describe('the storage that a history reserves', () => {
  test.each([
    ['history.maxBytes on a large server', { maxStore: 16 * 1024 * MIB }, 512],
    ['at most an eighth of a small server', { maxStore: 200 * MIB }, 8],
    [
      'at most an eighth of a small account',
      { more: account('max_file: 100MiB, max_bytes_required: true') },
      4,
    ],
    ['the limit for one stream', { more: account('max_file: 1GiB, disk_max_stream_bytes: 16MiB') }, 16],
    [
      'at most an eighth of an account that also limits each stream',
      { more: account('max_file: 100MiB, disk_max_stream_bytes: 16MiB') },
      4,
    ],
  ])('brokers that start together reserve %s', async (_, options, each) => {
    const server = await fixtures.server(options);
    const all = await Promise.all([open(server), open(server), open(server)]);
    for (const stores of all) await eventually(() => put(stores, 'a', 'x'));
    expect(await limitsOf(server)).toEqual([each, each]);
  });

  test('a changed history.maxBytes resizes the streams and keeps the records', async () => {
    const server = await fixtures.server({ maxStore: 200 * MIB });
    await put(await open(server, { maxBytes: '2MiB' }), 'a', 'kept');
    for (const [maxBytes, each] of [
      ['8MiB', 4],
      ['1GiB', 8],
      ['4MiB', 2],
    ] as const) {
      const stores = await open(server, { maxBytes });
      expect(await limitsOf(server)).toEqual([each, each]);
      expect(String(await get(stores, 'a'))).toBe('kept');
    }
  });

  test('a broker ends the trial reservation that a killed broker has left', async () => {
    const server = await fixtures.server();
    await open(server, { maxBytes: '2MiB' });
    await (await streamsOf(server)).update('t-records', { max_bytes: 16 * MIB });
    await open(server, { maxBytes: '2MiB' });
    expect(await limitsOf(server)).toEqual([1, 1]);
  });
});

describe('a NATS that refuses the history', () => {
  test.each([
    [
      'the permissions of release 0.1.0 in a shared account',
      permissionsWithout(/t-(records|summaries)/),
      /grant the NATS user .* t-records and t-summaries/,
    ],
    [
      'no permission to read records',
      permissionsWithout(/MSG\.GET\.t-records/),
      /grant .*MSG\.GET\.t-records/,
    ],
    [
      'no permission to lower a reservation',
      permissionsWithout(/UPDATE\.t-records/),
      /grant .*UPDATE\.t-records/,
    ],
    ['too little storage', account('max_file: 4MiB'), /storage for t-records and t-summaries/],
    ['too few streams', account('max_file: 100MiB, max_streams: 1'), /two more streams/],
  ])('with %s the broker does not start, and its history works after the fix', async (_, more, advice) => {
    const server = await fixtures.server({ more });
    await expect(open(server)).rejects.toThrow(advice);
    await server.reload(permissionsWithout(/^$/));
    const stores = await open(server);
    await put(stores, 'a', 'on');
    expect(String(await get(stores, 'a'))).toBe('on');
  });

  test("another application's stream with the name of the history is left unchanged", async () => {
    const server = await fixtures.server();
    const streams = await streamsOf(server);
    const { config } = await streams.add({ name: 't-records' });
    await expect(open(server)).rejects.toThrow('t-records was not created by this version');
    expect((await streams.info('t-records')).config).toEqual(config);
  });

  test("streams that NATS can't change as configured stay in use, with a warning", async () => {
    const server = await fixtures.server();
    await open(server, {}, undefined, { storage: 'file' });
    const { logger, lines } = recordingLogger();
    const stores = await open(server, {}, logger, { storage: 'memory' });
    await put(stores, 'a', 'stored');
    expect(String(await get(stores, 'a'))).toBe('stored');
    expect(lines).toContainEqual(expect.stringContaining('keep their former settings'));
  });

  test('a NATS that is down while the history opens does not turn the history off', async () => {
    const server = await fixtures.server();
    await server.kill();
    const stores = await open(server);
    await server.start();
    await eventually(() => put(stores, 'a', 'on'));
    expect(String(await get(stores, 'a'))).toBe('on');
  });
});
