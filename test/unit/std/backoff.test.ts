import { describe, expect, test } from '@jest/globals';
import { backoff } from '../../../src/std/backoff.ts';
import fc from '../../support/fast-check.ts';

describe('back-off', () => {
  test.each([
    [0, 100],
    [1, 100],
    [2, 200],
    [3, 400],
    [6, 3200],
    [7, 5000],
    [5000, 5000],
  ])('the wait after attempt %d is at most %d ms', (attempt, longest) => {
    expect(backoff(attempt, { initialMs: 100, maxMs: 5000 }, 0)).toBe(longest);
  });

  test('the wait grows by the factor', () => {
    expect(backoff(3, { initialMs: 10, maxMs: 1000, factor: 3 }, 0)).toBe(90);
  });

  test('jitter removes up to half of the wait', () => {
    expect(backoff(1, { initialMs: 100, maxMs: 1000 }, 0.5)).toBe(75);
  });

  test('an initial wait of 0 disables the back-off', () => {
    expect(backoff(10_000, { initialMs: 0, maxMs: 1000 }, 0)).toBe(0);
  });

  test('the wait is never negative, never above the maximum, and never shrinks for the same jitter', () => {
    const options = fc.record({
      initialMs: fc.nat(10_000),
      maxMs: fc.nat(1_000_000),
      factor: fc.double({ min: 1, max: 10, noNaN: true }),
    });
    const chance = fc.double({ min: 0, max: 1, maxExcluded: true, noNaN: true });
    fc.assert(
      fc.property(fc.nat(3000), options, chance, (attempt, options, random) => {
        const wait = backoff(attempt, options, random);
        expect(wait).toBeGreaterThanOrEqual(0);
        expect(wait).toBeLessThanOrEqual(options.maxMs);
        expect(backoff(attempt + 1, options, random)).toBeGreaterThanOrEqual(wait);
      }),
    );
  });
});
