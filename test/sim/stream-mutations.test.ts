/** Mutation tests: the simulations of streams must detect every planted bug within a limited number of seeds. */
import { detectBugs } from '../support/sim/bugs/mutations.ts';
import { STREAM_BUGS } from '../support/sim/bugs/stream-bugs.ts';

detectBugs('streams', STREAM_BUGS);
