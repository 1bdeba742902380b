import {
  close,
  constants,
  existsSync,
  fdatasync,
  fstatSync,
  fsync,
  ftruncate,
  open,
  read,
  readdir,
  readdirSync,
  stat,
  statSync,
  unlink,
  writev,
} from 'node:fs';
import { open as openFile, readdir as listFolder, realpath, rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { callbackify } from 'node:util';
import { HubError } from '../../std/errors.ts';
import { renameFile, syncFolder } from '../../std/files.ts';
import { BLOBS_FOLDER, DiskBlobs } from './disk-blobs.ts';
import { DiskReserve } from './disk-reserve.ts';
import { DiskSpace } from './disk-space.ts';
import { FILE_MODE, makeFolder, makePrivate, skipBytes } from './files.ts';
import { type FolderLock, lockFolder } from './lock.ts';
import { hasCopies } from './log-copies.ts';
import { decodeHeader, END_FILE, HEADER_BYTES, segmentNumber, SPARE_SUFFIX } from './segment.ts';
import type { Done, Storage, StorageError, StoredFile, WritableFile } from './storage.ts';

/** The file that is in the destination folder of a repair until the copy is complete. */
export const REPAIR_MARKER = 'repair-incomplete';

const rename: (from: string, to: string, done: (error: StorageError | null) => void) => void = callbackify(
  (from: string, to: string) => renameFile(from, to),
);

/** The errors of a path that leads to no file. */
const NOT_FOUND: ReadonlySet<string | undefined> = new Set(['ENOENT', 'ENOTDIR', 'ESTALE']);

const EMPTY = new Uint8Array(0);
/** On other platforms, O_DSYNC is missing, or weaker than fdatasync. */
const WRITE_THROUGH = process.platform === 'linux' ? constants.O_DSYNC : 0;

/**
 * How many removed files are kept to be reused for new segments. On file systems that discard blocks at once, deleting
 * a file of 64 MiB stops all writes for 40 ms, several times a minute under load.
 */
const MAX_SPARES = 2;
/** No removed files are kept if the device has fewer free bytes than this. */
const LOW_SPACE_BYTES = 1024 ** 3;

/**
 * Whether the folder contains the log of a broker.
 *
 * @throws HubError `invalid` if it can't be read.
 */
export function hasLog(folder: string): boolean {
  return segmentsIn(folder).length > 0;
}

/**
 * The number of shards of the log in that folder, or undefined if its first header is damaged.
 *
 * @throws HubError `invalid` if the folder can't be read.
 */
export async function shardsOf(folder: string): Promise<number | undefined> {
  const [name = ''] = segmentsIn(folder);
  const path = join(folder, name);
  await using file = await openFile(path).catch((cause: unknown) => Promise.reject(unusable(folder, cause)));
  const { buffer } = await file.read(Buffer.alloc(HEADER_BYTES));
  const identity = decodeHeader(buffer, segmentNumber(name) ?? 0, path);
  return identity instanceof HubError ? undefined : identity?.shards;
}

/**
 * The names of the segments in the folder, oldest first.
 *
 * @throws HubError `invalid` if it can't be read.
 */
export function segmentsIn(folder: string): string[] {
  try {
    return readdirSync(folder)
      .filter((name) => segmentNumber(name) !== undefined)
      .sort();
  } catch (cause) {
    if ((cause as StorageError).code === 'ENOENT') return [];
    throw unusable(folder, cause);
  }
}

/** The error for a folder that this user can't use. */
export function unusable(folder: string, cause: unknown): HubError {
  const problem = Error.isError(cause) ? cause.message : String(cause);
  const message = `${folder} can't hold the log: ${problem}; grant this user write access, or choose another folder`;
  return new HubError('invalid', message, { field: 'data.dir', cause });
}

/**
 * Checks that `folder` is not the destination of an interrupted repair, whose log would open with records missing.
 *
 * @throws HubError `invalid` if it is.
 */
export function refuseIncompleteRepair(folder: string): void {
  if (!existsSync(join(folder, REPAIR_MARKER))) return;
  const message = `${folder} holds an incomplete repair: run agenthub repair on the damaged folder again, with a new destination folder`;
  throw new HubError('invalid', message, { field: 'data.dir' });
}

function isLogFile(name: string): boolean {
  return segmentNumber(name) !== undefined || name === END_FILE;
}

function isSpare(name: string): boolean {
  return name.endsWith(SPARE_SUFFIX) && isLogFile(name.slice(0, -SPARE_SUFFIX.length));
}

/** A folder in the file system that only this process uses. */
export class DiskStorage implements Storage {
  readonly folder: string;
  readonly blobs: DiskBlobs;
  /** The folder with its symbolic links, which is where a restart looks. */
  readonly #configured: string;
  readonly #lock: FolderLock;
  readonly #space: DiskSpace;
  readonly #reserve: DiskReserve;
  /** The files that this process has removed and kept. No file that it creates has one of their names. */
  readonly #spares: string[] = [];
  /** Resolves when the deletions of spare files that have begun are over. */
  #dropping: Promise<void> | undefined;
  #lowSpace = false;

  /**
   * Locks `folder`, and creates it if necessary. Makes the files of an existing log private, but not the folder, which
   * may be the root of a volume or hold other files. Deletes the spare files of an earlier process.
   *
   * @throws HubError `conflict` if another process uses it, `invalid` if it can't be used.
   */
  static async open(folder: string): Promise<DiskStorage> {
    let lock: FolderLock | undefined;
    try {
      await makeFolder(resolve(folder));
      const path = await realpath(folder);
      lock = await lockFolder(path);
      refuseIncompleteRepair(path);
      const names = await listFolder(path);
      for (const name of [...names.filter(isLogFile), BLOBS_FOLDER]) makePrivate(join(path, name));
      // They are not reused, because an incomplete file has the name that the next attempt to create it needs.
      for (const name of names.filter(isSpare)) await rm(join(path, name), { force: true });
      return new DiskStorage(path, resolve(folder), lock, await DiskReserve.open(path));
    } catch (cause) {
      await lock?.release();
      throw cause instanceof HubError ? cause : unusable(folder, cause);
    }
  }

  private constructor(folder: string, configured: string, lock: FolderLock, reserve: DiskReserve) {
    this.#configured = configured;
    this.folder = folder;
    this.blobs = new DiskBlobs(folder);
    this.#lock = lock;
    this.#space = new DiskSpace(folder);
    this.#reserve = reserve;
  }

  list(done: (error: StorageError | undefined, files: readonly StoredFile[]) => void): void {
    readdir(this.folder, (error, names) => {
      if (error !== null) return done(error, []);
      const files: StoredFile[] = [];
      let left = names.length;
      let failure: StorageError | undefined;
      if (left === 0) return done(undefined, files);
      for (const name of names) {
        stat(this.#path(name), (error, stats) => {
          if (error === null) files.push({ name, size: stats.size });
          else if (error.code !== 'ENOENT') failure = error;
          if (--left === 0) done(failure, files);
        });
      }
    });
  }

  read(
    name: string,
    position: number,
    length: number,
    done: (error: StorageError | undefined, bytes: Uint8Array) => void,
  ): void {
    open(this.#path(name), constants.O_RDONLY, (error, fd) => {
      if (error !== null) return done(error, EMPTY);
      const bytes = Buffer.allocUnsafeSlow(length);
      const finish = (error: StorageError | null, count: number): void => {
        close(fd, () => {
          if (error !== null) done(error, EMPTY);
          else done(undefined, bytes.subarray(0, count));
        });
      };
      const from = (at: number): void => {
        read(fd, bytes, at, length - at, position + at, (error, count) => {
          if (error !== null || count === 0 || at + count === length) finish(error, at + count);
          else from(at + count);
        });
      };
      from(0);
    });
  }

  create(
    name: string,
    start: Uint8Array,
    size: number,
    durable: boolean,
    done: (error: StorageError | undefined, file: WritableFile | undefined) => void,
  ): void {
    // The file gets its final name once it is complete.
    const spare = size > start.length ? this.#spares.pop() : undefined;
    const unnamed = spare ?? name + SPARE_SUFFIX;
    this.#openFile(unnamed, name, constants.O_CREAT, durable, (error, file) => {
      if (file === undefined) return done(error, undefined);
      const failed = (error: StorageError): void => {
        file.close(() => unlink(this.#path(unnamed), () => done(error, undefined)));
      };
      file.write([start], 0, (error) => {
        if (error !== undefined) return failed(error);
        file.resize(Math.max(size, start.length), (error) => {
          if (error !== undefined) return failed(error);
          rename(this.#path(unnamed), this.#path(name), (error) => {
            if (error !== null) return failed(error);
            this.#syncFolder((error) => {
              if (error !== undefined) failed(error);
              else done(undefined, file);
            });
          });
        });
      });
    });
  }

  open(
    name: string,
    durable: boolean,
    done: (error: StorageError | undefined, file: WritableFile | undefined) => void,
  ): void {
    this.#openFile(name, name, 0, durable, done);
  }

  remove(names: readonly string[], mayReuse: boolean, done: Done): void {
    const [name, ...rest] = names;
    if (name === undefined) return this.#syncFolder(done);
    const removed = (error: StorageError | null): void => {
      if (error !== null && error.code !== 'ENOENT') done(error);
      else this.remove(rest, mayReuse, done);
    };
    if (!mayReuse || this.#lowSpace || this.#spares.length >= MAX_SPARES)
      return unlink(this.#path(name), removed);
    const spare = name + SPARE_SUFFIX;
    rename(this.#path(name), this.#path(spare), (error) => {
      if (error === null) this.#spares.push(spare);
      removed(error);
    });
  }

  dropSpares(done: Done): void {
    if (this.#dropping) return void this.#dropping.then(() => this.dropSpares(done));
    this.#dropping = this.#deleteSpares().then((error) => {
      this.#dropping = undefined;
      process.nextTick(done, error);
    });
  }

  deleteLeftovers(done: (error: StorageError | undefined, hasCopies: boolean) => void): void {
    const run = async (): Promise<boolean> => {
      await this.blobs.deleteAbandoned();
      await syncFolder(this.folder);
      return hasCopies(this.folder);
    };
    run().then(
      (found) => process.nextTick(done, undefined, found),
      (error: unknown) => process.nextTick(done, error, false),
    );
  }

  free(done: (bytes: number) => void): void {
    void this.#space.measure().then(({ free }) => {
      this.#reserve.adjust(free);
      this.#lowSpace = free < LOW_SPACE_BYTES;
      if (this.#lowSpace && this.#spares.length > 0) this.dropSpares(() => {});
      // Outside the promise, which would swallow the exceptions of the callback.
      process.nextTick(done, free);
    });
  }

  async close(): Promise<void> {
    await this.#dropping;
    await this.#reserve.close();
    await this.blobs.close();
    await this.#lock.release();
  }

  /** A file that can't be deleted stays a spare file. Never rejects. */
  async #deleteSpares(): Promise<StorageError | undefined> {
    let failure: StorageError | undefined;
    for (const spare of this.#spares.splice(0)) {
      await rm(this.#path(spare), { force: true }).catch((error: StorageError) => {
        this.#spares.push(spare);
        failure = error;
      });
    }
    return failure;
  }

  #path(name: string): string {
    return join(this.folder, name);
  }

  #openFile(
    name: string,
    finalName: string,
    flags: number,
    durable: boolean,
    done: (error: StorageError | undefined, file: WritableFile | undefined) => void,
  ): void {
    const through = durable ? WRITE_THROUGH : 0;
    open(this.#path(name), constants.O_RDWR | flags | through, FILE_MODE, (error, fd) => {
      if (error !== null) done(error, undefined);
      else
        done(
          undefined,
          new DiskFile(fd, this.#path(name), join(this.#configured, finalName), durable && through === 0),
        );
    });
  }

  /** Makes the file names in the folder durable. */
  #syncFolder(done: Done): void {
    syncFolder(this.folder).then(() => done(undefined), done);
  }
}

