/** What a simulation thread can do. */
import { BUGS } from './bugs/all.ts';
import { unwatchGrants } from './checkers/grants.ts';
import { InvariantViolation } from './checkers/ledger.ts';
import type { RunSeed, Simulation } from './simulations.ts';
import { SIMULATIONS } from './simulations.ts';
import type { ClusterPlan } from './worlds/cluster-plan.ts';

/** How many of the events before a violation are shown. */
const TRACE_LINES = 120;
/** A planted bug must be detected by its hint, or by one of this many seeds. */
const SEEDS_PER_BUG = 100;

/** The runs without a bug that have passed. Many bugs are detected by the same seed. */
const passedControls = new Set<string>();

/** Runs seeds. Throws the first violation, with the events that led to it and the command to replay it. */
export async function runSeeds(name: keyof typeof SIMULATIONS, first: number, last: number): Promise<void> {
  const runSeed = await load(name);
  for (let seed = first; seed <= last; seed++) {
    try {
      await runSeed(seed);
    } catch (error) {
      const replay = `seed ${seed}: replay it with make sim SEED=${seed} SIM=${name}`;
      throw new Error(`${replay}\n${(error as Error).message}\n${await lastEvents(runSeed, seed)}`, {
        cause: error,
      });
    }
  }
}

/** The events of one seed. */
export async function traceOf(name: keyof typeof SIMULATIONS, seed: number): Promise<string[]> {
  const lines: string[] = [];
  const runSeed = await load(name);
  await runSeed(seed, (line) => lines.push(line));
  return lines;
}

/** Plants a bug, and returns the first seed that shows its symptom. Throws if that seed also fails without the bug. */
export async function detectBug(
  subject: keyof typeof BUGS,
  description: string,
): Promise<number | undefined> {
  const { simulation, plan, plant, hint, symptom = /./ } = BUGS[subject][description];
  const runSeed = await load(simulation, plan);
  const seeds = new Set([hint, ...Array.from({ length: SEEDS_PER_BUG }, (_, index) => index + 1)]);
  const remove = plant();
  let found: number | undefined;
  try {
    for (const seed of seeds) found ??= symptom.test(await violationOf(runSeed, seed)) ? seed : undefined;
  } finally {
    remove();
  }
  const control = JSON.stringify([simulation, plan, found]);
  if (found !== undefined && !passedControls.has(control)) await runSeed(found);
  passedControls.add(control);
  return found;
}

/** Runs these seeds until every method of an owner's listener has thrown. Returns the methods that have not. */
export async function throwFromListeners(seeds: readonly number[]): Promise<string[]> {
  const { runFailingOwners, THROWING_METHODS } = await import('./worlds/failing-owner-worlds.ts');
  let left = THROWING_METHODS;
  for (const seed of seeds) {
    if (left.length === 0) break;
    const thrown = runFailingOwners(seed, undefined, left);
    left = left.filter((method) => !thrown.includes(method));
  }
  return left;
}

function load(name: keyof typeof SIMULATIONS, plan?: Partial<ClusterPlan>): Promise<RunSeed> {
  unwatchGrants();
  return (SIMULATIONS[name] as Simulation).load(plan);
}

/** The message of the invariant that a seed violates; empty if the seed passes. */
async function violationOf(runSeed: RunSeed, seed: number): Promise<string> {
  try {
    await runSeed(seed);
    return '';
  } catch (error) {
    // Other errors come from the planted code itself, which may be outdated.
    if (error instanceof InvariantViolation) return error.message;
    throw error;
  }
}

/** The last events before the failure, from a second run of the same seed. */
async function lastEvents(runSeed: RunSeed, seed: number): Promise<string> {
  const lines: string[] = [];
  try {
    await runSeed(seed, (line) => lines.push(line));
    return 'a second run passed: the simulation is not deterministic';
  } catch {
    return lines.slice(-TRACE_LINES).join('\n');
  }
}
