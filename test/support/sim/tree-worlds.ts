import { Throttles } from '../../../src/core/throttles.ts';
import { SeededRandom } from '../random.ts';
import { MANY_IDS } from './cluster-plan.ts';
import { ClusterWorld } from './cluster-world.ts';
import { together } from './planted.ts';
import { SimRecordStore } from './record-store.ts';
import { SlotChecker } from './slot-checker.ts';
import { TreeChecker } from './tree-checker.ts';
import { TreeClient } from './tree-client.ts';
import { TreeTraffic } from './tree-traffic.ts';
import type { Workload, WorldOptions } from './world.ts';
import { World } from './world.ts';

type Trace = (line: string) => void;

/** Runs a seed of one broker whose tasks have sub-tasks. @throws InvariantViolation */
export function runTrees(seed: number, trace?: Trace): void {
  run(seed, trace, 1, (options) => new World(seed, options));
}

/** Runs a seed of a cluster whose tasks have sub-tasks. @throws InvariantViolation */
export function runClusterTrees(seed: number, trace?: Trace): void {
  const plan = { checksDuplicates: seed % 2 === 0, dedupCapacity: MANY_IDS };
  run(seed, trace, 10, (options) => new ClusterWorld(seed, { ...options, plan }));
}

/** The worlds converge only when their shards have nothing but dead letters: no orphan, and no tree message. */
function run(
  seed: number,
  trace: Trace | undefined,
  slowdown: number,
  createWorld: (options: WorldOptions) => World | ClusterWorld,
): void {
  const random = new SeededRandom(~seed);
  const concurrency = [1, 1, 2, Infinity][random.below(4)]!;
  const hasNarrowWindows = random.chance(0.5);
  const fail = (violation: Error): void => void (world.ledger.violation ??= violation);
  const traffic = new TreeTraffic(random);
  const trees = new TreeChecker(traffic, fail);
  const slots = new SlotChecker({ concurrency, states: trees.states, fail });
  const workload: Workload = {
    limits: traffic.limits,
    throttles: new Throttles(concurrency < Infinity ? [{ mailboxes: '*', max: concurrency, perMs: 0 }] : []),
    store: new SimRecordStore(random, 3 * slowdown),
    observe: (shard, state) => trees.observe(shard, state),
    createClient(name, behavior, environment) {
      const subscriptions = behavior.subscriptions.map((one) =>
        hasNarrowWindows ? { ...one, window: 1 } : one,
      );
      return new TreeClient(name, { ...behavior, subscriptions }, environment, traffic, slots);
    },
  };
  const world = createWorld({ workload, ...(trace && { trace }) });
  traffic.start(world, slowdown);
  const stopWatching = together(trees.watch(), slots.watch());
  try {
    world.run();
  } finally {
    stopWatching();
  }
  trees.close();
}
