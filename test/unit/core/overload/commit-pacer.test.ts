import { expect, test } from '@jest/globals';
import { CommitPacer } from '../../../../src/core/overload/commit-pacer.ts';

/** Returns a function that writes a record each millisecond for a while, and returns the last window. */
function pacing() {
  const now = { ms: 0, busyMs: 0, appends: 0 };
  const pacer = new CommitPacer({
    clock: { elapsed: () => now.ms },
    busyMs: () => now.busyMs,
    appendsInFlight: () => now.appends,
  });
  return (ms: number, utilization: number, appends: number, stepMs = 1) => {
    let paceMs = 0;
    for (const end = now.ms + ms; now.ms < end; paceMs = pacer.next())
      Object.assign(now, { ms: now.ms + stepMs, busyMs: now.busyMs + utilization * stepMs, appends });
    return paceMs;
  };
}

test.each([
  ['a saturated broker with many active shards', 0.95, 20, 100],
  ['a saturated broker with one active shard', 1, 2, 0],
  ['a broker that only waits for a slow log', 0.5, 32, 0],
])('the window of %s', (_title, utilization, appends, expected) => {
  expect(pacing()(1000, utilization, appends)).toBe(expected);
});

test('a short burst gets only a short window', () => {
  expect(pacing()(100, 1, 20)).toBeLessThan(10);
});

test('the window closes within a second when the load falls, and at the first record after a pause', () => {
  const run = pacing();
  run(1000, 1, 20);
  expect(run(1000, 0.3, 20)).toBe(0);
  run(1000, 1, 20);
  expect(run(10_000, 0.01, 1, 10_000)).toBe(0);
});
