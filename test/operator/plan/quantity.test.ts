import { expect, test } from '@jest/globals';
import { parseQuantity } from '../../../operator/plan/quantity.ts';

test.each<[string | number, number | undefined]>([
  ['500m', 0.5],
  ['1', 1],
  [2, 2],
  ['1Gi', 2 ** 30],
  ['1.5Mi', 1.5 * 2 ** 20],
  ['100k', 100_000],
  ['1e3', 1000],
  ['12E', 12e18],
  ['1 GB', undefined],
  ['', undefined],
])('quantity %j is %j', (text, value) => {
  expect(parseQuantity(text)).toBe(value);
});
