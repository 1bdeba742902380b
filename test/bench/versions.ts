import { cpSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Version } from '../release/versions.ts';
import { CURRENT } from '../release/versions.ts';
import { COMPILED } from '../support/brokers/serve.ts';
import { freePort } from '../support/network/ports.ts';
import { Daemon } from './compare/daemon.ts';
import type { Rig } from './rig.ts';

const SDK = 'packages/python/agenthub';
const READY_TIMEOUT_MS = 30_000;

/** Flags of `agenthub serve`. */
export type Flags = Readonly<Record<string, string>>;

/** Runs `use` with the port of a broker of that version. */
export async function withVersion<T>(
  rig: Rig,
  version: Version,
  flags: Flags,
  use: (port: number, broker: { readonly httpPort: number; readonly daemon: Daemon }) => Promise<T>,
): Promise<T> {
  const [port, httpPort] = [await freePort(), await freePort()];
  const dir = mkdtempSync(join(rig.folder, 'release-'));
  const all = {
    ...flags,
    'data-dir': dir,
    'grpc-port': port,
    'http-port': httpPort,
  };
  const args = Object.entries(all).map(([name, value]) => `--${name}=${value}`);
  const broker = new Daemon({
    name: version.name,
    command: process.execPath,
    args: [...nodeOptionsOf(version), version.cli, 'serve', ...args],
    env: { NODE_COMPILE_CACHE: COMPILED },
    port,
    dir,
  });
  try {
    await broker.start();
    await untilReady(httpPort);
    return await use(port, { httpPort, daemon: broker });
  } finally {
    await broker.kill();
    rmSync(dir, { recursive: true, force: true });
  }
}

/** Returns a folder with the version's Python SDK. It gets the stubs of this checkout, because git has none. */
export function copySdk(version: Version, folder: string): string {
  const dir = mkdtempSync(join(folder, 'sdk-'));
  const filter = (path: string): boolean => basename(path) !== 'v1';
  cpSync(version.path(SDK), join(dir, 'agenthub'), { recursive: true, filter });
  symlinkSync(CURRENT.path(`${SDK}/v1`), join(dir, 'agenthub/v1'));
  return dir;
}

/** The options that the version's launcher passes to Node. A release is extracted without the Node that its launcher needs. */
function nodeOptionsOf(version: Version): string[] {
  const [command = ''] = /^exec .*$/m.exec(version.read('agenthub')) ?? [];
  return command.match(/--[\w=-]+/g) ?? [];
}

async function untilReady(httpPort: number): Promise<void> {
  const signal = AbortSignal.timeout(READY_TIMEOUT_MS);
  for (;;) {
    const response = await fetch(`http://127.0.0.1:${httpPort}/readyz`, { signal }).catch(() => undefined);
    if (response?.ok) return;
    await sleep(20, undefined, { signal });
  }
}
