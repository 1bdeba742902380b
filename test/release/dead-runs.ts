import { expect } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { Admin } from '../../src/client/index.ts';
import { Inbox } from '../support/inbox.ts';
import type { Feature } from './features.ts';
import { poll, whenAvailable } from './polling.ts';

/** The dead letters of a cancelled schedule. Their replays must not overlap, although only level 5 marks them as runs. */
export const deadRuns: Feature<string[]> = ({ to, sdk }) => {
  const ids = async (hub: Hub) =>
    (await Array.fromAsync(hub.listTasks({ mailbox: to, states: ['dead'] }))).map(({ id }) => id);
  return {
    async store({ hub }) {
      const failed: string[] = [];
      const worker = await hub.work(to, async ({ id }) => {
        if (failed.push(id) === 2) await hub.cancel({ mailbox: to, id: 'sync' });
        throw new sdk.PermanentError('a bug');
      });
      await hub.publish({ to, id: 'sync', payload: Buffer.alloc(100_000), repeat: { cron: '* * * * * *' } });
      await poll(async () => (await ids(hub)).length === 2);
      await worker.close();
      return failed;
    },
    read: ({ hub }) => ids(hub),
    async resume({ hub }, failed) {
      await whenAvailable(() => hub.call(Admin.method.replayDeadLetters, { mailbox: to }));
      const started = new Inbox<string>();
      const released = Promise.withResolvers<void>();
      await hub.publish({ to, id: 'later' });
      await hub.work(to, ({ id }) => (started.push(id), released.promise));
      const running = await started.take(2).finally(released.resolve);
      expect(running).toEqual([failed[0], 'later']);
      expect(await started.next()).toBe(failed[1]);
    },
  };
};
