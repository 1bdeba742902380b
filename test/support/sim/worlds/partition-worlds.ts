import { SeededRandom } from '../../random.ts';
import { drawStreaming, MANY_IDS } from './cluster-plan.ts';
import { ClusterWorld } from './cluster-world.ts';
import { runWithKeys } from './key-worlds.ts';

/**
 * Runs a seed of a cluster whose capabilities are split from the start, and whose clients follow suggestions. Only every
 * third seed changes the rules, because deduplication and order are not promised across a change.
 *
 * @throws InvariantViolation
 */
export function runPartitions(seed: number, trace?: (line: string) => void): void {
  const random = new SeededRandom(~seed);
  const drawn = drawStreaming(random);
  const weights = { ...drawn.weights, rules: seed % 3 === 0 ? 2 : 0, cut: 2 + drawn.weights.cut };
  const world = new ClusterWorld(seed, {
    spread: random.chance(0.7) ? 4 : 2 + random.below(2),
    keys: seed % 2 === 0,
    streams: seed % 5 === 0,
    plan: { ...drawn, weights, dedupCapacity: MANY_IDS, checksDuplicates: random.chance(0.5) },
    ...(trace && { trace }),
  });
  runWithKeys(world);
}
