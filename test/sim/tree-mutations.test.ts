/** Mutation tests: the simulations of sub-tasks must detect every planted bug within a limited number of seeds. */
import { detectBugs } from '../support/sim/bugs/mutations.ts';
import { TREE_BUGS } from '../support/sim/bugs/tree-bugs.ts';

detectBugs('sub-tasks', TREE_BUGS);
