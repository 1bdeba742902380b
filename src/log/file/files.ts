import { chmodSync, existsSync, lstatSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { dirname } from 'node:path';

/** The mode of new files: owner-only, because the log contains payloads. */
export const FILE_MODE = 0o600;

const GROUP_WRITE = 0o020;

/**
 * Closes an existing file or folder to other users. A group that may write keeps its access: that is how Kubernetes
 * (`fsGroup`) and OpenShift share a volume with a broker whose user id may change.
 */
export function makePrivate(path: string): void {
  try {
    const stats = lstatSync(path);
    const excess = stats.mode & (stats.mode & GROUP_WRITE ? 0o007 : 0o077);
    if (excess !== 0 && !stats.isSymbolicLink()) chmodSync(path, stats.mode & 0o7777 & ~excess);
  } catch {
    // Only the owner can change a mode, and some file systems have none. The file stays usable.
  }
}

/**
 * Creates a folder and its parents. With `recursive`, Node.js would loop forever where no folder can be created, as in
 * /proc.
 */
export async function makeFolder(path: string): Promise<void> {
  const missing = await makeOne(path);
  if (missing === undefined) return;
  if (dirname(path) === path) throw missing;
  await makeFolder(dirname(path));
  const refused = await makeOne(path);
  if (refused !== undefined) throw refused;
}

/** Creates a folder unless it exists. Returns the error if its parent is missing. */
async function makeOne(path: string): Promise<Error | undefined> {
  try {
    // Owner-only, because the log contains payloads.
    await mkdir(path, 0o700);
    return undefined;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    // Windows reports EPERM for the root of a drive.
    if (code === 'EEXIST' || (code === 'EPERM' && existsSync(path))) return undefined;
    if (code === 'ENOENT') return error as Error;
    throw error;
  }
}

/** What remains of `chunks` after `written` bytes. */
export function skipBytes(chunks: readonly Uint8Array[], written: number): readonly Uint8Array[] {
  let skip = written;
  for (const [index, chunk] of chunks.entries()) {
    if (skip < chunk.length) return [chunk.subarray(skip), ...chunks.slice(index + 1)];
    skip -= chunk.length;
  }
  return [];
}
