/** Property tests: whatever state a task is in, every path that serializes the task restores that state. */
import { crc32 } from 'node:zlib';
import { expect, test } from '@jest/globals';
import { BatchAck } from '../../src/broker/ingress/batch-ack.ts';
import { TaskImporter } from '../../src/broker/ingress/task-importer.ts';
import { exportTask } from '../../src/broker/queries/backup/task-export.ts';
import type { CompactionPolicy } from '../../src/broker/owner/log/compactor.ts';
import { Compactor } from '../../src/broker/owner/log/compactor.ts';
import { Replayer } from '../../src/broker/owner/log/replay.ts';
import { NO_LISTENER } from '../../src/broker/owner/log/state-listener.ts';
import { fieldsOf } from '../../src/broker/owner/base/task-fields.ts';
import { DEFAULT_POOL } from '../../src/core/placement/pools.ts';
import { ShardState } from '../../src/core/shard/state.ts';
import { Kind } from '../../src/core/shard/task-table.ts';
import { NO_HISTORY } from '../../src/history/history.ts';
import { idKey } from '../../src/std/hash/id-hash.ts';
import { TextCache } from '../../src/wire/codec/text-cache.ts';
import { EAGER } from '../support/fixtures/maintenance-fixture.ts';
import { RandomTasks } from '../support/sim/traffic/random-tasks.ts';
import type { TaskView } from '../support/sim/checkers/task-view.ts';
import { viewOf, withoutLease, withoutWriterLease } from '../support/sim/checkers/task-view.ts';

const SEEDS = Array.from({ length: 6 }, (_, index) => index + 1);
const OFFLOADED = SEEDS.slice(0, 4).map((seed) => ({ seed, isLarge: true, cacheBytes: 1024 }));
const CASES = [...SEEDS.map((seed) => ({ seed, cacheBytes: Infinity })), ...OFFLOADED];

test('the random tasks cover every state, with and without events, saved states and inputs', () => {
  const views = SEEDS.flatMap((seed) => Object.values(viewsOf(new RandomTasks({ seed }))));
  const kinds = views.map(
    ({ state, stream }) => `${state} ${stream?.saved !== undefined} ${!!stream?.inputs.length}`,
  );
  expect(new Set(kinds).size).toBe(4 * 2 * 2);
  expect(views.some(({ stream }) => stream === undefined)).toBe(true);
  const failed = views.filter(({ failures }) => failures);
  expect(new Set(failed.map(({ stream }) => stream === undefined)).size).toBe(2);
});

test('the offloaded tasks cover every state, with entries, events and saved states in packs', () => {
  const kinds = OFFLOADED.flatMap((options) => {
    const { state } = new RandomTasks(options).owner;
    return taskSlots(state).flatMap((slot) =>
      Object.entries(state.offloadedOf(slot) ?? {})
        .filter(([, offloaded]) => offloaded)
        .map(([part]) => `${state.tasks.state[slot]} ${part}`),
    );
  });
  expect(new Set(kinds).size).toBe(4 * 3);
});

test.each(OFFLOADED)('every task is the same with and without offloading (seed $seed)', (options) => {
  const inMemory = new RandomTasks({ ...options, cacheBytes: Infinity });
  expect(viewsOf(new RandomTasks(options))).toEqual(viewsOf(inMemory));
});

test.each(OFFLOADED)('every task survives the rewriting of sparse packs (seed $seed)', (options) => {
  const tasks = new RandomTasks({ ...options, count: 60, cacheBytes: 256 * 1024, history: NO_HISTORY });
  const { owner, cluster } = tasks;
  const { state } = owner;
  const isGarbage = (slot: number): boolean => slot % 3 > 0;
  for (const slot of taskSlots(state).filter(isGarbage)) owner.tasks.repairs.purge(slot, cluster.clock.now());
  cluster.clock.advance(100);
  const ranges = () => taskSlots(state).map((slot) => state.offloadedOf(slot));
  const before = { views: viewsOf(tasks), ranges: ranges() };
  cluster.clock.advance(120_000);
  expect(ranges()).not.toEqual(before.ranges);
  expect(viewsOf(tasks, [replay(tasks)])).toEqual(before.views);
});

test.each(CASES)(
  'every task and pending record survives copy-forward (seed $seed, cache $cacheBytes)',
  (options) => {
    const tasks = new RandomTasks(options);
    const before = { views: viewsOf(tasks), records: recordsOf(tasks.states) };
    const { last } = tasks.extent;
    tasks.addGarbage();
    compactUntil(tasks, EAGER, () => tasks.extent.first > last);
    const restored = [replay(tasks)];
    expect({ views: viewsOf(tasks, restored), records: recordsOf(restored) }).toEqual(before);
  },
);

