import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** An ext4 file system on a loop device, whose power can fail. Needs root. */
export class LoopDisk {
  readonly #dir = mkdtempSync(join(tmpdir(), 'agenthub-disk-'));
  readonly #image = join(this.#dir, 'image');
  /** Where it is mounted. */
  readonly folder = join(this.#dir, 'mounted');
  #isMounted = false;

  /** Creates and mounts the file system. */
  format(): void {
    mkdirSync(this.folder);
    run('truncate', '--size=512M', this.#image);
    run('mkfs.ext4', '-q', '-E', 'lazy_itable_init=0', this.#image);
    this.#mount();
  }

  /** Writes everything to the device. */
  flush(): void {
    run('sync', '--file-system', this.folder);
  }

  /** Discards what has not reached the device. No process may have a file open. */
  losePower(): void {
    // Unmounting flushes, so the copy comes first.
    const survivor = `${this.#image}.survivor`;
    run('cp', '--sparse=always', this.#image, survivor);
    this.#unmount();
    renameSync(survivor, this.#image);
    this.#mount();
  }

  /** Also releases the loop device. */
  remove(): void {
    if (this.#isMounted) this.#unmount();
    rmSync(this.#dir, { recursive: true, force: true });
  }

  #mount(): void {
    // A periodic commit of the journal would change the image while it is copied.
    run('mount', '-o', 'loop,commit=600', this.#image, this.folder);
    this.#isMounted = true;
  }

  #unmount(): void {
    run('umount', this.folder);
    this.#isMounted = false;
  }
}

function run(program: string, ...args: string[]): void {
  execFileSync(program, args, { stdio: 'pipe' });
}
