import { Worker } from 'node:worker_threads';
import { describe, test } from '@jest/globals';
import type { Simulation } from './simulations.ts';
import { SIMULATIONS } from './simulations.ts';

const TIMEOUT_MS = 600_000;

/** The job of a thread that runs `live.ts`. */
export interface SeedJob {
  readonly simulation: keyof typeof SIMULATIONS;
  readonly seeds: readonly number[];
}

/**
 * Defines the tests of a simulation. Environment variables select the seeds: `SEED=17` only this one, `SEEDS=100`
 * the first hundred, `SEEDS=1001-2000` a range; by default the usual number. A simulation may be spread over `parts`
 * test files, of which this is number `part`.
 */
export function simulate(simulation: SeedJob['simulation'], part = 1, parts = 1): void {
  const { title, defaultSeeds, chunk }: Simulation = SIMULATIONS[simulation];
  const { SEED, SEEDS = String(defaultSeeds) } = process.env;
  const [from, to] = SEED === undefined ? rangeOf(SEEDS) : [Number(SEED), Number(SEED)];
  const isMine = (seed: number): boolean => seed % parts === part - 1;
  describe(title, () => {
    if (from === to && !isMine(from)) return test.skip(`all invariants hold (seed ${from})`, () => {});
    for (let first = from; first <= to; first += chunk) {
      const last = Math.min(to, first + chunk - 1);
      const name = first === last ? `seed ${first}` : `seeds ${first} to ${last}, part ${part} of ${parts}`;
      const all = Array.from({ length: last - first + 1 }, (_, index) => first + index);
      const job = { simulation, seeds: all.filter(isMine) };
      test(`all invariants hold (${name})`, () => runInThread(job), TIMEOUT_MS);
    }
  });
}

function rangeOf(text: string): [number, number] {
  const [first = '', last] = text.split('-');
  return last === undefined ? [1, Number(first)] : [Number(first), Number(last)];
}

/** Runs seeds in a thread, because inside jest, with its own globals, they would take twice as long. */
function runInThread(job: SeedJob): Promise<void> {
  return new Promise((resolve, reject) => {
    const thread = new Worker(new URL('live.ts', import.meta.url), { workerData: job });
    thread.once('error', reject);
    thread.once('exit', (code) => {
      if (code === 0) resolve();
      else reject(new Error(`the thread has ended with code ${code} before it had run all seeds`));
    });
  });
}
