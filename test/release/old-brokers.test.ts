/** The SDK and the command line refuse brokers that are older than the previous release. */
import { expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { TestTerminal } from '../support/brokers/terminal.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import { RELEASES } from './versions.ts';

const tooOld = (version: string): string =>
  `the broker runs ${version}, and this SDK needs 0.8.0 or later; upgrade the brokers first`;

test.each([
  ['0.1.0', [], tooOld('0.1.0')],
  ['0.7.0', [], tooOld('0.7.0')],
  [
    '0.8.0',
    ['--cluster-feature-level', '5'],
    'the cluster runs at feature level 5, and this SDK needs level 6',
  ],
])(
  'release %s with the flags %j is refused, but `agenthub cluster` shows it',
  async (version, flags, message) => {
    await using sandbox = new Sandbox();
    const { cli } = RELEASES.find((release) => release.version === version)!;
    const { grpc: address } = await sandbox.serve(cli, '--data-log', 'memory', ...flags);
    await expect(connect({ address, logger: false })).rejects.toMatchObject({
      code: 'precondition',
      message: expect.stringContaining(message),
    });
    const run = (command: string) => new TestTerminal().run('--broker', address, ...command.split(' '));
    for (const command of ['task publish a b', 'schedule list', 'dead replay a --all --budget 5'])
      expect(await run(command)).toEqual({ code: 5, stdout: '', stderr: expect.stringContaining(message) });
    expect(await run('cluster')).toMatchObject({ code: 0, stdout: expect.stringContaining(version) });
  },
  TIMEOUT_MS,
);

test(
  'release 0.8.0 changes nothing by fairness key, and its lists are filtered',
  async () => {
    await using sandbox = new Sandbox();
    const { cli } = RELEASES.find((release) => release.version === '0.8.0')!;
    const { grpc: address } = await sandbox.serve(cli, '--data-log', 'memory');
    await using hub = await connect({ address, logger: false });
    for (const id of ['a', 'b'])
      await hub.request({ to: 'docs', id, fairnessKey: id, ttlMs: 1 }).catch(() => {});
    await hub.publish({ to: 'docs', id: 'c', fairnessKey: 'c' });
    for (const command of ['dead replay docs', 'dead purge docs', 'task cancel --mailbox docs']) {
      const { code, stderr } = await new TestTerminal().run(
        '--broker',
        address,
        ...command.split(' '),
        '--fairness-key=a',
      );
      expect([code, stderr]).toEqual([5, expect.stringMatching(/upgrade/i)]);
    }
    const list = async (fairnessKey?: string) =>
      (await Array.fromAsync(hub.listTasks({ fairnessKey, mailbox: 'docs' }))).map(
        ({ id, state }) => `${id} ${state}`,
      );
    expect([await list(), await list('b')]).toEqual([['a dead', 'b dead', 'c queued'], ['b dead']]);
  },
  TIMEOUT_MS,
);
