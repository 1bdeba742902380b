import { exec } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { ServeProcess } from '../support/brokers/serve.ts';

const SIZE = 256 * 1024 * 1024;
const MAIN = join(import.meta.dirname, '../../src/cli/main.ts');
const REPORT_PEAK = `data:text/javascript,process.on('exit',()=>console.error('peak',process.resourceUsage().maxRSS))`;
const dir = mkdtempSync(join(tmpdir(), 'agenthub-payloads-'));
const shell = (command: string) => promisify(exec)(command, { cwd: dir });
let serve: ServeProcess;

beforeAll(async () => {
  serve = await ServeProcess.start(join(dir, 'data'));
});

afterAll(async () => {
  await serve.end('SIGKILL');
  rmSync(dir, { recursive: true, force: true });
});

/** Sends random bytes through `cat`, and checks them. Returns the peak RSS of the publisher and the worker, in bytes. */
async function roundTrip(size: number): Promise<number[]> {
  const agenthub = `AGENTHUB_BROKER_ADDR=${serve.grpc} "${process.execPath}" --import "${REPORT_PEAK}" "${MAIN}"`;
  await shell(`head -c ${size} /dev/urandom > sent`);
  const commands = await Promise.all([
    shell(`${agenthub} task publish echo --file sent --wait | cat > received`),
    shell(`${agenthub} work echo --exec cat --limit 1 --grace 5m --exit-when-idle 5m`),
  ]);
  expect(readFileSync(join(dir, 'received')).equals(readFileSync(join(dir, 'sent')))).toBe(true);
  return commands.map(({ stderr }) => Number(/peak (\d+)/.exec(stderr)![1]) * 1024);
}

test('256 MiB make a round trip through the command line, and no command holds them in memory', async () => {
  const small = await roundTrip(100);
  const large = await roundTrip(SIZE);
  for (const [index, peak] of large.entries()) expect(peak - small[index]!).toBeLessThan(0.75 * SIZE);
});
