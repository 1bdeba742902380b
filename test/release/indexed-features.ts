/** The features that a backup lacks, and for which a cluster needs an indexer. */
import { expect } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { Broker } from '../../src/client/index.ts';
import type { Feature, Features } from './features.ts';
import { poll } from './polling.ts';
import type { Release } from './versions.ts';

/** The search index. */
const search: Feature = ({ to, sdk }) => {
  const fields = { to, type: 'pay', payload: 'invoice 17', contextId: 'march', headers: { tenant: to } };
  const find = async (hub: Hub, filters: object) =>
    (await hub.call(Broker.method.searchTasks, { mailbox: to, ...filters })).records;
  const filters = [
    {},
    { headers: { tenant: to } },
    { contextId: 'march' },
    { text: 'torn' },
    { text: 'paid' },
  ];
  return {
    async store({ hub }) {
      const worker = await hub.work(to, (task) => {
        if (task.id === 'failed') throw new sdk.PermanentError('the invoice is torn');
        return `paid ${task.text()}`;
      });
      await Promise.allSettled(['succeeded', 'failed'].map((id) => hub.request({ ...fields, id })));
      await worker.close();
      await poll(async () => (await find(hub, {})).length === 2);
    },
    read: ({ hub }) => Promise.all(filters.map((filter) => find(hub, filter))),
    async resume({ hub }) {
      await hub.work(to, () => 'paid');
      await hub.request({ ...fields, id: 'later' });
      await poll(async () => (await find(hub, {})).length === 3);
    },
  };
};

/** Summaries that are so large that the index keeps them in files, from level 4 on. */
const summaryFiles: Feature = ({ to }) => {
  const long = (end: string): string => end.padStart(12_000, 'Lorem ipsum. ');
  const find = async (hub: Hub, text: string) =>
    (await hub.call(Broker.method.searchTasks, { mailbox: to, text, ignoreCase: true })).records;
  return {
    async store({ hub }) {
      const worker = await hub.work(to, ({ id }) => long(`Result ${id}`));
      for (const id of ['one', 'two']) await hub.request({ to, id, payload: long(`Payload ${id}`) });
      await worker.close();
      await poll(async () => (await find(hub, 'result')).length === 2);
    },
    read: ({ hub }) => Promise.all(['payload one', 'result two'].map((text) => find(hub, text))),
    async resume({ hub }) {
      await hub.work(to, ({ id }) => long(`Result ${id}`));
      await hub.request({ to, id: 'three' });
      await poll(async () => (await find(hub, 'result')).length === 3);
    },
  };
};

/** The status of a finished erasure, from level 4 on. */
export const erasures: Feature<string> = ({ to }) => {
  return {
    async store({ hub }) {
      for (const id of ['erased', 'kept'])
        await hub.publish({ to, id, contextId: `${id} in ${to}`, requester: '' });
      const { id, tasks } = await hub.erase({ contextId: `erased in ${to}` }, { until: 'done' });
      expect(tasks).toBe(1);
      return id;
    },
    async read({ hub }, id) {
      // These two are derived for each call, so they are no stored data.
      const { outOfReach: _, warnings, ...stored } = (await hub.getErasure(id))!;
      return {
        ...stored,
        warnings: warnings.filter(
          (text) => !/^the (files of the NATS servers|broker has release 0\.3\.0)/.test(text),
        ),
      };
    },
    async resume({ hub }) {
      expect(await Array.fromAsync(hub.listTasks({ mailbox: to }))).toMatchObject([{ id: 'kept' }]);
    },
  };
};

/** The features of a release that its index stores. */
export function indexedFeaturesOf({ level }: Release): Features {
  return { search, ...(level >= 4 && { summaryFiles }) };
}
