// @own-process because it mocks modules
import * as childProcess from 'node:child_process';
import { EventEmitter } from 'node:events';
import { PassThrough } from 'node:stream';
import { beforeEach, describe, expect, jest, test } from '@jest/globals';
import type { ReceivedTask } from '../../../../src/client/index.ts';

const spawn = jest.fn();
const spawnSync = jest.fn();
jest.unstable_mockModule('node:child_process', () => ({ ...childProcess, spawn, spawnSync }));
const { shellOf } = await import('../../../../src/cli/work/shell.ts');
const { runCommand } = await import('../../../../src/cli/work/subprocess.ts');

beforeEach(() => void jest.resetAllMocks());

test('a command that cannot be started postpones its task', async () => {
  // What Node returns if there are no file descriptors left: no process, and no streams.
  const child = new EventEmitter();
  spawn.mockReturnValue(child);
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

describe('the shell of Windows', () => {
  const shell = shellOf('win32');
  const child = (ended = {}) => ({ pid: 7, exitCode: null, signalCode: null, kill: jest.fn(), ...ended });

  test("is the system's, with a console of its own", () => {
    shell.start('sort', { TASK_ID: 'a' });
    expect(spawn.mock.calls).toEqual([['sort', { env: { TASK_ID: 'a' }, shell: true, windowsHide: true }]]);
  });

  test.each([
    { status: 0, kills: [] },
    { status: 1, kills: [['SIGKILL']] },
  ])('is stopped with taskkill, and directly if that fails: status $status', ({ status, kills }) => {
    spawnSync.mockReturnValue({ status });
    const running = child();
    shell.stop(running);
    const taskkill = ['C:\\Windows\\System32\\taskkill.exe', ['/pid', '7', '/t', '/f'], expect.anything()];
    expect(spawnSync.mock.calls).toEqual([taskkill]);
    expect(running.kill.mock.calls).toEqual(kills);
  });

  test.each([{ exitCode: 0 }, { signalCode: 'SIGKILL' }])('is not killed by its id after %j', (ended) => {
    shell.kill(child(ended));
    expect(spawnSync).not.toHaveBeenCalled();
  });
});
