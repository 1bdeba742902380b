import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { connect } from '../../src/client/index.ts';
import { HISTORY_FILE } from '../../src/history/sqlite/schema.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import { CURRENT, LAST_RELEASE as release } from './versions.ts';

const PIN = ['--cluster-feature-level', `${release.level}`];

test(
  `after a rollback, ${release.name} starts on a data folder with a history, and has its plain tasks`,
  async () => {
    await using sandbox = new Sandbox();
    const upgraded = await sandbox.serve(CURRENT.cli, '--data-dir', sandbox.dir, ...PIN);
    const publisher = await CURRENT.connect(upgraded.grpc, 'publisher');
    await publisher.publish({ to: 'planner', id: 'queued' });
    await publisher.close();
    await upgraded.stop('SIGTERM');
    expect(existsSync(join(sandbox.dir, HISTORY_FILE))).toBe(true);

    const rolledBack = await sandbox.serve(release.cli, '--data-dir', sandbox.dir);
    const reader = await CURRENT.connect(rolledBack.grpc, 'reader');
    const task = await reader.getTask({ mailbox: 'planner', id: 'queued' }).finally(() => reader.close());
    expect(task?.state).toBe('queued');
  },
  TIMEOUT_MS,
);

test(
  `no cost is recorded while ${release.name} can return, and that time is a gap after the upgrade`,
  async () => {
    await using sandbox = new Sandbox();
    const run = async (
      cli: typeof CURRENT.cli,
      flags: string[],
      use: (hub: Hub) => Promise<void>,
    ): Promise<void> => {
      const broker = await sandbox.serve(cli, '--data-dir', sandbox.dir, ...flags);
      const hub = await connect({ address: broker.grpc, env: {}, logger: false });
      await hub.work('planner', async (_task, { reportCost, emit }) => {
        reportCost(5);
        await emit('a write has the cost');
      });
      await hub.request({ to: 'planner' });
      await use(hub).finally(() => hub.close());
      await broker.stop('SIGTERM');
    };
    await run(CURRENT.cli, PIN, (hub) => expect(hub.cost()).rejects.toThrow('needs feature level 7'));
    await run(release.cli, [], async (hub) => expect(await Array.fromAsync(hub.search())).toHaveLength(2));
    await run(CURRENT.cli, [], async (hub) =>
      expect(await hub.cost()).toMatchObject({
        total: { tasks: 3, cost: 5 },
        gaps: [{ cause: 'old_version' }],
      }),
    );
  },
  TIMEOUT_MS,
);

test(
  `after a rollback, ${release.name} delivers the unread result of a closed session, and none that was acknowledged`,
  async () => {
    await using sandbox = new Sandbox();
    const upgraded = await sandbox.serve(CURRENT.cli, '--data-dir', sandbox.dir, ...PIN);
    const requester = await CURRENT.connect(upgraded.grpc, 'asker');
    await requester.work('planner', () => 'a plan');
    await requester.request({ to: 'planner', id: 'read', retain: true });
    await requester.publish({ to: 'planner', id: 'unread' });
    await requester.request({ to: 'planner', id: 'later' });
    await requester.close();
    await upgraded.stop('SIGTERM');

    const rolledBack = await sandbox.serve(release.cli, '--data-dir', sandbox.dir);
    await using reader = await CURRENT.connect(rolledBack.grpc, 'asker');
    const first = await reader.results()[Symbol.asyncIterator]().next();
    expect(first.value).toMatchObject({ taskId: 'unread', outcome: 'succeeded' });
  },
  TIMEOUT_MS,
);