interface FileIdentity {
  readonly dev: number;
  readonly ino: number;
}

/** By path like the later checks, because a descriptor has another device number on some systems. */
function identityAt(path: string): FileIdentity | undefined {
  try {
    return statSync(path);
  } catch {
    return undefined;
  }
}

class DiskFile implements WritableFile {
  readonly #fd: number;
  readonly #path: string;
  /** No other file can get this identity while the file is open. */
  #identity: FileIdentity | undefined;
  /** Whether to flush after each write. */
  readonly #flush: boolean;
  #running = 0;
  #onIdle: (() => void) | undefined;

  /** `path` is where the file will be, and `openedPath` where it is now. */
  constructor(fd: number, openedPath: string, path: string, flush: boolean) {
    this.#path = path;
    this.#identity = identityAt(openedPath);
    this.#fd = fd;
    this.#flush = flush;
  }

  write(chunks: readonly Uint8Array[], position: number, done: Done): void {
    const finish = this.#begin(done);
    const from = (chunks: readonly Uint8Array[], position: number): void => {
      writev(this.#fd, chunks, position, (error, written) => {
        if (error !== null) return finish(error);
        const rest = skipBytes(chunks, written);
        if (rest.length > 0) from(rest, position + written);
        else if (this.#flush) fdatasync(this.#fd, finish);
        else finish(null);
      });
    };
    from(chunks, position);
  }

