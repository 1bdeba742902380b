import { randomBytes } from 'node:crypto';
import { describe, expect, jest, test } from '@jest/globals';
import { natsPermissions, natsPermissionsText } from '../../../operator/plan/nats/permissions.ts';
import type { NatsConnection } from 'nats';
import { PoolLocator } from '../../../src/core/placement/pool-locator.ts';
import { plainLayout, withPool } from '../../../src/core/placement/pools.ts';
import { BlobStream } from '../../../src/log/jetstream/blobs/stream.ts';
import type { BlobId } from '../../../src/log/blob-store.ts';
import { CHUNK_BYTES } from '../../../src/log/jetstream/blobs/layout.ts';
import { inSharedBlocks } from '../../../src/log/jetstream/blobs/overwriter.ts';
import { RangeReader } from '../../../src/log/jetstream/blobs/reader.ts';
import { ChunkWriter } from '../../../src/log/jetstream/blobs/writer.ts';
import { succeeded } from '../../../src/std/done.ts';
import {
  deleteBlob,
  listBlobs,
  overwriteBlob,
  readBlob,
  writeBlob,
} from '../../support/clients/blob-calls.ts';
import { append, tasks } from '../../support/fixtures/log-reader.ts';
import { eventually, NatsFixtures, recordingLogger, streamNames } from '../../support/nats/fixtures.ts';

const fixtures = new NatsFixtures();
const MIB = 2 ** 20;
const PACK: BlobId = { group: 0, name: 'a' };
const UPLOAD: BlobId = { group: 'uploads', name: 'a' };
const BYTES = randomBytes(MIB);
const FULL = { code: 'exhausted', limit: 'nats.maxBytesPerShard' };

/** Starts a server with these account limits, whose user has the documented permissions except for `missing`. */
function restrictedServer(limits: string, missing = /^$/) {
  const { publish, subscribe } = natsPermissions('t', 2);
  const permissions = natsPermissionsText({
    publish: publish.filter((one) => !missing.test(one)),
    subscribe,
  });
  return fixtures.server({
    more: `no_auth_user: u, accounts { A { users: [{ user: u, password: p, permissions: ${permissions} }], jetstream { ${limits} } } }`,
  });
}

describe('provisioning', () => {
  test('the first blob creates the stream, with the storage of the log and no reservation', async () => {
    const { url } = await fixtures.server();
    const log = await fixtures.log(url, { storage: 'memory', maxBytesPerShard: 8 * MIB });
    const nats = await fixtures.client(url);
    expect(await listBlobs(log, 0)).toEqual([]);
    expect(await streamNames(nats)).toEqual(['t-0', 't-1']);
    await writeBlob(log, PACK, BYTES);
    const { config } = await (await nats.jetstreamManager()).streams.info('t-blobs');
    expect(config).toMatchObject({ storage: 'memory', max_bytes: -1 });
  });

  test.each(['', 'max_file: 64MiB, max_bytes_required: true'])(
    'the documented permissions are enough for blobs in an account with the limits "%s"',
    async (limits) => {
      const log = await fixtures.log((await restrictedServer(limits)).url, { maxBytesPerShard: 8 * MIB });
      await writeBlob(log, PACK, BYTES);
      expect((await readBlob(log, PACK, 0, MIB)).equals(BYTES)).toBe(true);
      await deleteBlob(log, PACK);
      expect(await listBlobs(log, 0)).toEqual([]);
    },
  );

  test.each([
    ['publish to $JS.API.STREAM.INFO.t-blobs, $JS.API.STREAM.CREATE.t-blobs', '', /t-blobs/],
    ['publish to $JS.API.STREAM.MSG.GET.t-blobs, and', '', /GET.t-blobs/],
    ['publish to t.b.blobs.>', '', /^t\.b\./],
    ['one more stream', 'max_streams: 2', undefined],
    [`another stream of ${24 * MIB} bytes`, 'max_file: 32MiB, max_bytes_required: true', undefined],
  ])('a log works without blobs, and warns "%s"', async (remedy, limits, missing) => {
    const { logger, lines } = recordingLogger();
    const { url } = await restrictedServer(limits, missing);
    const log = await fixtures.log(url, { logger, maxBytesPerShard: 8 * MIB });
    expect(log.blobs).toBeUndefined();
    expect(lines).toEqual([expect.stringContaining(remedy)]);
    expect(await append(log, 0, tasks('a'))).toBe(1);
  });
});

