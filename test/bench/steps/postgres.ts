import { execFileSync } from 'node:child_process';
import { chmodSync, chownSync, existsSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { freePort } from '../../support/network/ports.ts';

/** Where tools/compare/install.sh unpacks Debian's packages. */
const DEBIAN = join(import.meta.dirname, '../../../.tools/compare/root');
const VERSIONS = join(DEBIAN, 'usr/lib/postgresql');
/** PostgreSQL refuses to run as root. */
const IS_ROOT = process.getuid?.() === 0;
const NOBODY = 65_534;

/** Durable commits, as by default, with room for every client, and few checkpoints. */
const SETTINGS = {
  fsync: 'on',
  synchronous_commit: 'on',
  listen_addresses: '127.0.0.1',
  unix_socket_directories: "''",
  max_connections: 300,
  shared_buffers: '512MB',
  max_wal_size: '4GB',
};

/** The name and the version of the server. @throws Error if it is not installed. */
export function postgresVersion(): string {
  return `PostgreSQL ${/\d[\d.]+/.exec(run('postgres', '--version'))?.[0]}`;
}

/** Runs `use` with the port of a new server that keeps its data below `folder`. */
export async function withPostgres<T>(folder: string, use: (port: number) => Promise<T>): Promise<T> {
  const [dir, port] = [mkdtempSync(join(folder, 'postgres-')), await freePort()];
  if (IS_ROOT) {
    chmodSync(folder, 0o711);
    chownSync(dir, NOBODY, NOBODY);
  }
  const data = `--pgdata=${join(dir, 'data')}`;
  run('initdb', data, '--username=postgres', '--auth=trust', '--encoding=UTF8', '--no-locale', '--no-sync');
  const options = Object.entries({ ...SETTINGS, port }).map(([name, value]) => `-c ${name}=${value}`);
  run('pg_ctl', 'start', data, `--log=${join(dir, 'log')}`, `--options=${options.join(' ')}`);
  // Each process of the server has its own session, so neither Ctrl-C nor a process group reaches them.
  const stop = (): void => void run('pg_ctl', 'stop', data, '--mode=immediate');
  process.prependOnceListener('exit', stop);
  try {
    return await use(port);
  } finally {
    process.off('exit', stop);
    stop();
    rmSync(dir, { recursive: true, force: true });
  }
}

function run(program: string, ...args: string[]): string {
  const [version] = existsSync(VERSIONS) ? readdirSync(VERSIONS) : [];
  if (version === undefined) throw new Error('PostgreSQL is not installed; run: tools/compare/install.sh');
  return execFileSync(join(VERSIONS, version, 'bin', program), args, {
    cwd: '/',
    encoding: 'utf8',
    env: { ...process.env, LD_LIBRARY_PATH: join(DEBIAN, 'usr/lib/x86_64-linux-gnu') },
    ...(IS_ROOT ? { uid: NOBODY, gid: NOBODY } : {}),
  });
}
