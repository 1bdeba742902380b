import * as childProcess from 'node:child_process';
import { EventEmitter } from 'node:events';
import { PassThrough } from 'node:stream';
import { expect, jest, test } from '@jest/globals';
import type { ReceivedTask } from '../../../../src/client/index.ts';

test('a command that cannot be started postpones its task', async () => {
  // What Node returns if there are no file descriptors left: no process, and no streams.
  const child = new EventEmitter();
  jest.unstable_mockModule('node:child_process', () => ({ ...childProcess, spawn: () => child }));
  const { runCommand } = await import('../../../../src/cli/work/subprocess.ts');
  const context = { signal: new AbortController().signal, attempt: 1 };
  const run = runCommand(
    'cat',
    {} as ReceivedTask,
    context,
    { env: {}, stderr: new PassThrough() },
    { limits: { taskBytes: 1024, payloadBytes: 0 } },
  );
  child.emit('error', new Error('spawn /bin/sh EMFILE'));
  await expect(run).rejects.toMatchObject({ ms: 10_000, message: expect.stringContaining('EMFILE') });
});
