import { expect, test } from '@jest/globals';
import { SeededRandom } from '../../support/random.ts';
import { SimulatedCluster } from './simulated-cluster.ts';

test.each([15, 51, 73, 131, 226])(
  'random faults violate no invariant, and the cluster then converges to its spec (seed %i)',
  (seed) => {
    const [world, random] = [new SimulatedCluster(seed), new SeededRandom(seed + 1000)];
    for (let turn = 0; turn < 150; turn++) {
      world.injectFault();
      world.tick(random.chance(0.1) ? random.below(30) : undefined);
    }
    world.heal();
    for (let turn = 0; turn < 600 && !world.isConverged; turn++) world.tick();
    expect(world.isConverged).toBe(true);
    expect([...world.violations]).toEqual([]);

    for (let turn = 0; turn < 30; turn++) world.tick();
    world.actions = [];
    for (let turn = 0; turn < 10; turn++) world.tick();
    expect(world.actions).toEqual([]);
  },
);

test('a pool whose target for CPU is below the usage of an idle broker follows its load', () => {
  const world = new SimulatedCluster(12);
  const scaleDown = { stabilizationWindowSeconds: 20, policies: [] };
  world.change({ replicas: 2, autoscaling: { targets: { cpuPercent: 8 }, scaleDown } });
  const brokers = [0, 200, 1].map((load) => {
    world.load = load;
    for (let turn = 0; turn < 50; turn++) world.tick(Infinity, 5000);
    return [world.status?.phase, world.status?.desiredBrokers];
  });
  expect(brokers).toEqual([1, 3, 1].map((count) => ['Ready', count]));
  expect([...world.violations]).toEqual([]);
});
