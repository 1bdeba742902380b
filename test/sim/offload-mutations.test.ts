/** Mutation tests: the simulations of offloading must detect every planted bug within a limited number of seeds. */
import { detectBugs } from '../support/sim/bugs/mutations.ts';
import { OFFLOAD_BUGS } from '../support/sim/bugs/offload-bugs.ts';

detectBugs('offloading', OFFLOAD_BUGS);
