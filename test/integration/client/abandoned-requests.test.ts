import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, test } from '@jest/globals';
import { brokers } from '../../support/brokers/broker.ts';

const PROGRAM = fileURLToPath(new URL('../../support/programs/forgetful-worker.ts', import.meta.url));
const hub = brokers();

test('abandoned requests that are never awaited do not crash the process', async () => {
  const { embedded } = await hub.start();
  const address = `127.0.0.1:${embedded.grpcPort}`;
  const { stdout } = await promisify(execFile)(process.execPath, [PROGRAM, address]);
  expect(stdout).toBe('alive');
});
