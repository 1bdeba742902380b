/** The seeds that follow those of CI, and the planted bugs in the other interpreters. */
import { describeRandomHandlers } from '../conformance/replay/suite.ts';

describeRandomHandlers('5-50', (interpreter) => interpreter !== 'TypeScript');
