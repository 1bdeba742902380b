import { expect, test } from '@jest/globals';
import { shortDuration } from '../../../src/std/duration.ts';

test.each([
  [0, '0ms'],
  [999, '999ms'],
  [1000, '1s'],
  [61_000, '1m1s'],
  [3_600_000, '1h'],
  [5 * 3_600_000 + 59_000, '5h'],
  [9 * 86_400_000 + 3_600_000, '9d1h'],
  [12 * 86_400_000 + 3_600_000, '12d'],
])('%p milliseconds are formatted as %s', (ms, text) => expect(shortDuration(ms)).toBe(text));
