// @own-process because it would delay its group by minutes
/** The short form of test/e2e/random-handlers.test.ts. */
import { expect, test } from '@jest/globals';
import { RULES } from './oracle.ts';
import { CHANGE_BUGS, PLANTED_BUGS } from './planted-bugs.ts';
import { describeRandomHandlers } from './suite.ts';

describeRandomHandlers('1', 'short');

test('each rule of the oracle has a planted bug', () => {
  expect(new Set(Object.values({ ...PLANTED_BUGS, ...CHANGE_BUGS }).map(({ breaks }) => breaks))).toEqual(
    new Set(Object.keys(RULES)),
  );
});
