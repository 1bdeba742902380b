import { beforeEach, describe, expect, test } from '@jest/globals';
import { SimulatedCluster } from './simulated-cluster.ts';

/** A seed that gives managed NATS and manual scaling. */
const SEED = 1;
const MAX_TICKS = 200;

let world: SimulatedCluster;

/** Runs until the cluster has left `Ready` and is `Ready` again, and returns the phases in between. */
function phasesUntilReady(): readonly string[] {
  const phases: string[] = [];
  for (let tick = 0; tick < MAX_TICKS; tick++) {
    world.tick();
    const phase = world.status?.phase ?? '';
    if (phase === 'Ready' && phases.length > 0) return phases;
    if (phase !== 'Ready' && phase !== phases.at(-1)) phases.push(phase);
  }
  throw new Error(`not Ready again after ${MAX_TICKS} ticks: ${phases.join()}`);
}

const events = (reason: RegExp): readonly string[] => world.actions.filter((each) => reason.test(each));
const podNamed = (name: string) => world.pods.find((pod) => pod.name === name)!;
const degraded = () => world.status?.conditions?.find(({ type }) => type === 'Degraded');

test('a new cluster is Creating until it is Ready, and reports neither losses nor updates', () => {
  world = new SimulatedCluster(SEED);
  expect(phasesUntilReady()).toEqual(['Creating']);
  expect(events(/^(PodLost|Update)/)).toEqual([]);
});

describe('in a running cluster', () => {
  beforeEach(() => {
    world = new SimulatedCluster(SEED);
    phasesUntilReady();
    world.actions = [];
  });

  test.each(['hub-default-1', 'hub-nats-2'])('the deletion of %s is Degraded, with one Event', (name) => {
    podNamed(name).endsAt = world.now + 6000;
    world.tick();
    expect(world.status).toMatchObject({ phase: 'Degraded', lostPods: [name] });
    expect(degraded()).toMatchObject({ reason: 'PodLost', message: expect.stringContaining(name) });
    expect(phasesUntilReady()).toEqual(['Degraded']);
    expect(events(/^(PodLost|Recovered|Update)/)).toEqual([
      `PodLost: lost ${name}: the pod was deleted or evicted`,
      expect.stringMatching(/^Recovered/),
    ]);
    expect(world.status?.lostPods).toBeUndefined();
  });

  test.each(['hub-default-0', 'hub-nats-0'])('a restart of %s is Degraded', (name) => {
    podNamed(name).startedAt = world.now;
    expect(phasesUntilReady()).toEqual(['Degraded']);
    expect(events(/^PodLost/)).toEqual([`PodLost: lost ${name}: the pod is not ready`]);
  });

  test('the loss of the only broker is Degraded, not Creating', () => {
    world.change({ replicas: 1 });
    phasesUntilReady();
    world.pods = world.pods.filter(({ name }) => name !== 'hub-default-0');
    expect(phasesUntilReady()).toEqual(['Degraded']);
  });

  test('a dead node is Degraded at once, until its broker runs elsewhere', () => {
    podNamed('hub-default-2').lostAt = world.now;
    world.tick();
    expect(degraded()).toMatchObject({ status: 'True', reason: 'NodeLost' });
    expect(phasesUntilReady()).toEqual(['Degraded']);
    expect(events(/^PodLost/)).toEqual([
      'PodLost: lost hub-default-2: node node-of-hub-default-2 is unreachable',
    ]);
  });

  test('a broker that is lost during a scale-up is Degraded, and the new brokers are not lost', () => {
    world.change({ replicas: 5 });
    world.tick();
    podNamed('hub-default-0').startedAt = world.now;
    world.tick();
    expect(world.status).toMatchObject({ phase: 'Degraded', lostPods: ['hub-default-0'] });
  });

  test('shards without a known owner are Rebalancing if the number of brokers has not changed', () => {
    Object.assign(podNamed('hub-default-1'), { reports: {}, silentUntil: world.now + 10_000 });
    expect(phasesUntilReady()).toEqual(['Rebalancing']);
  });

  test.each([1, 5])('a change to %i brokers is Scaling, and loses no pod', (replicas) => {
    world.change({ replicas });
    expect(phasesUntilReady()).toEqual(['Scaling']);
    expect(events(/^(PodLost|Update)/)).toEqual([]);
  });

  test.each([
    ['3 brokers', { image: 'agenthub:2' }],
    ['3 NATS servers', { nats: { managed: { image: 'nats:3' } } }],
    ['3 brokers and 3 NATS servers', { durability: { sync: 'interval' } }],
  ])('an update of %s is Updating throughout, with Events for its start and end', (pods, spec) => {
    world.change(spec);
    expect(phasesUntilReady()).toEqual(['Updating']);
    expect(events(/^(PodLost|Update)/)).toEqual([
      `UpdateStarted: ${pods} to replace`,
      'UpdateCompleted: all pods run the current spec',
    ]);
  });

  test('an update of the only broker is Updating, not Creating', () => {
    world.change({ replicas: 1 });
    phasesUntilReady();
    world.change({ image: 'agenthub:2' });
    expect(phasesUntilReady()).toEqual(['Updating']);
  });

  test('an outdated pod that the user deletes under the strategy OnDelete is not lost', () => {
    world.change({ image: 'agenthub:2', update: { strategy: 'OnDelete' } });
    world.tick();
    for (const pod of world.pods) if (pod.pool !== undefined) pod.endsAt = world.now + 6000;
    expect(phasesUntilReady()).not.toContain('Degraded');
    expect(events(/^PodLost/)).toEqual([]);
  });

  test('a power failure counts as survived only when the last NATS server flushes every write', () => {
    world.change({ durability: { sync: 'interval' } });
    world.tick();
    expect(world.status?.survives).not.toContain('PowerFailure');
    phasesUntilReady();

    const outdated = new Set(world.pods.map(({ uid }) => uid));
    world.change({ durability: { sync: 'always' } });
    for (let tick = 0; tick < MAX_TICKS && !world.status?.survives?.includes('PowerFailure'); tick++)
      world.tick();
    expect(world.status?.survives).toContain('PowerFailure');
    expect(world.pods.filter(({ uid }) => outdated.has(uid))).toEqual([]);
  });

  test('a typo in spec.config drains no broker and changes no StatefulSet, until it is fixed', () => {
    world.change({ config: { limits: { batchTask: 5000 } } });
    for (let tick = 0; tick < 10; tick++) world.tick();
    expect(degraded()).toMatchObject({ status: 'True', reason: 'InvalidConfig' });
    expect(events(/^(drain|remove|apply StatefulSet|UpdateStarted)/)).toEqual([]);

    world.change({ config: { limits: { batchTasks: 5000 } } });
    expect(phasesUntilReady()).toEqual(['Updating']);
    expect(events(/^remove/)).toHaveLength(3);
  });
});
