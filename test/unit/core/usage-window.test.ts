// For inner loops, where expect() would take most of the time.
import { equal, ok } from 'node:assert/strict';
import { expect, test } from '@jest/globals';
import { UsageWindow } from '../../../src/core/usage-window.ts';
import fc from '../../support/fast-check.ts';

test.each([
  [3, 100, 0],
  [2, 100, 70],
  [0, 100, 90],
  [2, 1000, 970],
  [2, 15, 0],
])('the wait for a usage of %i in %i ms counts the usage of the former window', (max, perMs, waitMs) => {
  const former = new UsageWindow(100, 0);
  for (const now of [0, 10, 20]) former.add(1, now);
  expect(new UsageWindow(perMs, 0, former).waitUntil(max, 30)).toBe(waitMs);
});

test('a refund frees usage at once, and has no effect after the usage has expired', () => {
  const window = new UsageWindow(100, 0);
  window.add(50, 0);
  window.add(30, 60);
  window.refund(20, 0);
  expect([window.used(70), window.used(100)]).toEqual([60, 30]);
  window.refund(20, 0);
  expect(window.used(100)).toBe(30);
});

test.each([0, 10, 50])(
  'a refund reaches the usage of a former window, at a resolution of %i ms',
  (resolutionMs) => {
    const former = new UsageWindow(100, 10);
    for (const now of [0, 80, 85, 110]) former.add(10, now);
    expect(former.used(110)).toBe(30);
    const window = new UsageWindow(1000, resolutionMs, former);
    window.refund(7, 0);
    window.refund(4, 80);
    expect(window.used(110)).toBe(26);
  },
);

test('usage counts for its period, and at most for the resolution longer', () => {
  const additions = fc.array(fc.tuple(fc.nat(40), fc.nat(9)), { maxLength: 200 });
  const property = fc.property(fc.constantFrom(0, 10), additions, (resolutionMs, steps) => {
    const window = new UsageWindow(100, resolutionMs);
    const added: [at: number, amount: number][] = [];
    let now = 0;
    const since = (time: number): number =>
      added.reduce((sum, [at, amount]) => sum + (at > time ? amount : 0), 0);
    for (const [pause, amount] of steps) {
      now += pause;
      const used = window.used(now);
      ok(used >= since(now - 100) && used <= since(now - 100 - resolutionMs));
      equal(window.waitUntil(5, now) === 0, used <= 5);
      window.add(amount, now);
      added.push([now, amount]);
    }
  });
  fc.assert(property);
});
