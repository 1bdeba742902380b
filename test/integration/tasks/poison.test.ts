import type { ChildProcess } from 'node:child_process';
import { spawn } from 'node:child_process';
import { tmpdir } from 'node:os';
import { fileURLToPath } from 'node:url';
import { afterEach, expect, test } from '@jest/globals';
import { connect, TaskFailedError } from '../../../src/client/index.ts';
import { brokers } from '../../support/brokers/broker.ts';

const PROGRAM = fileURLToPath(new URL('../../support/programs/fragile-worker.ts', import.meta.url));
const hub = brokers();
let worker: ChildProcess | undefined;

afterEach(() => {
  worker?.removeAllListeners();
  worker?.kill('SIGKILL');
});

/** Runs a worker, and restarts it whenever it exits. */
function supervise(address: string, capability: string): void {
  worker = spawn(process.execPath, [PROGRAM, address, capability], { stdio: 'ignore', cwd: tmpdir() });
  worker.once('exit', () => supervise(address, capability));
}

test("a task that kills its worker is dead-lettered, and the worker's other tasks complete", async () => {
  const { embedded } = await hub.start({ session: { graceMs: '1s' } });
  const address = `127.0.0.1:${embedded.grpcPort}`;
  await using requester = await connect({ address, agent: 'asker' });
  const request = (payload: string): Promise<string> =>
    requester.request({ capability: 'parse', payload, backoffMs: 10 }).then(
      (result) => result.text(),
      (error: unknown) => (error instanceof TaskFailedError ? error.result.error : String(error)),
    );
  const payloads = ['good', 'good', 'poison', ...Array.from({ length: 40 }, () => 'good')];
  const answers = Promise.all(payloads.map(request));
  supervise(address, 'parse');
  const [poison] = (await answers).splice(2, 1);
  expect(poison).toContain('worker');
  const others = (await answers).filter((_, index) => index !== 2);
  expect(new Set(others)).toEqual(new Set(['done']));
});
