import { randomBytes } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import type { BlobId } from '../../src/log/blob-store.ts';
import type { Log } from '../../src/log/log.ts';
import { succeeded } from '../../src/std/done.ts';
import { deleteBlob, listBlobs, readBlob, writeBlob } from '../support/clients/blob-calls.ts';
import { append, tasks } from '../support/fixtures/log-reader.ts';

/** An empty log for one test. */
interface BlobFixture {
  readonly log: Log;
  /** Closes a durable log and opens it again. Returns any other log as it is. */
  readonly restart: () => Promise<Log>;
}

const MIB = 1024 * 1024;
const A: BlobId = { group: 1, name: 'pack-a' };
const B: BlobId = { group: 1, name: 'pack-b' };
const TEXT = Buffer.from('0123456789');
const CORRUPT = { code: 'corrupt', message: expect.stringContaining('1/pack-a') };

/** Tests the contract of `src/log/blob-store.ts`. It is a part of `describeLog`. */
export function describeBlobStore(make: () => Promise<BlobFixture>): void {
  describe('blobs', () => {
    test('any range of a blob can be read, however it was written', async () => {
      const { log } = await make();
      const bytes = randomBytes(2 * MIB + 17);
      const writer = log.blobs!.create(A);
      const small = Array.from({ length: 1500 }, (_, at) => bytes.subarray(at, at + 1));
      for (const chunks of [
        small,
        [],
        [Buffer.alloc(0), bytes.subarray(1500, MIB + 3)],
        [bytes.subarray(MIB + 3)],
      ])
        await succeeded((done) => writer.write(chunks, done));
      await succeeded((done) => writer.commit(done));
      const edges = [0, 1, 1500, 128 * 1024, MIB - 1, MIB, bytes.length - 1, bytes.length];
      for (const from of edges) {
        for (const to of edges.filter((edge) => edge > from)) {
          const read = await readBlob(log, A, from, to - from);
          expect([from, to, read.equals(bytes.subarray(from, to))]).toEqual([from, to, true]);
        }
      }
    });

    test('a blob may be empty', async () => {
      const { log } = await make();
      await succeeded((done) => log.blobs!.create(A).commit(done));
      expect(await listBlobs(log, 1)).toEqual([{ name: A.name, size: 0, isCommitted: true }]);
      expect(await readBlob(log, A, 0, 0)).toHaveLength(0);
    });

    test('written and read bytes belong to the caller', async () => {
      const { log } = await make();
      const bytes = Buffer.from(TEXT);
      const writer = log.blobs!.create(A);
      await succeeded((done) => writer.write([bytes], done));
      bytes.fill(0);
      await succeeded((done) => writer.commit(done));
      (await readBlob(log, A, 0, 10)).fill(0);
      expect(await readBlob(log, A, 0, 10)).toEqual(TEXT);
    });

    test('groups have separate names', async () => {
      const { log } = await make();
      const groups = [0, 1, 'uploads'] as const;
      await Promise.all(groups.map((group, at) => writeBlob(log, { ...A, group }, TEXT.subarray(at))));
      await deleteBlob(log, A);
      const sizes = await Promise.all(
        groups.map(async (group) => (await listBlobs(log, group)).map(({ size }) => size)),
      );
      expect(sizes).toEqual([[10], [], [8]]);
    });

    test('a slow read overlaps with short reads and appends, and each gets its own result', async () => {
      const { log } = await make();
      const bytes = randomBytes(8 * MIB);
      await writeBlob(log, A, bytes);
      const offsets = Array.from({ length: 20 }, (_, i) => i * 400_001);
      const [whole, sequence, ...parts] = await Promise.all([
        readBlob(log, A, 0, bytes.length),
        append(log, 1, tasks('a')),
        ...offsets.map((at) => readBlob(log, A, at, 16)),
      ]);
      expect([whole.equals(bytes), sequence]).toEqual([true, 1]);
      expect(parts).toEqual(offsets.map((at) => bytes.subarray(at, at + 16)));
    });

    test('a read that overlaps with a deletion gets all bytes or fails', async () => {
      const { log } = await make();
      const bytes = randomBytes(MIB);
      await writeBlob(log, A, bytes);
      const outcome = readBlob(log, A, 0, MIB).then(
        (read) => read.equals(bytes),
        ({ code }: { code: string }) => code,
      );
      await deleteBlob(log, A);
      expect([true, 'corrupt', 'unavailable']).toContain(await outcome);
    });

    test('a read of bytes that do not exist is corrupt, and does not affect other reads', async () => {
      const { log } = await make();
      await expect(readBlob(log, A, 0, 1)).rejects.toMatchObject(CORRUPT);
      await writeBlob(log, A, TEXT);
      await expect(readBlob(log, A, 5, 6)).rejects.toMatchObject(CORRUPT);
      await expect(readBlob(log, A, 4 * MIB, 1)).rejects.toMatchObject(CORRUPT);
      expect(await readBlob(log, A, 0, 10)).toEqual(TEXT);
      await deleteBlob(log, A);
      await expect(readBlob(log, A, 0, 1)).rejects.toMatchObject(CORRUPT);
    });

    test('committed and abandoned blobs are found after a restart, and can be deleted', async () => {
      const { log, restart } = await make();
      await writeBlob(log, A, TEXT);
      await succeeded((done) => log.blobs!.create(B).write([Buffer.alloc(2 * MIB)], done));
      const again = await restart();
      expect(await listBlobs(again, 1)).toMatchObject([
        { name: A.name, size: 10, isCommitted: true },
        { name: B.name, isCommitted: false },
      ]);
      expect(await readBlob(again, A, 0, 10)).toEqual(TEXT);
      for (const blob of [A, B, B]) await deleteBlob(again, blob);
      expect(await listBlobs(again, 1)).toEqual([]);
    });

    test('operations on a bad name are invalid', async () => {
      const { log } = await make();
      for (const name of ['', '../a', 'a.part', 'A', '*', 'a'.repeat(129)]) {
        const blob = { group: 1, name };
        await expect(writeBlob(log, blob, TEXT)).rejects.toMatchObject({ code: 'invalid' });
        await expect(readBlob(log, blob, 0, 1)).rejects.toMatchObject({ code: 'invalid' });
        await expect(deleteBlob(log, blob)).rejects.toMatchObject({ code: 'invalid' });
      }
      expect(await listBlobs(log, 1)).toEqual([]);
    });

    test('each operation completes exactly once, and asynchronously', async () => {
      const blobs = (await make()).log.blobs!;
      const writer = blobs.create(A);
      const operations: ((done: () => void) => void)[] = [
        (done) => writer.write([TEXT], done),
        (done) => writer.commit(done),
        (done) => blobs.read(A, 0, 1, done),
        (done) => blobs.read({ ...A, name: '' }, 0, 1, done),
        (done) => blobs.delete(A, done),
        (done) => blobs.list(1, done),
      ];
      const events: string[] = [];
      for (const operation of operations) {
        await new Promise((resolve) => {
          operation(() => resolve(events.push('done')));
          events.push('returned');
        });
      }
      expect(events).toEqual(operations.flatMap(() => ['returned', 'done']));
    });
  });
}
