import { describe, expect, test } from '@jest/globals';
import type { Histogram } from '../../../src/obs/instruments.ts';
import { Metrics } from '../../../src/obs/metrics.ts';
import { RecentLatencies } from '../../../src/obs/sliding-histogram.ts';
import { VirtualClock } from '../../support/clock.ts';

function start(): { clock: VirtualClock; metrics: Metrics; latencies: RecentLatencies } {
  const clock = new VirtualClock();
  const metrics = new Metrics({ clock, taskTypes: 10 });
  const latencies = new RecentLatencies(clock, metrics);
  latencies.snapshot();
  return { clock, metrics, latencies };
}

function observeMany(histogram: Histogram, value: number, times: number): void {
  for (let i = 0; i < times; i++) histogram.observe(value);
}

describe('recent latencies', () => {
  test('are zero before the first observation', () => {
    const { latencies } = start();
    expect(latencies.read().routing).toEqual({ p50: 0, p90: 0, p99: 0, max: 0, count: 0 });
  });

  test('are in milliseconds, and are interpolated within a bucket', () => {
    const { metrics, latencies } = start();
    observeMany(metrics.routing, 0.002, 90);
    observeMany(metrics.routing, 0.02, 10);
    const { p50, p90, p99, max, count } = latencies.read().routing;
    expect(count).toBe(100);
    expect(p50).toBeGreaterThan(1);
    expect(p50).toBeLessThan(2.5);
    expect(p90).toBeCloseTo(2.5);
    expect(p99).toBeGreaterThan(10);
    expect(p99).toBeLessThan(25);
    expect(max).toBeCloseTo(20);
  });

  test('distinguish minutes from hours, as tasks may take either', () => {
    const { metrics, latencies } = start();
    metrics.taskTypes.of('write').duration.observe(150);
    expect(latencies.read().processing).toMatchObject({ max: 150_000, count: 1 });
    metrics.taskTypes.of('approve').duration.observe(5 * 3600);
    expect(latencies.read().processing).toMatchObject({ max: 5 * 3_600_000, count: 2 });
  });

  test('never exceed the largest observation', () => {
    const { clock, metrics, latencies } = start();
    observeMany(metrics.endToEnd, 1.01, 9);
    clock.advance(3000);
    latencies.snapshot();
    metrics.endToEnd.observe(1.02);
    const { p50, max } = latencies.read().endToEnd;
    expect(p50).toBeGreaterThan(1000);
    expect(p50).toBeLessThan(1020);
    expect(max).toBe(1020);
  });

  test('cover only the last minute', () => {
    const { clock, metrics, latencies } = start();
    const pass = (seconds: number): void => {
      for (let second = 0; second < seconds; second += 3) {
        clock.advance(3000);
        latencies.snapshot();
      }
    };
    observeMany(metrics.appendSeconds, 5, 10);
    pass(30);
    observeMany(metrics.appendSeconds, 0.001, 3);
    expect(latencies.read().append.count).toBe(13);
    pass(36);
    expect(latencies.read().append).toMatchObject({ count: 3, max: 1 });
    pass(60);
    expect(latencies.read().append.count).toBe(0);
  });

  test('cover only the last minute again a minute after the clock was set back', () => {
    const { clock, metrics, latencies } = start();
    clock.advance(3_600_000);
    latencies.snapshot();
    observeMany(metrics.appendSeconds, 5, 10);
    clock.set(-3_600_000);
    for (let minute = 0; minute < 2; minute++) {
      latencies.snapshot();
      clock.advance(60_000);
    }
    latencies.snapshot();
    expect(latencies.read().append.count).toBe(0);
  });

  test('combine the processing times of all task types', () => {
    const { metrics, latencies } = start();
    metrics.taskTypes.of('a').duration.observe(0.001);
    observeMany(metrics.taskTypes.of('b').duration, 0.1, 2);
    expect(latencies.read().processing).toMatchObject({ count: 3, max: 100 });
  });
});
