/** Every way to count or list the tasks of a mailbox gives the same answer. */
import { setImmediate } from 'node:timers/promises';
import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { BulkOperations } from '../../../../../src/broker/admin/bulk-operations.ts';
import { MailboxList } from '../../../../../src/broker/queries/mailboxes/list.ts';
import { countMailboxes } from '../../../../../src/broker/queries/overview/mailbox-counter.ts';
import { MailboxCounts } from '../../../../../src/broker/queries/mailboxes/counts.ts';
import { mailboxTotals } from '../../../../../src/broker/queries/mailboxes/totals.ts';
import { ShardLoad } from '../../../../../src/broker/scans/shard-load.ts';
import { ShardTasks } from '../../../../../src/broker/queries/tasks/shard-tasks.ts';
import { stateOf } from '../../../../../src/broker/tasks/views.ts';
import {
  ListMailboxesRequestSchema,
  PurgeMailboxRequestSchema,
} from '../../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { ListTasksRequestSchema, TaskState } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { SimBrokers } from '../../../../support/sim/fakes/sim-brokers.ts';

const MAILBOX = 'type:ocr';

/** Brokers with ten queued tasks, and the queries of the first one. */
function setUp(ids: string[], fields = {}) {
  const world = new SimBrokers(8);
  const { clock } = world;
  const [first] = world.start(...ids).map(({ broker }) => ({
    broker,
    mailboxes: new MailboxList(broker, clock),
    counts: new MailboxCounts(broker),
    tasks: new ShardTasks(broker, clock),
    bulk: new BulkOperations(broker, clock),
  }));
  const { broker, mailboxes, counts, tasks, bulk } = first!;
  const client = world.brokers[0]!.connect({ hello: { incarnation: 1 } });
  const published = Array.from({ length: 10 }, (_, index) => ({ id: `${index}`, to: MAILBOX, ...fields }));
  client.send({ publish: [{ batch: 1n, tasks: published }] });
  clock.advance(100);
  return {
    world,
    broker,
    client,
    rows: async () =>
      (await mailboxes.list({ namespace: '', request: create(ListMailboxesRequestSchema) })).mailboxes,
    card: async () => (await counts.of([MAILBOX])).views[0],
    list: (page = {}) =>
      tasks.list({ namespace: '', request: create(ListTasksRequestSchema, { mailbox: MAILBOX, ...page }) }),
    purge: () => bulk.purge(create(PurgeMailboxRequestSchema, { mailbox: MAILBOX })),
    place(spread: number): void {
      const { version } = broker.shardMap.layout.rules;
      const rules = [{ pool: 'default', taskTypes: 'ocr', spread }];
      broker.cluster.place({ version, defaultPool: 'default', rules }, (error) =>
        expect(error).toBeUndefined(),
      );
      world.until(() => broker.shardMap.layout.rules.version > version);
    },
    async settled<T>(promise: Promise<T>): Promise<T> {
      let isSettled = false;
      void promise.finally(() => (isSettled = true)).catch(() => {});
      for (await setImmediate(); !isSettled; await setImmediate()) clock.advance(2);
      return promise;
    },
  };
}

test('a task counts as running before its lease is written, and never as queued again', async () => {
  const { world, broker, client, rows, card } = setUp(['a']);
  const { clock } = world;
  client.send({ attach: [{ attachment: 1, mailbox: MAILBOX, window: 3 }] });
  world.until(() => client.deliveries.length === 3);
  const owner = broker.ownerOf(MAILBOX)!;
  const id = owner.state.mailboxes.find(MAILBOX);
  expect(owner.state.mailboxes.leased[id]).toBe(0);
  expect(await rows()).toMatchObject([{ queued: 7n, delayed: 0n, running: 3n }]);
  expect(await card()).toMatchObject({ queued: 7n, running: 3n });
  expect(await mailboxTotals(broker.owners, clock)).toMatchObject({ queued: 7, active: 3 });
  expect((await countMailboxes(broker, clock)).get('')!.totals).toMatchObject({ queued: 7, running: 3 });

  const slot = [...owner.state.tasks.slots()].find((one) => owner.queues.leaseTable.isLeased(one))!;
  owner.tasks.transitions.succeed(slot, 'ann', undefined, clock.now());
  const load = new ShardLoad(owner);
  expect([load.queued(id), load.delayed(id), load.running(id)]).toEqual([7, 0, 2]);
  expect(stateOf(owner, slot, clock.now())).toBe(TaskState.RUNNING);
});

test('the metrics and the overview both count tasks that wait for a serial key as unserved', async () => {
  const { world, broker } = setUp(['a'], { serialKey: 'k' });
  const { unserved } = await mailboxTotals(broker.owners, world.clock);
  const { attention } = (await countMailboxes(broker, world.clock)).get('')!;
  expect([unserved, attention.unserved.tasks]).toEqual([10, 10]);
});

test('tasks that still run in a former partition are counted', async () => {
  const { world, client, card, place, settled } = setUp(['a', 'b']);
  place(4);
  world.clock.advance(3000);
  client.send({ attach: [{ attachment: 1, mailbox: MAILBOX, window: 100 }] });
  world.until(() => client.deliveries.length === 10);
  place(1);
  world.clock.advance(3000);
  expect(await settled(card())).toMatchObject({ queued: 0n, running: 10n, workers: 1 });
});

test.each([0, 2, 4, 6])('lists, counts and purges have every task %i ms into a migration', async (ms) => {
  const { world, rows, card, list, purge, place, settled } = setUp(['a', 'b']);
  place(4);
  world.clock.advance(ms);
  const [listed, counted, { tasks }] = await settled(Promise.all([rows(), card(), list()]));
  const queued = listed.reduce((sum, row) => sum + row.queued, 0n);
  expect([queued, counted!.queued, tasks.length]).toEqual([10n, 10n, 10]);
  place(1);
  world.clock.advance(ms);
  expect(await settled(purge())).toMatchObject({ purged: 10n });
});

test('a list fails instead of missing the tasks that migrate between two of its pages', async () => {
  const { list, place, settled } = setUp(['a', 'b']);
  for (const spread of [4, 1]) {
    const { nextPageToken: pageToken } = await settled(list({ pageSize: 4 }));
    expect((await settled(list({ pageToken }))).tasks).toHaveLength(6);
    place(spread);
    await expect(settled(list({ pageToken }))).rejects.toThrow('list again from the first page');
  }
});
