import type { PackStoreOptions } from '../../../../src/broker/owner/offload/pack-store.ts';
import { PackStore } from '../../../../src/broker/owner/offload/pack-store.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import type { ClusterPlan, Fault } from './cluster-plan.ts';
import { FAULTS } from './cluster-plan.ts';
import { ClusterWorld } from './cluster-world.ts';
import { runWithKeys } from './key-worlds.ts';
import type { Remove } from '../bugs/planted.ts';
import { replace } from '../bugs/planted.ts';
import type { WorldOptions } from './world.ts';
import { World } from './world.ts';

type Trace = (line: string) => void;

/** Runs a seed of one broker that offloads. @throws InvariantViolation */
export function runOffloading(seed: number, trace?: Trace): void {
  const options = optionsOf(seed, trace);
  run(new World(seed, options), options, seed % 10 === 0 ? 1 : 300);
}

/** Runs a seed of a cluster that offloads. @throws InvariantViolation */
export function runClusterOffloading(seed: number, trace?: Trace): void {
  const options = { ...optionsOf(seed, trace), plan: planOf(seed) };
  // Only the real delay before a deletion protects against a lost tail.
  run(new ClusterWorld(seed, options), options, options.plan.weights?.['lost tail'] ? 1 : 50);
}

function optionsOf(seed: number, trace: Trace | undefined): WorldOptions {
  return { offloading: true, streams: seed % 2 === 1, keys: seed % 10 >= 8, ...(trace && { trace }) };
}

/** Some clusters lose the tails of their logs, and some have many takeovers from owners that are still alive. */
function planOf(seed: number): Partial<ClusterPlan> {
  if (seed % 10 === 0) return planWith({ 'lost tail': 3 });
  if (seed % 3 > 0) return {};
  return { ...planWith({ pause: 10, isolation: 10, rules: 5 }), faultMs: 600, faultPhaseMs: 7000 };
}

/** A plan with frequent faults of every kind that loses no record, and with these weights. */
function planWith(weights: Partial<Record<Fault, number>>): Partial<ClusterPlan> {
  const all = Object.fromEntries(FAULTS.map((fault) => [fault, 1])) as Record<Fault, number>;
  return { faultMs: 300, weights: { ...all, 'lost tail': 0, ...weights } };
}

function run(world: World | ClusterWorld, { keys }: WorldOptions, speedup: number): void {
  const remove = agePacks(world.clock, speedup);
  try {
    if (keys) runWithKeys(world);
    else world.run();
  } finally {
    remove();
  }
}

/** Packs age `speedup` times faster, so that they are deleted and rewritten while the faults last. */
export function agePacks(worldClock: Clock, speedup: number): Remove {
  const clock = { elapsed: () => worldClock.elapsed() * speedup } as Clock;
  return replace<{ options: PackStoreOptions }>(PackStore, 'collect', (store, original) => {
    if (store.options.clock !== clock) store.options = { ...store.options, clock };
    return original();
  });
}
