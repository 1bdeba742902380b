import { randomBytes } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { type FileHandle, open as openFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { DiskStorage } from '../../../../src/log/file/disk.ts';
import { FileLog } from '../../../../src/log/file/file-log.ts';
import { repair } from '../../../../src/log/file/repair.ts';
import { succeeded } from '../../../../src/std/done.ts';
import { silent } from '../../../../src/std/logger.ts';
import { systemClock as clock } from '../../../../src/std/system.ts';
import { deleteBlob, listBlobs, readBlob, writeBlob } from '../../../support/clients/blob-calls.ts';
import { append, tasks } from '../../../support/fixtures/log-reader.ts';

const A = { group: 0, name: 'a' };
const B = { group: 'uploads', name: 'b' } as const;
const BYTES = randomBytes(60_000);
const logs: FileLog[] = [];
let folder: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'agenthub-blobs-'));
});

afterEach(async () => {
  jest.restoreAllMocks();
  for (const log of logs.splice(0)) await log.close();
  rmSync(folder, { recursive: true });
});

async function open(maxBytes = Infinity, path = folder): Promise<FileLog> {
  const storage = await DiskStorage.open(path);
  const log = await FileLog.open({
    storage,
    clock,
    logger: silent,
    shards: 1,
    generation: 'any',
    sync: 'none',
    maxBytes,
  });
  logs.push(log);
  return log;
}

/** Makes the next call of this method fail on any file. */
async function failNext(method: 'writev' | 'datasync', code: string): Promise<void> {
  await using handle = await openFile(folder);
  jest
    .spyOn(Object.getPrototypeOf(handle) as FileHandle, method)
    .mockRejectedValueOnce(Object.assign(new Error(code), { code }));
}

test('the blobs folder is created on demand, is private, and is covered by the lock', async () => {
  const log = await open();
  expect(existsSync(join(folder, 'blobs'))).toBe(false);
  await writeBlob(log, A, BYTES);
  expect(statSync(join(folder, 'blobs')).mode & 0o777).toBe(0o700);
  await expect(open()).rejects.toMatchObject({ code: 'conflict' });
  await log.close();
  await expect(deleteBlob(log, A)).rejects.toMatchObject({ code: 'unavailable' });
  expect(readdirSync(join(folder, 'blobs/0'))).toEqual(['a']);
});

test('blobs count against data.maxBytes until they are deleted, also after a restart', async () => {
  const first = await open(100_000);
  await writeBlob(first, A, BYTES);
  await first.close();
  writeFileSync(join(folder, 'blobs/.DS_Store'), '');
  const log = await open(100_000);
  const { taken } = log.usage();
  expect(log.freeBytes()).toBe(100_000 - taken);
  await expect(writeBlob(log, B, BYTES)).rejects.toMatchObject({ code: 'exhausted', limit: 'data.maxBytes' });
  expect(await append(log, 0, tasks('x'.repeat(60_000)))).toBe('exhausted');
  await Promise.all([A, A, B].map((blob) => deleteBlob(log, blob)));
  expect(log.usage().taken).toBe(taken - BYTES.length);
  expect(await append(log, 0, tasks('x'.repeat(60_000)))).toBe(1);
});

test('concurrent blobs leave a third of the disk for records', async () => {
  jest.spyOn(DiskStorage.prototype, 'free').mockImplementation(function (this: DiskStorage, done) {
    done(150_000 - this.blobs.bytes);
  });
  const log = await open();
  const outcomes = await Promise.allSettled([A, B].map((blob) => writeBlob(log, blob, BYTES)));
  expect(outcomes.filter(({ status }) => status === 'rejected')).toMatchObject([
    { reason: { code: 'exhausted', limit: 'disk' } },
  ]);
  expect(await append(log, 0, { ...tasks('x'.repeat(60_000)), settles: true })).toBe(1);
});

test('a blob whose write found the disk full cannot be committed', async () => {
  const log = await open();
  await failNext('writev', 'ENOSPC');
  const writer = log.blobs!.create(A);
  await expect(succeeded((done) => writer.write([BYTES], done))).rejects.toMatchObject({ code: 'exhausted' });
  await expect(succeeded((done) => writer.commit(done))).rejects.toMatchObject({ code: 'exhausted' });
});

test('a commit fails if its flush fails, even without data.sync', async () => {
  const log = await open();
  await failNext('datasync', 'EIO');
  await expect(writeBlob(log, A, BYTES)).rejects.toMatchObject({ code: 'unavailable' });
  expect(await listBlobs(log, 0)).toMatchObject([{ isCommitted: false }]);
});

test('a blob that is deleted during a write leaves nothing', async () => {
  const log = await open();
  const { taken } = log.usage();
  await Promise.all([
    expect(writeBlob(log, A, BYTES)).rejects.toMatchObject({ code: 'unavailable' }),
    deleteBlob(log, A),
  ]);
  expect([readdirSync(join(folder, 'blobs/0')), log.usage().taken]).toEqual([[], taken]);
});

test('a failed read can be retried, and a truncated file is corrupt only beyond its end', async () => {
  const log = await open();
  await writeBlob(log, A, BYTES);
  const path = join(folder, 'blobs/0/a');
  renameSync(path, `${path}.away`);
  mkdirSync(path);
  await expect(readBlob(log, A, 0, 10)).rejects.toMatchObject({ code: 'unavailable' });
  rmSync(path, { recursive: true });
  renameSync(`${path}.away`, path);
  truncateSync(path, 10);
  expect(await readBlob(log, A, 0, 10)).toEqual(BYTES.subarray(0, 10));
  await expect(readBlob(log, A, 0, 11)).rejects.toMatchObject({ code: 'corrupt' });
});

test('repair copies the committed blobs', async () => {
  const log = await open();
  const bytes = randomBytes(5_000_000);
  await writeBlob(log, B, bytes);
  await succeeded((done) => log.blobs!.create(A).write([BYTES], done));
  await log.close();
  await repair(folder, join(folder, 'repaired'));
  const repaired = await open(Infinity, join(folder, 'repaired'));
  expect((await readBlob(repaired, B, 0, bytes.length)).equals(bytes)).toBe(true);
  expect(await listBlobs(repaired, 0)).toEqual([]);
});
