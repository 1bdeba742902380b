import { hash, randomBytes, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import {
  type FileHandle,
  open,
  readdir,
  readFile,
  realpath,
  stat,
  unlink,
  writeFile,
} from 'node:fs/promises';
import { connect, createServer, type Server } from 'node:net';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { sleep } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { systemClock } from '../../std/system.ts';
import { FILE_MODE, makePrivate } from './files.ts';

/** An exclusive lock on a folder. */
export interface FolderLock {
  release(): Promise<void>;
}

/** The means of locking that a system has. */
interface LockOptions {
  /** Whether to try Unix sockets. */
  readonly sockets?: boolean;
  /** The start of the names of pipes, if the system frees such a name when its process ends. */
  readonly pipePrefix?: string;
}

const SYSTEM_OPTIONS: LockOptions =
  process.platform === 'win32' ? { pipePrefix: '\\\\.\\pipe\\' } : { sockets: true };
const SOCKET_PREFIX = 'lock-';
const LOCK_FILE = 'lock.json';
/** The longest path of a socket that all systems accept. */
const MAX_SOCKET_PATH = 100;
/** How long to wait for the holder's name, in milliseconds. A holder that does not respond still holds the lock. */
const PROBE_TIMEOUT_MS = 250;
/** How long a new lock file must survive before the lock counts as acquired, in milliseconds. */
const SETTLE_MS = 100;
/** The age at which an empty lock file has no holder, in milliseconds. */
const ABANDONED_MS = 10_000;
/**
 * Distinguishes this process from an earlier one with the same process id, which is common when a container is
 * restarted.
 */
const PROCESS_NONCE = randomBytes(8).toString('hex');
/** The errors of systems or folders that don't support sockets. */
const NO_SOCKETS = new Set(['EPERM', 'EACCES', 'EINVAL', 'ENOSYS', 'ENOTSUP', 'EOPNOTSUPP']);

/**
 * Locks `folder` until this process exits or crashes. The lock works between all processes on a machine, in any
 * container, but not between machines that mount the same network volume.
 *
 * The lock is a socket in the folder, or a named pipe on Windows. If the folder can't hold sockets, it is a lock file.
 *
 * @throws HubError `conflict` if another process holds the lock.
 */
export async function lockFolder(folder: string, options = SYSTEM_OPTIONS): Promise<FolderLock> {
  if (options.pipePrefix !== undefined) return lockByPipe(folder, options.pipePrefix);
  const lock = options.sockets ? await lockBySocket(folder) : undefined;
  return lock ?? lockByFile(folder);
}

/**
 * Locks with a listening Unix socket in the folder. This works between containers that share a volume, even though they
 * can't see each other's processes and networks.
 *
 * Each process first listens on a socket with a unique name, then looks for other sockets that accept connections. So
 * of two processes, at least one sees the other, and a process that sees another gives up. A socket that refuses
 * connections belongs to a dead process and is removed. Names are never reused.
 */
async function lockBySocket(folder: string): Promise<FolderLock | undefined> {
  const own = `${SOCKET_PREFIX}${randomBytes(8).toString('hex')}`;
  const directory = await openDirectory(folder);
  const base = directory === undefined ? folder : `/proc/self/fd/${directory.fd}`;
  const server = holderServer();
  const release = async (): Promise<void> => {
    if (server.listening) await new Promise((resolve) => server.close(resolve));
    await unlink(join(folder, own)).catch(() => {});
    await directory?.close();
  };
  try {
    if (!(await listen(server, `${base}/${own}`))) {
      await release();
      return undefined;
    }
    makePrivate(join(folder, own));
    for (const name of await readdir(folder)) {
      if (!name.startsWith(SOCKET_PREFIX) || name === own) continue;
      const holder = await probeHolder(`${base}/${name}`);
      if (holder !== undefined) throw inUseError(folder, holder);
      await unlink(join(folder, name)).catch(() => {});
    }
    // Another process may have removed this socket as dead, just before it began to listen.
    if (!existsSync(join(folder, own))) throw inUseError(folder, 'another process');
  } catch (error) {
    await release();
    throw error;
  }
  return { release };
}

/**
 * Locks with a pipe whose name is derived from the folder's path. A lock file would not do on Windows, which reuses
 * process ids so soon that a dead holder often seems alive.
 */
async function lockByPipe(folder: string, prefix: string): Promise<FolderLock> {
  const name = `${prefix}agenthub-${hash('sha256', await realpath(folder))}`;
  const server = holderServer().unref();
  try {
    await once(server.listen(name), 'listening');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw error;
    throw inUseError(folder, (await probeHolder(name)) ?? 'another process');
  }
  // A failure to accept a probe does not affect the lock.
  server.on('error', () => {});
  return { release: () => new Promise((resolve) => server.close(() => resolve())) };
}

/** A server that tells each client the name of this process. */
function holderServer(): Server {
  return createServer((socket) => {
    socket.on('error', () => {});
    // A client that never disconnects would keep the server from closing.
    socket.end(`process ${process.pid} on ${hostname()}`, () => socket.destroy());
  });
}

/** Opens the folder to get a short path for its sockets, however long its own path is. This requires /proc. */
async function openDirectory(folder: string): Promise<FileHandle | undefined> {
  return existsSync('/proc/self/fd') ? open(folder, 'r') : undefined;
}

/** Makes `server` listen at `path`. Returns false if Unix sockets are not supported there. */
function listen(server: Server, path: string): Promise<boolean> {
  if (Buffer.byteLength(path) > MAX_SOCKET_PATH) return Promise.resolve(false);
  return new Promise((resolve, reject) => {
    server.on('error', (error: NodeJS.ErrnoException) => {
      if (NO_SOCKETS.has(error.code ?? '')) resolve(false);
      else reject(error);
    });
    server.listen(path, () => {
      server.unref();
      resolve(true);
    });
  });
}

/** The name of the process that listens at `path`, or undefined if there is none. */
function probeHolder(path: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    let holder = '';
    const socket = connect(path);
    const finish = (): void => {
      socket.destroy();
      resolve(holder || 'another process');
    };
    socket.setTimeout(PROBE_TIMEOUT_MS, finish);
    socket.on('data', (bytes) => {
      holder += bytes.toString('utf8');
    });
    socket.on('end', finish);
    socket.on('error', ({ code = '' }: NodeJS.ErrnoException) => {
      if (code === 'ECONNREFUSED' || code === 'ENOENT') return resolve(undefined);
      if (code === 'EACCES')
        holder = 'a process of another user (if none runs, change the owner of its files: chown -R)';
      finish();
    });
  });
}

