/** Mutation tests: the simulations of shared limits must detect every planted bug within a limited number of seeds. */
import { detectBugs } from '../support/sim/bugs/mutations.ts';
import { SHARED_LIMIT_BUGS } from '../support/sim/bugs/shared-limit-bugs.ts';

detectBugs('shared limits', SHARED_LIMIT_BUGS);
