/** Mutation tests: the cluster simulation must detect every planted bug within a limited number of seeds. */
import { describe, expect, test } from '@jest/globals';
import type { ClusterBug } from '../support/sim/bugs/cluster-bugs.ts';
import { CLUSTER_BUGS } from '../support/sim/bugs/cluster-bugs.ts';
import { ClusterWorld } from '../support/sim/worlds/cluster-world.ts';
import { InvariantViolation } from '../support/sim/checkers/ledger.ts';

/** Seeds within which every bug must be found. */
const SEEDS = 100;
const TIMEOUT_MS = 600_000;

/** The first seed that detects the bug. The bug's `hint` is tried first. */
function firstFound({ hint, plan = {} }: ClusterBug): number | undefined {
  const others = Array.from({ length: SEEDS }, (_, index) => index + 1).filter((seed) => seed !== hint);
  return [hint, ...others].find((seed) => {
    try {
      new ClusterWorld(seed, { plan }).run();
      return false;
    } catch (error) {
      // Other errors come from the planted code itself, which may be outdated.
      if (error instanceof InvariantViolation) return true;
      throw error;
    }
  });
}

const run = process.env['SEED'] === undefined ? test : test.skip;

describe('the cluster simulation detects the planted bug:', () => {
  run.each(Object.entries(CLUSTER_BUGS))(
    '%s',
    (_, bug) => {
      const remove = bug.plant();
      let found: number | undefined;
      try {
        found = firstFound(bug);
      } finally {
        remove();
      }
      expect(found).toBeDefined();
      // Without the bug the same seed must pass, or it has detected something else.
      new ClusterWorld(found!, { plan: bug.plan ?? {} }).run();
    },
    TIMEOUT_MS,
  );
});
