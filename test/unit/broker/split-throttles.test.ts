import { expect, test } from '@jest/globals';
import { DEFAULT_POOL } from '../../../src/core/placement/pools.ts';
import { Throttles } from '../../../src/core/throttles.ts';
import { CAPABILITY, SplitCapability } from '../../support/sim/traffic/split-capability.ts';

function setUp(perMs: number, options = {}) {
  const world = new SplitCapability({
    throttles: new Throttles([{ mailboxes: CAPABILITY, max: 2, perMs, ...options }]),
  });
  const [a] = world.brokers;
  const setSpread = (spread: number): void => {
    const { version } = a.broker.shardMap.layout.rules;
    const rules = [{ pool: DEFAULT_POOL, taskTypes: '*', spread }];
    a.broker.cluster.place({ version, defaultPool: DEFAULT_POOL, rules }, () => {});
    world.pass(5000);
  };
  return { world, a, setSpread };
}

test.each([
  ['concurrency', 1, 6, 0],
  ['rate', 1, 6, 3_600_000],
  ['concurrency', 2, 6, 0],
  ['rate', 2, 6, 3_600_000],
  ['concurrency', 6, 1, 0],
  ['rate', 6, 1, 3_600_000],
])('a %s limit holds while the spread of its capability goes from %i to %i', (_, spread, next, perMs) => {
  const { world, a, setSpread } = setUp(perMs);
  setSpread(spread);
  const worker = world.addWorker(a, 20);
  const [partition] = a.broker.shardMap.partitions(CAPABILITY);
  world.publish(
    world.brokers.find(({ broker }) => broker.ownerOf(partition!))!,
    20,
  );
  world.pass(5000);
  expect(worker.held.size).toBe(2);
  setSpread(next);
  expect(worker.held.size).toBe(2);
  worker.finish();
  world.pass(2000);
  expect(worker.held.size).toBe(perMs === 0 ? 2 : 0);
});

test('a partition with one task does not wait for the backlog of another', () => {
  const { world, a } = setUp(0);
  world.addWorker(a, 20);
  world.publish(a, 200, { workMs: 200 });
  world.pass(5000);
  const [job] = world.publish(world.brokers[1], 1);
  world.pass(1000);
  expect(job.worker).toBeDefined();
});

test.each([
  ['concurrency', 0, 2],
  ['rate', 3_600_000, 0],
])('a %s limit per key is exact across partitions, and while their number changes', (_, perMs, later) => {
  const { world, a, setSpread } = setUp(perMs, { isPerKey: true });
  const worker = world.addWorker(a, 20);
  const publish = (fairnessKey: string) =>
    world.brokers.flatMap((broker) => world.publish(broker, 4, { fairnessKey }));
  const customers = [publish('acme'), publish('globex')];
  const held = () =>
    customers.map((jobs) => [...worker.held.values()].filter((job) => jobs.includes(job)).length);
  world.pass(5000);
  expect(held()).toEqual([2, 2]);
  for (const spread of [1, 6]) {
    setSpread(spread);
    expect(held()).toEqual([2, 2]);
  }
  worker.finish();
  world.pass(2000);
  expect(held()).toEqual([later, later]);
});
