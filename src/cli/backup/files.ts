import { randomBytes } from 'node:crypto';
import { mkdir, readdir, realpath, rm, stat, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { HubError, messageOf } from '../../std/errors.ts';
import { renameFile, syncFolder } from '../../std/files.ts';

const BACKUP_NAME = /^agenthub-\d{8}T\d{6}\.\d{3}Z\.backup$/;
const PARTIAL_NAME = /^agenthub-.*\.backup\.[0-9a-f]{8}\.partial$/;

/** Writes a file that only its owner can read. It appears under its name only when it is complete and durable. */
export async function writeAtomically(path: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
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
export async function prepareFolder(folder: string, now: number): Promise<string> {
  await mkdir(folder, { recursive: true });
  for (const name of await readdir(folder))
    if (PARTIAL_NAME.test(name)) await rm(join(folder, name), { force: true });
  return join(folder, `agenthub-${new Date(now).toISOString().replaceAll(/[-:]/g, '')}.backup`);
}

/** Keeps `keep` backups in the folder of `written`: that one, even if the clock was set back, and the newest others. */
export async function prune(written: string, keep: number): Promise<void> {
  const others = (await newestFirst(dirname(written))).filter((path) => path !== written);
  for (const path of others.slice(keep - 1)) await rm(path, { force: true });
}

/** The path of the newest backup in a folder. Rejects with `not_found` if there is none. */
export async function newestIn(folder: string): Promise<string> {
  const [newest] = await newestFirst(folder);
  if (newest !== undefined) return newest;
  throw new HubError('not_found', `${folder} has no backup that \`agenthub backup --dir\` has written`);
}

/** Turns an error of the file system into one for the user. Other errors are unchanged. */
export function fileError(cause: unknown, action: 'read' | 'written'): unknown {
  const { code, syscall } = cause as NodeJS.ErrnoException;
  if (syscall === undefined) return cause;
  const kind = code === 'ENOENT' ? 'not_found' : code === 'ENOSPC' ? 'exhausted' : 'invalid';
  return new HubError(kind, `the backup can't be ${action}: ${messageOf(cause)}`, { cause });
}

async function newestFirst(folder: string): Promise<string[]> {
  const names = (await readdir(folder)).filter((name) => BACKUP_NAME.test(name));
  return names
    .sort()
    .reverse()
    .map((name) => join(folder, name));
}
