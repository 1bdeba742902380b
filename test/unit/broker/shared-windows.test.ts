import { describe, expect, test } from '@jest/globals';
import { Throttles } from '../../../src/core/throttles.ts';
import { SlotChange } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { NamespaceMapper } from '../../../src/wire/native/namespace-mapper.ts';
import { UNRESTRICTED_CALLER } from '../../support/brokers/api.ts';
import type { SimBrokersOptions } from '../../support/sim/fakes/sim-brokers.ts';
import { CAPABILITY, SplitCapability } from '../../support/sim/traffic/split-capability.ts';

function setUp(options: SimBrokersOptions = {}, caller = UNRESTRICTED_CALLER) {
  const world = new SplitCapability(options, caller);
  const [a, b, c] = world.brokers;
  const held = () => world.workers.map((worker) => worker.held.size);
  return { world, a, b, c, held };
}

/** Counts the bytes on links while time passes. */
function linkBytes(world: SplitCapability, ms: number): number {
  let sum = 0;
  world.bus.sent = (_from, subject, bytes) => (sum += subject.startsWith('link.') ? bytes.length : 0);
  world.pass(ms);
  return sum;
}

describe('slow tasks', () => {
  test('a burst spreads over all workers, although a local one has room for it', () => {
    const { world, a, b, c, held } = setUp();
    for (const gateway of [a, b, c, c]) world.addWorker(gateway, 100);
    world.publish(a, 40);
    world.pass(100);
    expect(held()).toEqual([10, 10, 10, 10]);
  });

  test('tasks that arrive one by one leave no worker with much more than twice the load of another', () => {
    const { world, a, b, c, held } = setUp();
    for (const gateway of [a, b, c]) world.addWorker(gateway, 100);
    for (let left = 40; left > 0; left--) {
      world.publish(a, 1);
      world.pass(20);
    }
    expect(held().reduce((sum, count) => sum + count)).toBe(40);
    expect(Math.max(...held())).toBeLessThanOrEqual(2 * Math.min(...held()) + 1);
  });

  test('tasks stay local while the brokers have similar loads', () => {
    const { world, a, b, c } = setUp();
    for (const gateway of [a, b, c]) world.addWorker(gateway, 100);
    for (let left = 10; left > 0; left--) {
      const jobs = [a, b, c].flatMap((owner) => world.publish(owner, 1));
      world.pass(20);
      expect(jobs.map(({ worker }) => worker?.gateway.broker.id)).toEqual(['a', 'b', 'c']);
    }
  });

  test('a task finds the only idle worker among many busy ones', () => {
    const { world, a, b, c } = setUp();
    const workers = Array.from({ length: 60 }, () => world.addWorker(a, 1));
    world.publish(b, 60);
    world.pass(100);
    workers[57].finish();
    world.pass(20);
    const [job] = world.publish(c, 1);
    world.pass(50);
    expect(workers.indexOf(job.worker!)).toBe(57);
  });

  test('a task goes to the remote worker that had its key, although a local one is idle', () => {
    const { world, a, b } = setUp();
    const first = world.addWorker(b, 1);
    world.publish(a, 1, { affinityKey: 'chat', workMs: 1 });
    world.pass(50);
    const second = world.addWorker(a, 1);
    const jobs = world.publish(a, 2, { affinityKey: 'chat' });
    world.pass(50);
    expect(jobs.map(({ worker }) => [first, second].indexOf(worker!))).toEqual([0, 1]);
  });

  test.each(['a', 'b'] as const)(
    'a handler at broker %s lends its slot while it waits for sub-tasks',
    (at) => {
      const fixture = setUp();
      const { world, a, c } = fixture;
      const worker = world.addWorker(fixture[at], 1);
      world.publish(a, 1);
      world.pass(50);
      world.publish(c, 2);
      world.pass(50);
      worker.limit = 2;
      const { lease } = worker.client.deliveries[0];
      worker.client.send({
        write: [{ batch: 1n, writes: [{ lease, number: 1, slot: SlotChange.RELEASE }] }],
      });
      world.pass(50);
      expect(worker.held.size).toBe(2);
    },
  );
});