test('a log warns if other streams have taken the storage that its blobs must reserve', async () => {
  const { logger, lines } = recordingLogger();
  const { url } = await fixtures.server({
    more: 'no_auth_user: u, accounts { A { users: [{ user: u, password: p }], jetstream { max_file: 64MiB, max_bytes_required: true } } }',
  });
  const log = await fixtures.log(url, { logger, maxBytesPerShard: 8 * MIB });
  await (
    await (await fixtures.client(url)).jetstreamManager()
  ).streams.add({ name: 't-records', max_bytes: 32 * MIB });
  await log.reserveBlobs();
  expect(lines).toEqual([expect.stringContaining(`stream of ${24 * MIB} bytes, or lower history.maxBytes`)]);
});

describe('limits', () => {
  test('packs count for their shard on each broker that has listed them, until any broker deletes them', async () => {
    const { url } = await fixtures.server();
    const former = await fixtures.log(url, { maxBytesPerShard: 8 * MIB });
    const next = await fixtures.log(url, { maxBytesPerShard: 8 * MIB });
    await writeBlob(former, PACK, BYTES);
    await listBlobs(next, 0);
    expect([former.usage(0).taken, next.usage(0).taken, next.usage(1).taken]).toEqual([MIB, MIB, 0]);
    await deleteBlob(next, PACK);
    expect(next.usage(0).taken).toBe(0);
    await eventually(() => Promise.resolve(expect(former.usage(0).taken).toBe(0)));
  });

  test('the uploads of all brokers share the limit of one shard', async () => {
    const { url } = await fixtures.server();
    const open = () => fixtures.log(url, { maxBytesPerShard: 1.5 * MIB });
    await writeBlob(await open(), UPLOAD, BYTES);
    const log = await open();
    const writer = log.blobs!.create({ ...UPLOAD, name: 'b' });
    await expect(succeeded((done) => writer.write([BYTES], done))).rejects.toMatchObject(FULL);
    await expect(succeeded((done) => writer.commit(done))).rejects.toMatchObject(FULL);
    await deleteBlob(log, UPLOAD);
    await writeBlob(log, { ...UPLOAD, name: 'c' }, BYTES);
  });

  test('concurrent uploads leave room in the account for settlements', async () => {
    const log = await fixtures.log((await restrictedServer('max_file: 10MiB')).url);
    const outcomes = await Promise.allSettled(
      Array.from({ length: 12 }, (_, at) => writeBlob(log, { ...UPLOAD, name: `u${at}` }, BYTES)),
    );
    expect(outcomes.slice(7, 9)).toMatchObject([
      { status: 'fulfilled' },
      { reason: { ...FULL, limit: 'natsStorage' } },
    ]);
    expect(await append(log, 0, { ...tasks('result'), bytes: BYTES, settles: true })).toBe(1);
  });

  test('sixteen large reads at once stay below what a server buffers for a connection', async () => {
    const server = await fixtures.server({ more: 'max_pending: 8MiB' });
    const log = await fixtures.log(server.url);
    const bytes = randomBytes(4 * MIB);
    await writeBlob(log, PACK, bytes);
    const reads = await Promise.all(Array.from({ length: 16 }, () => readBlob(log, PACK, 0, bytes.length)));
    expect(reads.every((read) => read.equals(bytes))).toBe(true);
    expect(server.log).not.toContain('Slow Consumer');
  });
});

test('small reads of the same chunk fetch it once', async () => {
  const connections = new Map<string, NatsConnection>();
  const { url } = await fixtures.server();
  const log = await fixtures.log(url, { metrics: { add: (role, nats) => void connections.set(role, nats) } });
  await writeBlob(log, PACK, BYTES);
  const parts = await Promise.all(
    Array.from({ length: 50 }, (_, at) => readBlob(log, PACK, at * 2000, 2000)),
  );
  expect(Buffer.concat(parts).equals(BYTES.subarray(0, 100_000))).toBe(true);
  expect(connections.get('replaying')!.stats().inBytes).toBeLessThan(MIB / 2);
});

