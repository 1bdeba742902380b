/** Mutation tests: the simulations of keys must detect every planted bug within a limited number of seeds. */
import { detectBugs } from '../support/sim/bugs/mutations.ts';
import { KEY_BUGS } from '../support/sim/bugs/key-bugs.ts';

detectBugs('keys', KEY_BUGS);