describe('quick tasks', () => {
  test('tasks stay with a local worker that keeps up, and cause no traffic between brokers', () => {
    const { world, a, b } = setUp();
    const local = world.addWorker(a, 50);
    world.addWorker(b, 50);
    world.publish(a, 40, { workMs: 1 });
    world.pass(200);
    const jobs = world.publish(a, 20, { workMs: 1 });
    expect(linkBytes(world, 50)).toBe(0);
    expect(jobs.every(({ worker }) => worker === local)).toBe(true);
  });

  test('an adaptive window grows with the tasks of a remote partition', () => {
    const { world, a, b } = setUp();
    const worker = world.addWorker(a, 0);
    let most = 0;
    world.delivered = () => (most = Math.max(most, worker.held.size));
    world.publish(b, 100, { workMs: 300 });
    world.pass(100);
    expect(most).toBe(10);
    world.pass(1500);
    expect(most).toBeGreaterThan(15);
  });

  test('a fairness key is served although another partition has an older backlog', () => {
    const { world, a, b, c } = setUp();
    world.addWorker(a, 1);
    world.publish(b, 100, { workMs: 100 });
    world.pass(1000);
    const [job] = world.publish(c, 1, { fairnessKey: 'small', workMs: 100 });
    world.pass(350);
    expect(job.worker).toBeDefined();
  });

  test('a task from before the clock was set back is not overtaken by all later ones', () => {
    const { world, a, b } = setUp();
    world.clock.set(3_600_000);
    const [job] = world.publish(b, 1);
    world.pass(0);
    world.clock.set(-3_600_000);
    world.publish(a, 20, { workMs: 50 });
    world.pass(50);
    world.addWorker(a, 1);
    world.pass(200);
    expect(job.worker).toBeDefined();
  });

  test('a second tenant, whose deliveries wait for their rounds, fills a remote window', () => {
    const caller = { ...UNRESTRICTED_CALLER, names: NamespaceMapper.of('acme') };
    const { world, a, b, held } = setUp({}, caller);
    world.addWorker(a, 15);
    world.publish(b, 20, { payload: new Uint8Array(40_000) });
    world.pass(100);
    expect(held()).toEqual([15]);
  });
});

test('a task that no worker accepts neither blocks other types nor causes traffic', () => {
  const { world, a, b, c } = setUp();
  const workers = [world.addWorker(a, 2, ['png']), world.addWorker(b, 2, ['pdf'])];
  world.pass(1000);
  const idle = linkBytes(world, 6000);
  const jobs = ['gif', 'png', 'pdf', 'png', 'png', 'pdf'].flatMap((type) =>
    world.publish(c, 1, { type, workMs: 10 }),
  );
  world.pass(100);
  expect(jobs.map(({ worker }) => workers.indexOf(worker!))).toEqual([-1, 0, 1, 0, 0, 1]);
  expect(linkBytes(world, 6000)).toBeLessThanOrEqual(1.2 * idle);
});

test('a task that waits for the only worker of its type does not starve beside an idle worker of another type', () => {
  const { world, a, b } = setUp();
  world.addWorker(a, 1, ['png']);
  world.addWorker(a, 1, ['pdf']);
  world.publish(b, 20, { type: 'png', workMs: 50 });
  world.pass(20);
  const [job] = world.publish(a, 1, { type: 'png' });
  world.pass(200);
  expect(job.worker).toBeDefined();
});

test('a partition keeps its turn while it asks for a shared limit', () => {
  const throttles = new Throttles([{ mailboxes: CAPABILITY, max: 100, perMs: 0, shared: 'api' }]);
  const { world, a, c } = setUp({ throttles });
  world.addWorker(c, 1);
  const earlier = world.publish(a, 6, { workMs: 400 });
  world.pass(1000);
  world.publish(c, 6, { workMs: 400 });
  world.pass(1300);
  expect(earlier.filter(({ worker }) => !worker)).toEqual([]);
});

test.each([{}, { shared: 'api' }])(
  'a limit %j below the window lets the tasks of all partitions run one by one',
  (name) => {
    const throttles = new Throttles([{ mailboxes: CAPABILITY, max: 1, perMs: 0, ...name }]);
    const { world, a, b, c, held } = setUp({ throttles });
    const worker = world.addWorker(a, 3);
    const jobs = [b, c].flatMap((owner) => world.publish(owner, 2));
    for (let left = jobs.length; left > 0; left--) {
      world.pass(200);
      expect(held()).toEqual([1]);
      worker.finish();
    }
    expect(jobs.filter(({ isDone }) => !isDone)).toEqual([]);
  },
);

test('a changed window applies to all partitions together', () => {
  const { world, a, held } = setUp();
  const worker = world.addWorker(a, 2);
  for (const owner of world.brokers) world.publish(owner, 5);
  world.pass(50);
  worker.resize(7);
  world.pass(50);
  expect(held()).toEqual([7]);
  worker.resize(1);
  worker.finish();
  world.pass(50);
  expect(held()).toEqual([1]);
});
