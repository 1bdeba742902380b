import { SeededRandom } from '../../random.ts';
import { MANY_IDS } from './cluster-plan.ts';
import { ClusterWorld } from './cluster-world.ts';
import { TreeWorkload } from '../traffic/tree-workload.ts';
import type { WorldOptions } from './world.ts';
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
  const trees = new TreeWorkload(new SeededRandom(~seed), slowdown);
  const world = createWorld({ workload: trees, ...(trace && { trace }) });
  trees.runIn(world, () => world.run());
}