describe('direct reads', () => {
  /** Opens a log, and returns a function that reads the pack and tells how many bytes arrived for each of its bytes. */
  async function reader(url: string, logger = recordingLogger().logger) {
    const connections = new Map<string, NatsConnection>();
    const log = await fixtures.log(url, {
      logger,
      metrics: { add: (role, nats) => void connections.set(role, nats) },
    });
    const received = () => connections.get('replaying')!.stats().inBytes;
    const read = async () => {
      const before = received();
      expect((await readBlob(log, PACK, 0, MIB)).equals(BYTES)).toBe(true);
      return ((received() - before) / MIB).toFixed(1);
    };
    return { log, read };
  }

  test('the leader serves a stream without direct reads, and a starting broker turns them on', async () => {
    const { url } = await fixtures.server();
    const first = await reader(url);
    await writeBlob(first.log, PACK, BYTES);
    expect(await first.read()).toBe('1.0');
    const { streams } = await (await fixtures.client(url)).jetstreamManager();
    await streams.update('t-blobs', { allow_direct: false });
    expect(await first.read()).toBe('1.3');
    expect(await (await reader(url)).read()).toBe('1.0');
  });

  test.each([
    ['1.0', /^$/, []],
    ['1.3', /DIRECT/, [expect.stringContaining('publish to $JS.API.DIRECT.GET.t-blobs')]],
  ])(
    'a read takes %s times its size if the user lacks the permissions %p',
    async (size, missing, warnings) => {
      const { logger, lines } = recordingLogger();
      const { log, read } = await reader((await restrictedServer('', missing)).url, logger);
      await writeBlob(log, PACK, BYTES);
      expect([await read(), await read(), lines]).toEqual([size, size, warnings]);
    },
  );
});

describe('failures', () => {
  test('a lost chunk makes only its own range corrupt', async () => {
    const { url } = await fixtures.server();
    const log = await fixtures.log(url);
    await writeBlob(log, PACK, BYTES);
    await (await (await fixtures.client(url)).jetstreamManager()).streams.deleteMessage('t-blobs', 4);
    await expect(readBlob(log, PACK, 0, MIB)).rejects.toMatchObject({
      code: 'corrupt',
      message: 'the blob 0/a has a missing or unreadable chunk',
    });
    expect(await readBlob(log, PACK, 0, 100)).toEqual(BYTES.subarray(0, 100));
  });

  test('a blob that another broker has deleted in mid-write is not committed', async () => {
    const { url } = await fixtures.server();
    const log = await fixtures.log(url);
    const writer = log.blobs!.create(UPLOAD);
    await succeeded((done) => writer.write([BYTES], done));
    await deleteBlob(await fixtures.log(url), UPLOAD);
    await succeeded((done) => writer.write([BYTES], done));
    await expect(succeeded((done) => writer.commit(done))).rejects.toMatchObject({ code: 'unavailable' });
    expect(await listBlobs(log, 'uploads')).toEqual([]);
  });
});

describe('erasure', () => {
  const SECRET = Buffer.alloc(300_000, 'secret');

  test('an overwritten upload is in no file of NATS, and no broker reads its end from a cache', async () => {
    const server = await fixtures.server();
    const [log, other] = [await fixtures.log(server.url), await fixtures.log(server.url)];
    await writeBlob(log, UPLOAD, SECRET);
    await writeBlob(log, PACK, BYTES);
    const readEnd = () => readBlob(other, UPLOAD, SECRET.length - 6, 6);
    expect((await readEnd()).toString()).toBe('secret');
    expect(server.filesWith('secret')).toHaveLength(1);
    await overwriteBlob(log, UPLOAD);
    await overwriteBlob(log, UPLOAD);
    expect(server.filesWith('secret')).toEqual([]);
    await expect(readEnd()).rejects.toMatchObject({ code: 'corrupt' });
    expect((await readBlob(other, PACK, 0, MIB)).equals(BYTES)).toBe(true);
  });

  test('without the permission, uploads are only purged, with one warning', async () => {
    const { logger, lines } = recordingLogger();
    const log = await fixtures.log((await restrictedServer('', /MSG.DELETE/)).url, { logger });
    for (const name of ['a', 'b']) {
      await writeBlob(log, { ...UPLOAD, name }, SECRET);
      await overwriteBlob(log, { ...UPLOAD, name });
    }
    expect(await listBlobs(log, 'uploads')).toEqual([]);
    expect(lines).toEqual([expect.stringContaining('publish to $JS.API.STREAM.MSG.DELETE.t-blobs')]);
  });

  test('only the chunks within 8 MiB of another message are overwritten', () => {
    const chunks = (sequenceOf) =>
      Array.from({ length: 200 }, (_, at) => [sequenceOf(at), (at + 1) * CHUNK_BYTES]);
    expect(inSharedBlocks(chunks((at) => at))).toEqual(
      [...Array(200).keys()].filter((at) => at < 32 || at >= 168),
    );
    expect(inSharedBlocks(chunks((at) => (at < 100 ? at : at + 1)))).toHaveLength(128);
    expect(inSharedBlocks(chunks((at) => 2 * at))).toHaveLength(200);
  });
});

