/** The seeds that follow those of CI, and the planted bugs, in Python and Go. */
import { describeRandomHandlers } from '../conformance/replay/suite.ts';

describeRandomHandlers('5-50', 'full');
