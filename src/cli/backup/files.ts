import { randomBytes } from 'node:crypto';
import type { FileHandle } from 'node:fs/promises';
import { mkdir, open, readdir, realpath, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { HubError, messageOf } from '../../std/errors.ts';
import { renameFile, syncFolder } from '../../std/files.ts';
import type { Screen } from '../../std/terminal.ts';
import { originsOf } from './origin.ts';
import type { Retention } from './retention.ts';
import { warnOfForeignBackups } from './retention.ts';
import type { BackupReader, BackupStorage } from './storage.ts';
import { backupName, clusterIdIn, newestFirst } from './storage.ts';

const READ_BYTES = 1024 * 1024;
const PARTIAL_NAME = /^agenthub-.*\.backup\.[0-9a-f]{8}\.partial$/;

/** Backups in the file system. */
export function fileStorage(screen: Screen): BackupStorage {
  return {
    prepare: prepareFolder,
    write: writeAtomically,
    prune: (written, retention) => prune(written, retention, screen),
    list,
    open: openFile,
    [Symbol.dispose]() {},
  };
}

/** Writes a file that only its owner can read. It appears under its name only when it is complete and durable. */
async function writeAtomically(path: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
  const existing = await stat(path).catch(() => undefined);
  if (existing?.isDirectory()) throw new HubError('invalid', `${path} is a folder; use --dir`);
  // A named pipe or a device must not be replaced.
  if (existing && !existing.isFile()) return writeFile(path, chunks);
  const target = existing ? await realpath(path) : path;
  const partial = `${target}.${randomBytes(4).toString('hex')}.partial`;
  try {
    await writeFile(partial, chunks, { flag: 'wx', mode: 0o600, flush: true });
    await renameFile(partial, target);
  } finally {
    await rm(partial, { force: true });
  }
  await syncFolder(dirname(target));
}

/** Creates the folder, deletes what killed backups have left in it, and returns the path for a new backup. */
async function prepareFolder(folder: string, now: number): Promise<string> {
  await mkdir(folder, { recursive: true });
  for (const name of await readdir(folder))
    if (PARTIAL_NAME.test(name)) await rm(join(folder, name), { force: true });
  return join(folder, backupName(now));
}

/** Keeps `keep` backups of the store of `written`: `written`, even if the clock was set back, and the newest others. */
async function prune(written: string, retention: Retention, screen: Screen): Promise<void> {
  const { keep, prunePredecessors } = retention;
  if (keep === undefined) return;
  // A name with a cluster id is a copy from a bucket.
  const others = (await list(dirname(written))).filter(
    (path) => path !== written && clusterIdIn(path) === '',
  );
  const lineage = await originsOf({ open: openFile }, written);
  const stores = prunePredecessors ? lineage : lineage.slice(0, 1);
  const own: string[] = [];
  const foreign: string[] = [];
  for (const path of others) {
    const [store] = await originsOf({ open: openFile }, path);
    (store !== undefined && stores.includes(store) ? own : foreign).push(path);
  }
  for (const path of own.slice(keep - 1)) await rm(path, { force: true });
  warnOfForeignBackups(screen, dirname(written), foreign, retention);
}

/** Turns an error of the file system into one for the user. Other errors are unchanged. */
export function fileError(cause: unknown, action: 'read' | 'written'): unknown {
  const { code, syscall } = cause as NodeJS.ErrnoException;
  if (syscall === undefined) return cause;
  const kind = code === 'ENOENT' ? 'not_found' : code === 'ENOSPC' ? 'exhausted' : 'invalid';
  const remedy =
    kind === 'exhausted' && action === 'written'
      ? '; enlarge the volume, or delete old backups and keep fewer'
      : '';
  return new HubError(kind, `the backup can't be ${action}: ${messageOf(cause)}${remedy}`, { cause });
}

async function list(folder: string): Promise<string[]> {
  return newestFirst(await readdir(folder)).map((name) => join(folder, name));
}

async function openFile(path: string): Promise<BackupReader> {
  if ((await stat(path)).isDirectory()) throw new HubError('invalid', `${path} is a folder; use --dir`);
  const file = await open(path);
  const stats = await file.stat();
  return {
    size: stats.isFile() ? stats.size : undefined,
    chunks: () => chunksOf(file, stats.isFile()),
    read: (position, length) => readAt(file, position, length),
    [Symbol.asyncDispose]: () => file.close(),
  };
}

/** Reads a part of a file. */
export async function readAt(file: FileHandle, position: number, length: number): Promise<Buffer> {
  return (await file.read(Buffer.alloc(length), 0, length, position)).buffer;
}

async function* chunksOf(file: FileHandle, isSeekable: boolean): AsyncGenerator<Buffer> {
  const buffer = Buffer.allocUnsafe(READ_BYTES);
  for (let position = 0; ;) {
    const { bytesRead } = await file.read(buffer, 0, READ_BYTES, isSeekable ? position : null);
    if (bytesRead === 0) return;
    position += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}
