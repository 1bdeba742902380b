/** Mutation tests: the simulations of streams must detect every planted bug within a limited number of seeds. */
import { describe, expect, test } from '@jest/globals';
import { InvariantViolation } from '../support/sim/ledger.ts';
import type { RunSeed } from '../support/sim/simulations.ts';
import { SIMULATIONS } from '../support/sim/simulations.ts';
import type { StreamBug } from '../support/sim/stream-bugs.ts';
import { STREAM_BUGS } from '../support/sim/stream-bugs.ts';

/** Seeds within which every bug must be found. */
const SEEDS = 100;
const TIMEOUT_MS = 600_000;

/** The first seed that shows the bug's symptom. The bug's `hint` is tried first. */
function firstFound(runSeed: RunSeed, { hint, symptom }: StreamBug): number | undefined {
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

describe('the simulation of streams detects the planted bug:', () => {
  run.each(Object.entries(STREAM_BUGS))(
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
