import { describe, expect, test } from '@jest/globals';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { PlantedBug } from './planted-bug.ts';
import type { RunSeed } from '../simulations.ts';
import { SIMULATIONS } from '../simulations.ts';

/** Seeds within which every bug must be found. */
const SEEDS = 100;
const TIMEOUT_MS = 600_000;

/** The first seed that shows the bug's symptom. The bug's `hint` is tried first. */
function firstFound(runSeed: RunSeed, { hint, symptom }: PlantedBug): number | undefined {
  const others = Array.from({ length: SEEDS }, (_, index) => index + 1).filter((seed) => seed !== hint);
  return [hint, ...others].find((seed) => {
    try {
      runSeed(seed);
      return false;
    } catch (error) {
      // Other errors come from the planted code itself, which may be outdated.
      if (error instanceof InvariantViolation) return symptom.test(error.message);
      throw error;
    }
  });
}

const run = process.env['SEED'] === undefined ? test : test.skip;

/** Defines a test for each bug, by description: the simulation of `subject` must detect it. */
export function detectBugs(subject: string, bugs: Readonly<Record<string, PlantedBug>>): void {
  describe(`the simulation of ${subject} detects the planted bug:`, () => {
    run.each(Object.entries(bugs))(
      '%s',
      async (_, bug) => {
        const runSeed = await SIMULATIONS[bug.simulation].load();
        const remove = bug.plant();
        let found: number | undefined;
        try {
          found = firstFound(runSeed, bug);
        } finally {
          remove();
        }
        expect(found).toBeDefined();
        // Without the bug the same seed must pass, or it has detected something else.
        runSeed(found!);
      },
      TIMEOUT_MS,
    );
  });
}
