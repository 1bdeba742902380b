import { expect } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { Broker } from '../../src/client/index.ts';
import type { Feature } from './features.ts';
import { poll, whenAvailable } from './polling.ts';

/** Sub-tasks of level 5 whose roots have ended. A backup lacks those roots, so an erasure then needs the stored lineage. */
export const lineage: Feature = ({ to }) => {
  const mailbox = `${to}-child`;
  const children = async (hub: Hub) =>
    (await hub.call(Broker.method.listTasks, { mailbox, includeTask: true })).tasks;
  return {
    async store({ hub }) {
      const worker = await hub.work(to, async ({ type }, { publish }) => {
        await publish({ to: mailbox, type }, { detached: true });
      });
      for (const type of ['erased', 'kept'])
        await hub.request({ to, type, headers: { user: `${type} in ${to}` } });
      await worker.close();
    },
    read: ({ hub }) => children(hub),
    async resume({ hub }) {
      await hub.erase({ header: { name: 'user', value: `erased in ${to}` } }, { until: 'started' });
      await poll(async () => (await children(hub)).length < 2);
      expect(await whenAvailable(() => children(hub))).toMatchObject([{ type: 'kept' }]);
    },
  };
};
