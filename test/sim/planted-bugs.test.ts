/**
 * Mutation tests: the simulations must detect every planted bug within a limited number of seeds. The short form has the first bug
 * of each subject. To run another one: `FULL_FORMS=1 make test-broker TESTS='planted-bugs -t TEXT'`.
 */
import { describe, expect, test } from '@jest/globals';
import { casesOf } from '../support/full-form.ts';
import { BUGS } from '../support/sim/bugs/all.ts';
import { simulationThreads } from '../support/sim/threads.ts';

const TIMEOUT_MS = 600_000;

const inThread = simulationThreads();

describe.each(Object.keys(BUGS) as (keyof typeof BUGS)[])(
  'the simulation of %s detects the planted bug:',
  (subject) => {
    test.each(casesOf(Object.entries(BUGS[subject]), (_, index) => index === 0))(
      '%s',
      async (description, { hint }) => {
        const seed = await inThread('detectBug', subject, description);
        expect(seed).toBeDefined();
        // A change in the broker's timing changes what a seed does. An outdated hint only makes the test slow.
        if (seed !== hint) process.stderr.write(`Set the hint of "${description}" to ${seed}.\n`);
      },
      TIMEOUT_MS,
    );
  },
);
