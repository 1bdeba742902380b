import { randomBytes } from 'node:crypto';
import { statSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { FILE_MODE } from './files.ts';

/** The name of the file that holds the reserve. */
export const RESERVE_FILE = 'reserve';
/** The size of the reserve. */
export const RESERVE_BYTES = 4 * 1024 * 1024;
/** The reserve is released below this much free space, and taken above that much. */
const FULL_BYTES = 256 * 1024;
const AMPLE_BYTES = 8 * RESERVE_BYTES;

/**
 * Disk space that is set aside for when something else fills the disk. A broker must write before it can start, cancel,
 * purge or pause, and without a start there is no backup.
 */
export class DiskReserve {
  readonly #path: string;
  #exists: boolean;
  #isClosed = false;
  #adjusting: Promise<unknown> = Promise.resolve();

  /** Opens the reserve in `folder`. Deletes one that a crash has left incomplete. */
  static async open(folder: string): Promise<DiskReserve> {
    const path = join(folder, RESERVE_FILE);
    const isComplete = statSync(path, { throwIfNoEntry: false })?.size === RESERVE_BYTES;
    if (!isComplete) await rm(path, { force: true }).catch(() => {});
    return new DiskReserve(path, isComplete);
  }

  private constructor(path: string, exists: boolean) {
    this.#path = path;
    this.#exists = exists;
  }

  /** Takes or releases the reserve, given the free space of the disk in bytes. */
  adjust(freeBytes: number): void {
    const shouldExist = freeBytes >= (this.#exists ? FULL_BYTES : AMPLE_BYTES);
    if (shouldExist === this.#exists || this.#isClosed) return;
    this.#exists = shouldExist;
    // A file system would compress zeros. After an error, the log works as it would without a reserve.
    this.#adjusting = this.#adjusting
      .then(() =>
        shouldExist
          ? writeFile(this.#path, randomBytes(RESERVE_BYTES), { mode: FILE_MODE })
          : rm(this.#path, { force: true }),
      )
      .catch(() => {});
  }

  /** Waits for the pending change, and makes no more. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#adjusting;
  }
}
