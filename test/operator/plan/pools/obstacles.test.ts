import { describe, expect, test } from '@jest/globals';
import { SeededRandom } from '../../../support/random.ts';
import { SimulatedCluster } from '../simulated-cluster.ts';

const [OLD, NEW] = ['agenthub:1', 'agenthub:2'];
/** Seeds of clusters with external NATS. */
const [MANUAL, AUTO] = [3, 12];

function run(world: SimulatedCluster, seconds: number): void {
  for (let passed = 0; passed < seconds; passed += 2) world.tick();
  expect([...world.violations]).toEqual([]);
}

function running(replicas: number, seed = MANUAL): SimulatedCluster {
  const world = new SimulatedCluster(seed);
  world.change({ replicas, update: { progressDeadlineSeconds: 30 } });
  run(world, 12);
  world.actions = [];
  return world;
}

const readyImages = ({ pods }: SimulatedCluster): string[] =>
  pods.filter(({ ready }) => ready).map(({ image }) => image);

describe.each(['refused', 'unschedulable'] as const)('if further pods are %s', (others) => {
  function cramped(brokers: number, replicas: number): SimulatedCluster {
    const world = running(1);
    world.room = { brokers, others };
    world.change({ replicas });
    run(world, 12);
    return world;
  }

  test('autoscaling gives them up after the peak', () => {
    const world = running(2, AUTO);
    const scaleDown = { stabilizationWindowSeconds: 10, policies: [] };
    const setTarget = (tasksPerSecond: number): void =>
      world.change({ autoscaling: { mode: 'Auto', targets: { tasksPerSecond, cpuPercent: 0 }, scaleDown } });
    world.room = { brokers: 2, others };
    setTarget(45);
    run(world, 10);
    expect(world.status).toMatchObject({ desiredBrokers: 3, phase: 'Degraded' });
    setTarget(90);
    run(world, 40);
    expect(world.status).toMatchObject({ desiredBrokers: 2, phase: 'Ready' });
  });

  test('the pool shrinks, although a surplus broker has the room of one that stays', () => {
    const world = cramped(2, 3);
    expect(world.pods.filter(({ ready }) => ready).map(({ ordinal }) => ordinal)).toEqual([0, 2]);
    world.change({ replicas: 2 });
    run(world, 40);
    expect(world.status?.phase).toBe('Ready');
  });

  test.each([
    [2, 3],
    [3, 6],
  ])('%i of %i brokers are updated, and the pool grows when it can', (brokers, replicas) => {
    const world = cramped(brokers, replicas);
    world.change({ image: NEW });
    const phasesWhileLimited = new Set();
    for (let passed = 0; passed < 170; passed += 2) {
      run(world, 2);
      if (world.status?.pools?.[0]?.update?.limited) phasesWhileLimited.add(world.status.phase);
    }
    expect([...phasesWhileLimited]).toEqual(['Degraded']);
    expect(readyImages(world)).toEqual(Array(brokers).fill(NEW));
    expect(world.status?.phase).toBe('Degraded');
    world.room = undefined;
    run(world, 12);
    expect(readyImages(world)).toEqual(Array(replicas).fill(NEW));
  });

  test('a scale-up during an update does not stop it', () => {
    const world = running(3);
    world.room = { brokers: 3, others };
    world.change({ image: NEW });
    run(world, 12);
    world.change({ replicas: 4 });
    run(world, 150);
    expect(readyImages(world)).toEqual([NEW, NEW, NEW]);
  });

  test.each([4, 5])('an update without replacements costs one of four brokers (%i desired)', (replicas) => {
    const world = running(4);
    world.room = { brokers: 0, others };
    world.change({ image: NEW, replicas });
    run(world, 100);
    expect(readyImages(world)).toEqual([OLD, OLD, OLD]);
    expect(world.status?.phase).toBe('Degraded');
  });

  test.each([{ replicas: 1 }, { image: NEW }])('the last of two brokers stays after %j', (change) => {
    const world = running(2);
    world.room = { brokers: 0, others };
    world.pods = world.pods.filter(({ ordinal }) => ordinal === 1);
    world.change(change);
    run(world, 60);
    expect(readyImages(world)).toEqual([OLD]);
  });
});

describe.each([
  ['a current broker', true],
  ['a broker that does not report its registration', false],
])('%s that is ready, but not registered', (_, reportsRegistration) => {
  test.each([
    ['delays an update', { image: NEW }, 0, [NEW, NEW]],
    ['delays a scale-down', { replicas: 1 }, 0, [OLD]],
    ['cancels the drain of an update', { image: NEW }, 4, [NEW, NEW]],
    ['cancels the drain of a scale-down', { replicas: 1 }, 2, [OLD]],
  ])('%s', (_, change, afterSeconds, images) => {
    const world = Object.assign(running(2), { reportsRegistration });
    world.change(change);
    run(world, afterSeconds);
    world.pods.find(({ ordinal }) => ordinal === 0)!.unregisteredUntil = world.now + 52_000;
    run(world, 50);
    expect(readyImages(world)).toEqual([OLD, OLD]);
    expect(world.actions.includes('keep hub-default-1')).toBe(afterSeconds > 0);
    run(world, 60);
    expect(readyImages(world)).toEqual(images);
  });
});

test('a scale-up during an update keeps its pods while nodes are being added', () => {
  const world = running(3);
  world.room = { brokers: 3, others: 'unschedulable' };
  world.change({ image: NEW, replicas: 6 });
  run(world, 20);
  expect([world.pods.length, world.status?.pools?.[0]?.update?.limited]).toEqual([6, false]);
});

test.each([[[0]], [[0, 1]]])(
  'an update replaces the brokers %j, which have lost NATS for good',
  (ordinals) => {
    const world = running(2);
    for (const pod of world.pods.filter(({ ordinal }) => ordinals.includes(ordinal)))
      Object.assign(pod, { isCutOff: true, unregisteredUntil: Infinity });
    world.tick();
    world.change({ image: NEW, drain: { deadlineSeconds: 20, onTimeout: 'Force' } });
    for (let turn = 0; turn < 100; turn++) world.tick();
    expect(readyImages(world)).toEqual([NEW, NEW]);
  },
);

test('a pool of one broker is updated', () => {
  const world = running(1);
  world.change({ image: NEW });
  run(world, 30);
  expect(readyImages(world)).toEqual([NEW]);
});

test.each([3, 6])('these obstacles and other faults violate no invariant (seed %i)', (seed) => {
  const [world, random] = [running(3, seed), new SeededRandom(seed + 1000)];
  for (let turn = 0; turn < 150; turn++) {
    const pod = world.pods[random.below(20)];
    if (pod !== undefined) pod.unregisteredUntil = world.now + random.below(30_000);
    if (random.chance(0.05))
      world.room = { brokers: random.below(5), others: random.chance(0.5) ? 'refused' : 'unschedulable' };
    world.injectFault();
    world.tick(random.chance(0.1) ? random.below(30) : undefined);
  }
  world.heal();
  for (let turn = 0; turn < 600 && !world.isConverged; turn++) world.tick();
  expect([world.isConverged, ...world.violations]).toEqual([true]);
});
