import { setImmediate } from 'node:timers/promises';
import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import type { ShardPage } from '../../../../../src/broker/queries/tasks/shard-tasks.ts';
import { ShardTasks } from '../../../../../src/broker/queries/tasks/shard-tasks.ts';
import type { TaskView } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import {
  ListTasksRequestSchema,
  SearchTasksRequestSchema,
  TaskState,
} from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { SeededRandom } from '../../../../support/random.ts';
import { SimBrokers } from '../../../../support/sim/fakes/sim-brokers.ts';

const MAILBOXES = ['a', 'b', 'c', 'd', 'e'];

/** Two brokers, and functions that read all pages through one of them. */
function setUp(shards: number) {
  const world = new SimBrokers(shards);
  const brokers = world.start('one', 'two');
  const queries = brokers.map(({ broker }) => new ShardTasks(broker, world.clock));
  async function allPages(read: (pageToken: string) => Promise<ShardPage>): Promise<TaskView[]> {
    const views: TaskView[] = [];
    let pageToken = '';
    do {
      const reading = read(pageToken);
      while (!(await Promise.race([reading, setImmediate()]))) world.clock.advance(2);
      const page = await reading;
      views.push(...page.tasks.map(({ view }) => view));
      pageToken = page.nextPageToken;
    } while (pageToken !== '');
    return views;
  }
  return {
    world,
    client: brokers[0]!.connect({ hello: { incarnation: 1 } }),
    list: (filter: object, via = 0) =>
      allPages((pageToken) =>
        queries[via]!.list({
          namespace: '',
          request: create(ListTasksRequestSchema, { ...filter, pageToken }),
        }),
      ),
    search: (filter: object) =>
      allPages((pageToken) =>
        queries[0]!.search({
          namespace: '',
          request: create(SearchTasksRequestSchema, { ...filter, pageToken }),
        }),
      ),
  };
}

function idsOf(tasks: readonly { id: string }[]): string[] {
  return tasks.map(({ id }) => id);
}

test.each([1, 2, 3])(
  'pages have each matching task once and in order, in reused slots: seed %i',
  async (seed) => {
    const random = new SeededRandom(seed);
    const { world, client, list, search } = setUp(4);
    const { broker } = world.brokers[0]!;
    const oldestFirst: { id: string; to: string; type: string }[] = [];
    for (let batch = 1; batch <= 150; batch++) {
      const task = { id: `${batch}`, to: MAILBOXES[random.below(5)]!, type: `type${random.below(2)}` };
      client.send({ publish: [{ batch: BigInt(batch), tasks: [task] }] });
      oldestFirst.push(task);
      world.clock.advance(20);
      const [ended] = random.chance(0.6) ? oldestFirst.splice(random.below(oldestFirst.length), 1) : [];
      if (ended) broker.cancel(ended.to, ended.id, '', (error) => expect(error).toBeUndefined());
      world.clock.advance(20);
    }

    for (const { mailbox = '', type = '' } of [{}, { type: 'type1' }, { mailbox: 'c' }]) {
      const filter = { mailbox, type, pageSize: 1 + random.below(6) };
      const matching = oldestFirst.filter(
        (task) => task.to.startsWith(mailbox) && task.type.startsWith(type),
      );
      const byShard = matching.toSorted((a, b) => broker.shardOf(a.to) - broker.shardOf(b.to));
      expect(matching.length).toBeGreaterThan(filter.pageSize);
      expect(idsOf(await list(filter))).toEqual(idsOf(byShard));
      expect(idsOf(await search(filter))).toEqual(idsOf(matching.toReversed()));
    }
  },
);

test('a list by serial key has the unfinished tasks of that key, also while they change partitions', async () => {
  const { world, client, list } = setUp(4);
  const { broker } = world.brokers[0]!;
  const mailbox = 'type:chat';
  const tasks = ['a1', 'b1', 'a2', 'a3', 'a4'].map((id) => ({ to: mailbox, id, serialKey: id[0] }));
  client.send({ publish: [{ batch: 1n, tasks: [...tasks, { to: 'other', id: 'a5', serialKey: 'a' }] }] });
  world.clock.advance(100);
  broker.cancel(mailbox, 'a3', '', (error) => expect(error).toBeUndefined());
  world.clock.advance(100);
  expect(idsOf(await list({ serialKey: 'a' })).sort()).toEqual(['a1', 'a2', 'a4', 'a5']);
  for (const [version, spread] of [4, 7, 1].entries()) {
    const rules = [{ pool: 'default', taskTypes: 'chat', spread }];
    broker.cluster.place({ version, defaultPool: 'default', rules }, () => {});
    world.until(() => broker.shardMap.layout.rules.version > version);
    expect(idsOf(await list({ mailbox, serialKey: 'a', pageSize: 2 }))).toEqual(['a1', 'a2', 'a4']);
  }
});

test('a list and a search both find a short task as running until its end is committed', async () => {
  const { world, client, list, search } = setUp(1);
  const attach = [{ attachment: 1, mailbox: 'a', window: 1 }];
  client.send({ attach, publish: [{ batch: 1n, tasks: [{ id: 'short', to: 'a' }] }] });
  world.until(() => client.deliveries.length === 1);
  const owner = world.ownerOf('a').broker.ownerOf('a')!;
  const [slot] = owner.state.tasks.slots();
  owner.tasks.transitions.succeed(slot!, 'ann', undefined, world.clock.now());
  const filter = { mailbox: 'a', states: [TaskState.RUNNING] };
  expect((await Promise.all([list(filter), search(filter)])).map(idsOf)).toEqual([['short'], ['short']]);
});

test('any broker lists all tasks, however large their progress is', async () => {
  const { world, client, list } = setUp(1);
  const attach = [1, 2].map((attachment) => ({ attachment, mailbox: `${attachment}`, window: 100 }));
  client.send({ attach });
  for (const { mailbox: to } of attach) {
    client.send({ publish: [{ batch: BigInt(to), tasks: Array.from({ length: 100 }, () => ({ to })) }] });
    world.clock.advance(100);
  }
  for (const { lease } of client.deliveries)
    client.send({ progress: [{ lease, message: 'thinking '.repeat(7000) }] });
  world.clock.advance(100);

  for (const via of [0, 1]) expect(new Set(idsOf(await list({ pageSize: 1000 }, via))).size).toBe(200);
});
