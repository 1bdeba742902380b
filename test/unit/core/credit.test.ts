import { describe, expect, test } from '@jest/globals';
import fc from 'fast-check';
import { CreditWindow } from '../../../src/core/credit.ts';

const MINUTE = 60_000;

describe('CreditWindow', () => {
  test('the window is 10 before the first observation', () => {
    expect(new CreditWindow({ acknowledged: true }).window).toBe(10);
    expect(new CreditWindow({ acknowledged: false }).window).toBe(10);
  });

  test.each([
    [true, 500, 510],
    [true, 0.3, 11],
    [true, 1_000_000, 4096],
    [true, 0, 10],
    [false, 10, 20],
    [false, 500, 100],
    [false, 0, 10],
  ])(
    'the window is the tasks in flight plus 10, within bounds (acknowledged %j, %d → %d)',
    (acknowledged, inFlight, window) => {
      const credit = new CreditWindow({ acknowledged });
      credit.observe(inFlight, 0);
      expect(credit.window).toBe(window);
    },
  );

  test('the window respects its bound, but is never below 5', () => {
    const small = new CreditWindow({ acknowledged: true, bound: 7 });
    const tiny = new CreditWindow({ acknowledged: true, bound: 1 });
    for (const credit of [small, tiny]) credit.observe(1000, 0);
    expect([small.window, tiny.window]).toEqual([7, 5]);
  });

  test('the window follows a change with exponential smoothing over time', () => {
    const credit = new CreditWindow({ acknowledged: true, smoothingMs: 1000 });
    credit.observe(100, 0);
    credit.observe(200, 1000);
    expect(credit.window).toBe(Math.ceil(200 - 100 / Math.E) + 10);
    credit.observe(200, MINUTE);
    expect(credit.window).toBe(210);
  });

  test('the window does not depend on how often it is sampled', () => {
    const once = new CreditWindow({ acknowledged: true });
    const often = new CreditWindow({ acknowledged: true });
    for (const credit of [once, often]) credit.observe(0, 0);
    once.observe(1000, 2000);
    for (let now = 100; now <= 2000; now += 100) often.observe(1000, now);
    expect(Math.abs(often.window - once.window)).toBeLessThanOrEqual(1);
  });

  test('the window ignores a clock that goes backwards', () => {
    const credit = new CreditWindow({ acknowledged: true });
    credit.observe(100, MINUTE);
    credit.observe(1000, 0);
    expect(credit.window).toBe(110);
  });

  test('the window grows until the receiver is the bottleneck', () => {
    const credit = new CreditWindow({ acknowledged: true });
    for (let second = 1; second <= 600; second++) credit.observe(Math.min(credit.window, 200), second * 1000);
    expect(credit.window).toBeGreaterThanOrEqual(200);
    expect(credit.window).toBeLessThanOrEqual(211);
  });

  test('the window is always an integer within its bounds', () => {
    const amount = fc.double({ min: 0, max: 1e6, noNaN: true });
    const observation = fc.tuple(amount, fc.nat(10 * MINUTE));
    fc.assert(
      fc.property(fc.boolean(), fc.array(observation), (acknowledged, observations) => {
        const credit = new CreditWindow({ acknowledged });
        for (const [inFlight, now] of observations) {
          credit.observe(inFlight, now);
          expect(Number.isInteger(credit.window)).toBe(true);
          expect(credit.window).toBeGreaterThanOrEqual(5);
          expect(credit.window).toBeLessThanOrEqual(acknowledged ? 4096 : 100);
        }
      }),
    );
  });
});
