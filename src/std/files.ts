import { readFileSync, renameSync } from 'node:fs';
import { open, rename } from 'node:fs/promises';
// A default import: on an old Node, a missing named import would fail before the CLI can report the Node version.
import module from 'node:module';
import type { Clock } from './clock.ts';
import { sleep } from './clock.ts';
import { systemClock } from './system.ts';

/** What Windows reports for a rename while another program has the file open. */
const IN_USE = new Set(['EPERM', 'EACCES', 'EBUSY']);
const RENAME_ATTEMPTS = 40;
const RENAME_PAUSE_MS = 50;

/** What {@link renameFile} needs from the system. */
interface RenameSystem {
  readonly platform: NodeJS.Platform;
  readonly clock: Clock;
  readonly rename: (from: string, to: string) => Promise<void>;
}

/** Renames a file. On Windows it retries for two seconds, because virus scanners open each new file for a moment. */
export async function renameFile(
  from: string,
  to: string,
  system: RenameSystem = { platform: process.platform, clock: systemClock, rename },
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await system.rename(from, to);
    } catch (error) {
      if (!mayRetry(error, system.platform, attempt)) throw error;
    }
    await sleep(system.clock, RENAME_PAUSE_MS);
  }
}

/** Like {@link renameFile}, but blocks the thread. */
export function renameFileSync(
  from: string,
  to: string,
  system = { platform: process.platform, pause: block, rename: renameSync },
): void {
  for (let attempt = 1; ; attempt++) {
    try {
      return system.rename(from, to);
    } catch (error) {
      if (!mayRetry(error, system.platform, attempt)) throw error;
    }
    system.pause(RENAME_PAUSE_MS);
  }
}

function mayRetry(error: unknown, platform: NodeJS.Platform, attempt: number): boolean {
  const { code = '' } = error as NodeJS.ErrnoException;
  return platform === 'win32' && IN_USE.has(code) && attempt < RENAME_ATTEMPTS;
}

function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

/** Makes the file names in a folder durable. Windows can't sync a folder. */
export async function syncFolder(path: string): Promise<void> {
  if (process.platform === 'win32') return;
  await using folder = await open(path);
  await folder.sync();
}

/** The version of this package. */
export function packageVersion(): string {
  // The depth of this file differs between builds.
  const manifest = readFileSync(module.findPackageJSON(import.meta.url)!, 'utf8');
  return (JSON.parse(manifest) as { version: string }).version;
}
