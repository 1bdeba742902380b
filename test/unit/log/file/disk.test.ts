import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { chmod, mkdir, mkdtemp, readdir, readFile, rm, stat, statfs, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DiskStorage, hasLog } from '../../../../src/log/file/disk.ts';
import { DiskSpace } from '../../../../src/log/file/disk-space.ts';
import { END_FILE, segmentName } from '../../../../src/log/file/segment.ts';
import type { StorageError, StoredFile, WritableFile } from '../../../../src/log/file/storage.ts';
import { succeeded } from '../../../../src/std/done.ts';

/** Turns a callback-style operation into a promise. */
function value<T>(begin: (done: (error: StorageError | undefined, value: T) => void) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    begin((error, value) => {
      if (error === undefined) resolve(value);
      else reject(error);
    });
  });
}

const act = (begin: (done: (error: StorageError | undefined) => void) => void): Promise<unknown> =>
  value<unknown>((done) => begin((error) => done(error, undefined)));

describe('DiskStorage', () => {
  let parent = '';
  let disk: DiskStorage;

  beforeEach(async () => {
    parent = await mkdtemp(join(tmpdir(), 'agenthub-disk-'));
    disk = await DiskStorage.open(join(parent, 'made', 'when', 'needed'));
  });

  afterEach(async () => {
    await disk.close();
    await rm(parent, { recursive: true });
  });

  const create = async (start: string, size = 0, durable = true): Promise<WritableFile> => {
    const file = await value<WritableFile | undefined>((done) =>
      disk.create('a', Buffer.from(start), size, durable, done),
    );
    return file as WritableFile;
  };
  const content = (): Promise<string> => readFile(join(disk.folder, 'a'), 'latin1');

  test('a new folder is accessible only to its owner', async () => {
    expect((await stat(disk.folder)).mode & 0o777).toBe(0o700);
  });

  const modeOf = async (name: string): Promise<number> => (await stat(join(disk.folder, name))).mode & 0o777;

  test('nothing that the storage creates is accessible to other users', async () => {
    const file = await create('secret');
    await act((done) => file.close(done));
    const blob = disk.blobs.create({ group: 'uploads', name: 'b' });
    await succeeded((done) => blob.write([Buffer.from('secret')], done));
    await succeeded((done) => blob.commit(done));
    const names = await readdir(disk.folder, { recursive: true });
    expect(names).toEqual(expect.arrayContaining(['a', 'blobs/uploads/b']));
    for (const name of names) expect([name, (await modeOf(name)) & 0o007]).toEqual([name, 0]);
  });

  test.each([
    ['a segment becomes private', segmentName(1), 0o644, 0o600],
    ['the end file becomes private', END_FILE, 0o644, 0o600],
    ['the folder of blobs becomes private', 'blobs/', 0o755, 0o700],
    ['a group that may write keeps its access', segmentName(1), 0o664, 0o660],
    ['an unrelated file is left alone', 'notes.txt', 0o644, 0o644],
    ['the folder itself is left alone', './', 0o775, 0o775],
  ])('in an existing folder, %s', async (_, name, before, after) => {
    await disk.close();
    const path = join(disk.folder, name);
    await (name.endsWith('/') ? mkdir(path, { recursive: true }) : writeFile(path, ''));
    await chmod(path, before);
    disk = await DiskStorage.open(disk.folder);
    expect(await modeOf(name)).toBe(after);
  });

  test('a new file has the given start, and zeros up to its size', async () => {
    const file = await create('begin', 8);
    expect(await content()).toBe('begin\0\0\0');
    await act((done) => file.close(done));
  });

  test.each([true, false])('a write puts all chunks at the given position (durable: %s)', async (durable) => {
    const file = await create('0123456789', 12, durable);
    await act((done) => file.write([Buffer.from('ab'), Buffer.alloc(0), Buffer.from('c')], 2, done));
    await act((done) => file.sync(done));
    expect(await content()).toBe('01abc56789\0\0');
    await act((done) => file.close(done));
  });

  test('a write may have more chunks than one system call accepts', async () => {
    const file = await create('');
    const chunks = Array.from({ length: 5000 }, (_, i) => Buffer.from(String(i % 10)));
    await act((done) => file.write(chunks, 0, done));
    expect(await content()).toBe('0123456789'.repeat(500));
    await act((done) => file.close(done));
  });

  test('a write completes asynchronously, even if it fails', async () => {
    const file = await create('');
    const write = (position: number): Promise<unknown> =>
      new Promise((resolve) => {
        let isLater = false;
        file.write([Buffer.from('x')], position, (error) => resolve({ isLater, code: error?.code }));
        isLater = true;
      });
    expect(await write(0)).toEqual({ isLater: true, code: undefined });
    await act((done) => file.close(done));
    expect(await write(1)).toEqual({ isLater: true, code: 'EBADF' });
  });

  test('resize truncates and extends a file', async () => {
    const file = await create('0123456789');
    await act((done) => file.resize(3, done));
    await act((done) => file.resize(5, done));
    expect(await content()).toBe('012\0\0');
    await act((done) => file.close(done));
  });

  test('close waits for operations in progress', async () => {
    const file = await create('');
    const written = act((done) => file.write([Buffer.alloc(1_000_000, 'x')], 0, done));
    const synced = act((done) => file.sync(done));
    await act((done) => file.close(done));
    await Promise.all([written, synced]);
    expect((await stat(join(disk.folder, 'a'))).size).toBe(1_000_000);
  });

  test('a read stops at the end of the file', async () => {
    await writeFile(join(disk.folder, 'b'), '0123456789');
    const read = (position: number, length: number): Promise<Uint8Array> =>
      value<Uint8Array>((done) => disk.read('b', position, length, done));
    expect(Buffer.from(await read(2, 3)).toString()).toBe('234');
    expect(Buffer.from(await read(8, 100)).toString()).toBe('89');
    expect(Buffer.from(await read(50, 100)).toString()).toBe('');
    await expect(value<Uint8Array>((done) => disk.read('none', 0, 1, done))).rejects.toMatchObject({
      code: 'ENOENT',
    });
  });

  test('reopening a file does not change it', async () => {
    await writeFile(join(disk.folder, 'a'), '0123456789');
    const file = (await value<WritableFile | undefined>((done) =>
      disk.open('a', true, done),
    )) as WritableFile;
    await act((done) => file.write([Buffer.from('x')], 9, done));
    expect(await content()).toBe('012345678x');
    await act((done) => file.close(done));
  });

  test('files are listed and removed, and removing a missing one is not an error', async () => {
    await writeFile(join(disk.folder, 'b'), '12345');
    const list = (): Promise<readonly StoredFile[]> =>
      value<readonly StoredFile[]>((done) => disk.list(done));
    expect(await list()).toContainEqual({ name: 'b', size: 5 });
    await act((done) => disk.remove(['gone', 'b'], true, done));
    expect((await list()).map(({ name }) => name)).not.toContain('b');
  });

  test('removed files are reused', async () => {
    await act((done) => void create('0123456789').then((file) => file.close(done)));
    await act((done) => disk.remove(['a'], true, done));
    const file = await create('abc', 8);
    expect(await content()).toBe('abc34567');
    await act((done) => file.close(done));
    expect(await readdir(disk.folder)).not.toContainEqual(expect.stringContaining('spare'));
  });

  const reopenWith = async (...leftovers: string[]): Promise<void> => {
    await disk.close();
    for (const name of leftovers) await writeFile(join(disk.folder, name), 'left over');
    disk = await DiskStorage.open(disk.folder);
  };

  test('opening deletes the spare files of an earlier process, and no other file', async () => {
    await reopenWith(`${END_FILE}.spare`, `${segmentName(2)}.spare`, 'blobs.spare');
    expect((await readdir(disk.folder)).filter((name) => name.endsWith('.spare'))).toEqual(['blobs.spare']);
  });

  test('after a crash during a write of the end file, a new segment does not share its file', async () => {
    await reopenWith(`${END_FILE}.spare`);
    const files = { [segmentName(2)]: 'segment\0', [END_FILE]: 'end' };
    await Promise.all(
      Object.entries(files).map(async ([name, text]) => {
        const start = Buffer.from(text.replace('\0', ''));
        const file = await value<WritableFile | undefined>((done) =>
          disk.create(name, start, text.length, false, done),
        );
        await act((done) => file!.close(done));
      }),
    );
    for (const [name, text] of Object.entries(files))
      expect(await readFile(join(disk.folder, name), 'latin1')).toBe(text);
  });

  test('the free space of the device is reported', async () => {
    expect(await new Promise<number>((resolve) => disk.free(resolve))).toBeGreaterThan(0);
  });

  test('a folder can be open in only one process at a time', async () => {
    await expect(DiskStorage.open(disk.folder)).rejects.toMatchObject({ code: 'conflict' });
  });

  test('the error for an unusable folder names it', async () => {
    const file = join(parent, 'file');
    await writeFile(file, '');
    await expect(DiskStorage.open(file)).rejects.toMatchObject({ code: 'invalid', field: 'data.dir' });
    await expect(DiskStorage.open(join(file, 'below'))).rejects.toThrow(file);
    expect(() => hasLog(file)).toThrow(expect.objectContaining({ code: 'invalid', field: 'data.dir' }));
    // No folder can be created here, neither on Linux nor on the read-only root of macOS.
    await expect(DiskStorage.open('/proc/agenthub/log')).rejects.toMatchObject({ code: 'invalid' });
    await mkdir(join(parent, 'fine'));
  });
});

describe('DiskSpace', () => {
  const counts = { bsize: 2 ** 20, blocks: 1000, bavail: 10 };
  const measure = (reported: typeof counts & { frsize?: number }) =>
    new DiskSpace(tmpdir(), () => Promise.resolve(reported)).measure();

  test('blocks are counted in their own size, not in the transfer size', async () => {
    expect(await measure({ ...counts, frsize: 512 })).toEqual({ total: 512_000, free: 5120 });
  });

  test('the block size is found on a Node.js that does not report it', async () => {
    const { frsize } = await statfs(tmpdir());
    const blockBytes = process.platform === 'linux' ? frsize : counts.bsize;
    expect(await measure(counts)).toEqual({ total: 1000 * blockBytes, free: 10 * blockBytes });
  });

  test('a file system without a size, or a missing folder, sets no limit', async () => {
    const unlimited = { total: Infinity, free: Infinity };
    expect(await measure({ ...counts, blocks: 0, bavail: 0 })).toEqual(unlimited);
    expect(await new DiskSpace(join(tmpdir(), 'agenthub-missing', 'folder')).measure()).toEqual(unlimited);
  });
});
