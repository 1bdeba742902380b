import { expect, test } from '@jest/globals';
import { mergePeriods } from '../../../src/history/period.ts';

const periods = (pairs: number[][]) => pairs.map(([sinceMs, untilMs]) => ({ sinceMs, untilMs }));

// prettier-ignore
test.each([
  ['sorts distant periods', [[5000, 6000], [1, 2]], [[1, 2], [5000, 6000]]],
  ['absorbs a period inside another', [[0, 9000], [10, 20]], [[0, 9000]]],
  ['joins periods that are a second apart', [[0, 10], [1010, 1020], [2021, 2022]], [[0, 1020], [2021, 2022]]],
  ['rounds outwards to whole milliseconds', [[0.9, 1.1]], [[0, 2]]],
  ['joins the oldest periods if there are too many', [[0, 1], [2000, 2001], [4000, 4001]], [[0, 2001], [4000, 4001]]],
])('mergePeriods %s', (_, given, expected) => {
  expect(mergePeriods(periods(given), 2)).toEqual(periods(expected));
});
