import { expect, test } from '@jest/globals';
import { Admin, PermanentError } from '../../src/client/index.ts';
import { TestTerminal } from '../support/brokers/terminal.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import { CURRENT, REPLAY_1_RELEASE as release } from './versions.ts';

test(
  `a replay with a budget is refused at a broker of ${release.name}, which would ignore the budget`,
  async () => {
    await using sandbox = new Sandbox();
    const { grpc, http } = await sandbox.serve(release.cli, '--data-log', 'memory');
    await using hub = await CURRENT.connect(grpc, 'worker');
    const worker = await hub.work('costly', () => Promise.reject(new PermanentError('spent')));
    await expect(hub.request({ to: 'costly', id: 't', budget: 1 })).rejects.toThrow('spent');
    await worker.close();

    await expect(hub.call(Admin.method.replayDeadLetters, { mailbox: 'costly', budget: 2n })).rejects.toThrow(
      'too old',
    );
    const { stderr } = await new TestTerminal().run(
      ...`--broker ${grpc} dead replay costly t --budget 2`.split(' '),
    );
    expect(stderr).toContain('too old for --budget');
    const response = await fetch(`http://${http}/v1/mailboxes/costly/dead-letters/replay?budget=2`, {
      method: 'POST',
    });
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('budget')]);
    expect(await hub.getTask({ mailbox: 'costly', id: 't' })).toMatchObject({ state: 'dead' });
  },
  TIMEOUT_MS,
);
