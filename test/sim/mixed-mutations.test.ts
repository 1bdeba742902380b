/** Mutation tests: the simulations of mixed features must detect every planted bug within a limited number of seeds. */
import { detectBugs } from '../support/sim/bugs/mutations.ts';
import { MIXED_BUGS } from '../support/sim/bugs/mixed-bugs.ts';

detectBugs('mixed features', MIXED_BUGS);
