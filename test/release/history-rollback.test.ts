import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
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