test.each(CASES)(
  'every task and pending record survives a checkpoint and a truncation (seed $seed, cache $cacheBytes)',
  (options) => {
    const tasks = new RandomTasks(options);
    const before = { views: viewsOf(tasks), records: recordsOf(tasks.states) };
    const { first } = tasks.extent;
    compactUntil(tasks, { ...EAGER, garbageBytes: Infinity }, () => tasks.extent.first > first);
    const restored = [replay(tasks)];
    expect({ views: viewsOf(tasks, restored), records: recordsOf(restored) }).toEqual(before);
  },
);

test.each(CASES)(
  'every task survives a migration to another shard (seed $seed, cache $cacheBytes)',
  (options) => {
    const tasks = new RandomTasks(options);
    const { broker, owner, cluster } = tasks;
    const before = viewsOf(tasks, tasks.states, withoutWriterLease);
    const rules = [{ pool: DEFAULT_POOL, taskTypes: '*', spread: 4 }];
    broker.cluster.place({ version: 0, defaultPool: DEFAULT_POOL, rules }, () => {});
    cluster.clock.advance(1000);
    expect(Object.keys(viewsOf(tasks, [owner.state])).length).toBeLessThan(Object.keys(before).length);
    expect(viewsOf(tasks, tasks.states, withoutWriterLease)).toEqual(before);
  },
);

test.each(CASES)(
  'every task survives export and import, except for its lease (seed $seed, cache $cacheBytes)',
  (options) => {
    const source = new RandomTasks(options);
    const target = new RandomTasks({ ...options, count: 0 });
    const { ingress, shardMap, log } = target.broker;
    const importer = new TaskImporter(log.generation, shardMap);
    const { state } = source.owner;
    const now = source.cluster.clock.now();
    for (const slot of taskSlots(state)) {
      exportTask(source.owner, slot, { generation: source.broker.log.generation, now }, (error, task) => {
        if (error) throw error;
        ingress.import(importer.convert(task), 0, new BatchAck(1, () => {}));
      });
    }
    source.cluster.clock.advance(100);
    target.cluster.clock.advance(100);
    const exported = (view: TaskView): TaskView => withoutLease(view, now);
    expect(viewsOf(target, target.states, exported)).toEqual(viewsOf(source, source.states, exported));
  },
);

/** The views of all tasks and dead letters, by id. */
function viewsOf(
  source: RandomTasks,
  states = source.states,
  map = (view: TaskView) => view,
): Record<string, TaskView> {
  return Object.fromEntries(
    states.flatMap((state) =>
      taskSlots(state).map((slot) => [
        fieldsOf(state, slot).id,
        map(viewOf(state, slot, (range) => source.read(state, range))),
      ]),
    ),
  );
}

function taskSlots({ tasks }: ShardState): number[] {
  return [...tasks.slots()].filter((slot) => tasks.kind[slot] === Kind.task);
}

/** The pending records of ended tasks, by id. */
function recordsOf(states: readonly ShardState[]): Record<string, string> {
  const records = states.flatMap((state) => [...state.records.values()]);
  return Object.fromEntries(records.map(({ id, sequence, bytes }) => [id, `${sequence} ${crc32(bytes)}`]));
}

function compactUntil(
  { owner, cluster }: RandomTasks,
  policy: Partial<CompactionPolicy>,
  done: () => boolean,
): void {
  const compactor = new Compactor(owner, cluster.log, cluster.clock, policy);
  for (let round = 0; round < 200 && !done(); round++) {
    compactor.run();
    cluster.clock.advance(20);
  }
  expect(done()).toBe(true);
}

/** The state of the tasks' shard, from what is left of its log. */
function replay({ owner, cluster: { log, clock } }: RandomTasks): ShardState {
  const state = new ShardState(log.shards);
  const replayer = new Replayer(state, new TextCache(64), idKey(log.generation));
  const reading = log.read(owner.shard, log.extent(owner.shard).first, {
    onRecord: (sequence, subject, bytes) => replayer.apply(sequence, subject, bytes),
    caughtUp: () => replayer.goLive(NO_LISTENER),
    failed: (error) => {
      throw error;
    },
  });
  clock.advance(10);
  reading.stop();
  return state;
}
