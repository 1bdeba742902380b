import { ClusterWorld } from './cluster-world.ts';
import { watchKeys } from '../checkers/key-watcher.ts';
import type { WorldOptions } from './world.ts';
import { ABORT_GRACE_MS, World } from './world.ts';

type Trace = (line: string) => void;

/** Runs a seed of one broker whose tasks have keys. @throws InvariantViolation */
export function runKeys(seed: number, trace?: Trace): void {
  runWithKeys(new World(seed, optionsOf(seed, trace)));
}

/** Runs a seed of a cluster whose tasks have keys. @throws InvariantViolation */
export function runClusterKeys(seed: number, trace?: Trace): void {
  runWithKeys(
    new ClusterWorld(seed, { ...optionsOf(seed, trace), plan: { checksDuplicates: seed % 2 === 0 } }),
  );
}

/** Only streaming tasks are suspended. They are slow to simulate, so most seeds have none. */
function optionsOf(seed: number, trace: Trace | undefined): WorldOptions {
  return { keys: true, streams: seed % 3 === 0, ...(trace && { trace }) };
}

/** Runs a world, and checks the guarantees for keys too. */
export function runWithKeys(world: World | ClusterWorld, run = () => world.run()): void {
  const { clock, ledger } = world;
  watchKeys({ clock, ledger, abortGraceMs: ABORT_GRACE_MS }, run);
}
