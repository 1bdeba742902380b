import { describe, expect, test } from '@jest/globals';
import { Counter, Histogram, Labelled, OTHER, Rate } from '../../../src/obs/instruments.ts';
import { LATENCY_BOUNDS } from '../../../src/obs/metric-definitions.ts';
import type { Clock } from '../../../src/std/clock.ts';
import fc from '../../support/fast-check.ts';

class SetClock implements Clock {
  ms = 1_000_000;
  now = () => this.ms;
  elapsed = () => this.ms;
  after = () => ({ cancel: () => undefined });
  soon = () => undefined;
  next = () => undefined;
}

describe('a histogram', () => {
  test('counts each value in the first bucket whose bound is not below it', () => {
    fc.assert(
      fc.property(fc.array(fc.double({ min: 0, max: 100, noNaN: true })), (values) => {
        const histogram = new Histogram(LATENCY_BOUNDS);
        for (const value of values) histogram.observe(value);
        const expected = [...LATENCY_BOUNDS, Infinity].map((le) => values.filter((v) => v <= le).length);
        expect([...histogram.cumulative()]).toEqual(expected);
        expect(histogram.sum).toBeCloseTo(
          values.reduce((sum, value) => sum + value, 0),
          6,
        );
      }),
    );
  });

  test.each([-5, Number.NaN])('counts %d as 0, as after the clock was set back', (value) => {
    const histogram = new Histogram([1]);
    histogram.observe(value);
    expect([...histogram.cumulative()]).toEqual([1, 1]);
    expect(histogram.sum).toBe(0);
  });

  test('resolves latencies from 0.1 ms to a day', () => {
    expect([LATENCY_BOUNDS[0], LATENCY_BOUNDS.at(-1)]).toEqual([0.0001, 86_400]);
    for (const [index, bound] of LATENCY_BOUNDS.entries()) {
      const next = LATENCY_BOUNDS[index + 1] ?? Infinity;
      if (next !== Infinity) expect(next / bound).toBeLessThanOrEqual(4);
    }
  });
});

describe('labelled instruments', () => {
  test('are the same for the same value', () => {
    const types = new Labelled(10, () => new Counter());
    expect(types.of('a')).toBe(types.of('a'));
    expect(types.of('a')).not.toBe(types.of('b'));
  });

  test('stay bounded over a million distinct values, and lose no count', () => {
    const types = new Labelled(200, () => new Counter());
    for (let i = 0; i < 1_000_000; i++) types.of(`type-${i}`).add();
    const entries = [...types.entries()];
    expect(entries).toHaveLength(201);
    expect(types.of(OTHER).value).toBe(999_800);
    expect(entries.reduce((sum, [, counter]) => sum + counter.value, 0)).toBe(1_000_000);
  });

  test('keep counting the first values separately after the limit is reached', () => {
    const types = new Labelled(1, () => new Counter());
    types.of('first').add();
    types.of('second').add();
    types.of('first').add(2);
    expect(Array.from(types.entries(), ([name, { value }]) => [name, value])).toEqual([
      ['first', 3],
      [OTHER, 1],
    ]);
  });
});

describe('a rate', () => {
  function setUp() {
    const clock = new SetClock();
    const total = new Counter();
    return { clock, total, rate: new Rate(clock, () => total.value) };
  }

  test('is exact from the first read if it is constant, at any read interval', () => {
    const { clock, total, rate } = setUp();
    for (const step of [1000, 200, 15_000, 100, 60_000]) {
      clock.ms += step;
      total.add(step * 2);
      expect(rate.perSecond()).toBeCloseTo(2000, 6);
    }
  });

  test('is not negative after the total is reset', () => {
    const clock = new SetClock();
    let total = 5000;
    const rate = new Rate(clock, () => total);
    total = 100;
    clock.ms += 1000;
    expect(rate.perSecond()).toBeCloseTo(100, 6);
  });

  test('is the same for reads within 100 ms', () => {
    const { clock, total, rate } = setUp();
    clock.ms += 1000;
    total.add(500);
    expect(rate.perSecond()).toBeCloseTo(500, 6);
    total.add(500);
    expect(rate.perSecond()).toBeCloseTo(500, 6);
    clock.ms += 50;
    expect(rate.perSecond()).toBeCloseTo(500, 6);
  });

  test('follows a change to 63 % in 10 s and forgets the old value after a minute', () => {
    const { clock, total, rate } = setUp();
    for (let second = 0; second < 120; second++) {
      clock.ms += 1000;
      rate.perSecond();
    }
    const steps = Array.from({ length: 60 }, () => {
      clock.ms += 1000;
      total.add(100);
      return rate.perSecond();
    });
    expect(steps[9]).toBeCloseTo(63.2, 0);
    expect(steps[59]).toBeGreaterThan(99);
  });

  test('is 0 before anything was measured', () => {
    expect(setUp().rate.perSecond()).toBe(0);
  });

  test('survives a clock that is set back', () => {
    const { clock, total, rate } = setUp();
    clock.ms -= 3_600_000;
    expect(rate.perSecond()).toBe(0);
    clock.ms += 1000;
    total.add(10);
    expect(rate.perSecond()).toBeCloseTo(10, 6);
  });
});
