import { open, rename } from 'node:fs/promises';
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

/** Renames a closed file. On Windows it retries for two seconds, because virus scanners open each new file for a moment. */
export async function renameFile(
  from: string,
  to: string,
  system: RenameSystem = { platform: process.platform, clock: systemClock, rename },
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await system.rename(from, to);
    } catch (error) {
      const { code = '' } = error as NodeJS.ErrnoException;
      if (system.platform !== 'win32' || !IN_USE.has(code) || attempt === RENAME_ATTEMPTS) throw error;
    }
    await sleep(system.clock, RENAME_PAUSE_MS);
  }
}

/** Makes the file names in a folder durable. Windows can't sync a folder. */
export async function syncFolder(path: string): Promise<void> {
  if (process.platform === 'win32') return;
  await using folder = await open(path);
  await folder.sync();
}
