import { expect, test } from '@jest/globals';
import { steadyGrowth } from '../../../../../src/broker/queries/overview/growth.ts';

const series = (length: number, sizeAt: (index: number) => number): number[] =>
  Array.from({ length }, (_, index) => sizeAt(index));

test.each([
  ['gains 10 tasks per sample', series(13, (i) => 1 + 10 * i), 10],
  ['is large and gains little', series(50, (i) => 1_000_000 + i), 1],
  ['rises in a sawtooth', series(15, (i) => 10 * i + (i % 2) * 25), 10],
  ['gains one task every 8 samples', series(49, (i) => 1 + Math.floor(i / 8)), 0.125],
  ['was flat before it began to rise', series(50, (i) => 5 + 2 * Math.max(0, i - 35)), 2],
])('a backlog that %s is growing', (_what, sizes, growth) => {
  expect(steadyGrowth(sizes)).toBeCloseTo(growth);
});

test.each([
  ['has no samples', []],
  ['has risen for only 12 samples', series(12, (i) => 1 + 10 * i)],
  ['is constant', series(50, () => 500)],
  ['shrinks', series(50, (i) => 500 - i)],
  ['jumped once', series(50, (i) => (i < 42 ? 1 : 10_000))],
  ['jumped and is draining', series(50, (i) => (i < 40 ? 1 : 10_000 - i))],
  ['has risen and begun to drain', series(50, (i) => (i < 47 ? 100 * i : 4600 - 100 * (i - 46)))],
  ['swings by more than it gains', series(50, (i) => 100 + i + (i % 2) * 500)],
])('a backlog that %s is not growing', (_what, sizes) => {
  expect(steadyGrowth(sizes)).toBeUndefined();
});

test('a burst of 8 samples is never reported, during or after it', () => {
  const sizes = series(120, (i) => 1 + 100 * Math.min(8, Math.max(0, i - 50)));
  expect(sizes.filter((_, end) => steadyGrowth(sizes.slice(0, end)) !== undefined)).toEqual([]);
});
