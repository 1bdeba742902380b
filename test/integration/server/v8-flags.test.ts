import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { COMPILED } from '../../support/brokers/serve.ts';
import { NatsServer } from '../../support/nats/server.ts';

const ROOT = join(import.meta.dirname, '../../..');
const MAIN = join(ROOT, 'src/cli/main.ts');
/** Makes every process print a hash of its V8 version and flags when it exits. */
const PROBE = `
  import { cachedDataVersionTag } from 'node:v8';
  process.on('exit', () => console.error('v8-flags', cachedDataVersionTag()));`;
const env = {
  PATH: process.env['PATH'],
  NODE_COMPILE_CACHE: COMPILED,
  NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(PROBE)}`,
};
const dir = mkdtempSync(join(tmpdir(), 'agenthub-v8-'));
const SERVE = ['serve', '-o', 'json', '--data-dir', dir, '--grpc-port', '0', '--http-port', '0'];

let expected: string;

beforeAll(() => {
  const flags = [
    '--external-memory-accounted-in-global-limit',
    '--no-allocation-site-pretenuring',
    '--heap-growing-percent=300',
  ];
  const script = `v8.setFlagsFromString('${flags.join(' ')}'); v8.cachedDataVersionTag()`;
  expected = execFileSync(process.execPath, ['-p', script], { encoding: 'utf8' }).trim();
});

afterAll(() => rmSync(dir, { recursive: true }));

/** Runs a command until its first output, and returns the flag hashes of its processes. */
async function flagHashes(command: string, args: readonly string[]): Promise<string[]> {
  const child = spawn(command, args, { env, cwd: ROOT });
  const stderr = text(child.stderr);
  await Promise.race([once(child.stdout, 'data'), stderr]);
  child.kill('SIGTERM');
  return (await stderr).match(/(?<=^v8-flags )\d+$/gm) ?? [];
}

test('./agenthub serve sets the V8 flags, and no others', async () => {
  expect(await flagHashes('./agenthub', SERVE)).toEqual([expected]);
});

test('the entry point of the npm bin and of the image sets the V8 flags without Node options', async () => {
  expect(await flagHashes(process.execPath, [MAIN, ...SERVE])).toEqual([expected]);
});

test('each broker process of --workers sets the V8 flags', async () => {
  const nats = await NatsServer.start();
  try {
    const flags = ['--workers', '2', '--shards', '2', '--data-log', 'jetstream', '--nats-servers', nats.url];
    const hashes = await flagHashes(process.execPath, [MAIN, ...SERVE, ...flags, '--nats-sync', 'interval']);
    expect(hashes.filter((hash) => hash === expected)).toHaveLength(2);
  } finally {
    await nats.remove();
  }
});

test('startServer sets the V8 flags in the program that calls it', async () => {
  const program = `
    import { loadConfig } from './src/config/load.ts';
    import { startServer } from './src/server/server.ts';
    import { silent } from './src/std/logger.ts';
    const flags = { 'data-log': 'memory', 'grpc-port': '0', 'http-port': '0' };
    await startServer(loadConfig({ env: {}, flags }).config, silent);
    process.exit();`;
  expect(await flagHashes(process.execPath, ['--input-type=module', '-e', program])).toEqual([expected]);
});
