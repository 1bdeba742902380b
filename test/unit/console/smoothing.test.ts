import { expect, test } from '@jest/globals';
import { withSmoothRates } from '../../../console/src/screens/overview/smoothing.ts';

test('rates become their mean over 15 seconds, and counts and absent rates stay as they are', () => {
  const sample = (seconds, accepted, queued) => ({
    at: new Date(seconds * 1000).toISOString(),
    accepted,
    queued,
  });
  expect(withSmoothRates([sample(0, 6, 1), sample(10, 0, 2), sample(20, 4, 3), sample(60, 9, 4)])).toEqual([
    sample(0, 6, 1),
    sample(10, 3, 2),
    sample(20, 2, 3),
    sample(60, 9, 4),
  ]);
});
