/** The planted bugs in Python and Go. `make nightly` also runs new seeds. */
import { describeRandomHandlers } from '../conformance/replay/suite.ts';

describeRandomHandlers('2-8', 'full');