  sync(done: Done): void {
    fdatasync(this.#fd, this.#begin(done));
  }

  resize(size: number, done: Done): void {
    const finish = this.#begin(done);
    ftruncate(this.#fd, size, (error) => {
      if (error === null) fsync(this.#fd, finish);
      else finish(error);
    });
  }

  /** Synchronous, because the kernel answers from its cache, in less time than the thread pool takes for a call. */
  isDisplaced(): boolean {
    try {
      const { dev, ino } = statSync(this.#path);
      if (this.#identity?.ino === ino && this.#identity.dev === dev) return false;
      // A network file system may renumber an open file.
      this.#identity = fstatSync(this.#fd);
      return this.#identity.ino !== ino || this.#identity.dev !== dev;
    } catch (error) {
      return NOT_FOUND.has((error as StorageError).code);
    }
  }

  close(done: Done): void {
    const run = (): void => close(this.#fd, (error) => done(error ?? undefined));
    if (this.#running === 0) run();
    else this.#onIdle = run;
  }

  /** Counts an operation as running until the returned function is called. */
  #begin(done: Done): (error: StorageError | null) => void {
    this.#running++;
    return (error) => {
      this.#running--;
      const onIdle = this.#running === 0 ? this.#onIdle : undefined;
      done(error ?? undefined);
      onIdle?.();
    };
  }
}