describe('a pool with a residency', () => {
  const BEFORE = plainLayout(2);
  const AFTER = { ...BEFORE, pools: withPool(BEFORE.pools, 'default', 2, { tags: [], isConfined: true }) };
  const OTHER: BlobId = { group: 'uploads', name: 'other' };

  /** A log that knows the residency, and one that does not. The latter has written a pack and two uploads. */
  async function logs() {
    const { url } = await fixtures.server();
    const open = (layout) => fixtures.log(url, { pools: new PoolLocator(() => layout), sync: 'always' });
    const [stale, log] = [await open(BEFORE), await open(AFTER)];
    for (const blob of [PACK, UPLOAD, OTHER]) await writeBlob(stale, blob, BYTES);
    const jsm = await (await fixtures.client(url)).jetstreamManager();
    const blobsIn = async (stream) => {
      const { subjects = {} } = (await jsm.streams.info(stream, { subjects_filter: '>' })).state;
      return [
        ...new Set(Object.keys(subjects).map((subject) => subject.split('.').slice(3, 5).join('/'))),
      ].sort();
    };
    const relocate = (by = log) =>
      by.relocate(AFTER.pools[0]!, ({ name }) => Promise.resolve(name !== OTHER.name));
    return { stale, log, open, jsm, blobsIn, relocate };
  }

  test('gets its new and its earlier blobs into its own stream, where every broker finds them, even with two movers', async () => {
    const { stale, log, open, blobsIn, relocate } = await logs();
    const added = { group: 'uploads', name: 'new', mailbox: 'ocr' } as const;
    await writeBlob(log, added, BYTES);
    const readAll = async () => {
      for (const reader of [stale, log])
        for (const blob of [PACK, UPLOAD, OTHER, added])
          expect((await readBlob(reader, blob, 0, MIB)).equals(BYTES)).toBe(true);
    };
    await readAll();
    await Promise.all([relocate(), relocate(await open(AFTER)), readAll()]);
    expect(await relocate()).toBe(true);
    expect([await blobsIn('t-blobs'), await blobsIn('t-blobs-default')]).toEqual([
      ['uploads/other'],
      ['0/a', 'uploads/a', 'uploads/new'],
    ]);
    await readAll();
    expect((await listBlobs(log, 'uploads')).map(({ name }) => name)).toEqual(['a', 'new', 'other']);
    await deleteBlob(log, UPLOAD);
    await expect(readBlob(log, UPLOAD, 0, MIB)).rejects.toMatchObject({ code: 'corrupt' });
  });

  test('keeps no copy of a blob that is deleted after the mover has read it', async () => {
    const { log, blobsIn, relocate } = await logs();
    const { publish } = BlobStream.prototype;
    const spy = jest.spyOn(BlobStream.prototype, 'publish');
    fixtures.defer(() => spy.mockRestore());
    let deletion: Promise<undefined> | undefined;
    spy.mockImplementation(async function (...args) {
      await (deletion ??= deleteBlob(log, PACK));
      return publish.apply(this, args);
    });
    await relocate();
    expect(await blobsIn('t-blobs-default')).toEqual(['uploads/a']);
  });

  test('keeps the original of a blob whose copy NATS loses before it has flushed it', async () => {
    const { log, jsm, blobsIn, relocate } = await logs();
    const { commit } = ChunkWriter.prototype;
    const spy = jest.spyOn(ChunkWriter.prototype, 'commit');
    fixtures.defer(() => spy.mockRestore());
    spy.mockImplementationOnce(async function () {
      await commit.call(this);
      await jsm.streams.purge('t-blobs-default');
    });
    await relocate();
    expect((await readBlob(log, PACK, 0, MIB)).equals(BYTES)).toBe(true);
    expect(await blobsIn('t-blobs')).toEqual(['0/a', 'uploads/other']);
  });

  test('removes an original that another mover has left half overwritten while this one read it', async () => {
    const { log, jsm, blobsIn, relocate } = await logs();
    const { read } = RangeReader.prototype;
    const spy = jest.spyOn(RangeReader.prototype, 'read');
    fixtures.defer(() => spy.mockRestore());
    spy.mockImplementationOnce(async function (...args) {
      await writeBlob(log, PACK, BYTES);
      await jsm.streams.deleteMessage('t-blobs', 4);
      return read.apply(this, args);
    });
    await relocate();
    expect(await blobsIn('t-blobs')).toEqual(['uploads/other']);
    expect((await readBlob(log, PACK, 0, MIB)).equals(BYTES)).toBe(true);
  });
});