/**
 * The fallback for folders that can't hold sockets: a file with the holder's process id. The file of a dead process is
 * replaced.
 */
async function lockByFile(folder: string): Promise<FolderLock> {
  const file = join(folder, LOCK_FILE);
  const own = JSON.stringify({ pid: process.pid, host: hostname(), self: PROCESS_NONCE, id: randomUUID() });
  for (let attempt = 0; ; attempt++) {
    try {
      await writeFile(file, own, { flag: 'wx', mode: FILE_MODE });
      // Another process may have seen the same dead holder, and remove this file in place of the stale one.
      await sleep(systemClock, SETTLE_MS);
      if ((await readFile(file, 'utf8').catch(() => '')) === own)
        return { release: () => unlink(file).catch(() => {}) };
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
    }
    const text = await readFile(file, 'utf8').catch(() => '');
    if (attempt > 0 || !(isDead(text) || (await isAbandoned(file))))
      throw inUseError(
        folder,
        `the process named in ${LOCK_FILE} (${text}; if it is dead, remove that file)`,
      );
    await unlink(file).catch(() => {});
  }
}

function isDead(text: string): boolean {
  try {
    const { pid, host, self } = JSON.parse(text) as { pid: number; host: string; self?: string };
    if (host !== hostname()) return false;
    if (pid === process.pid) return self !== PROCESS_NONCE;
    process.kill(pid, 0);
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ESRCH';
  }
}

/** Whether the creator of a lock file crashed before it wrote its id, or the id was lost in a power failure. */
async function isAbandoned(file: string): Promise<boolean> {
  const stats = await stat(file).catch(() => undefined);
  return stats?.size === 0 && systemClock.now() - stats.mtimeMs > ABANDONED_MS;
}

function inUseError(folder: string, holder: string): HubError {
  const advice = 'stop that broker, or use another folder';
  return new HubError('conflict', `${folder} is in use by ${holder}: ${advice}`, { field: 'data.dir' });
}
