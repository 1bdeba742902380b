import { expect, test } from '@jest/globals';
import type { CapacityTrackerOptions } from '../../../../src/broker/ingress/capacity.ts';
import { CapacityTracker } from '../../../../src/broker/ingress/capacity.ts';

/** A tracker for logs that are filled to these multiples of their limit. */
function filled(...logs: readonly number[]): CapacityTracker {
  const log = { usage: (shard: number) => ({ taken: logs[shard]! * 1000, limit: 1000 }) };
  return new CapacityTracker({ log } as unknown as CapacityTrackerOptions);
}

test.each([
  [1.9, 0, true],
  [2.1, 0, false],
  [2.1, 2, false],
  [2.1, 2.1, true],
  [2.1, 2.2, true],
])(
  "logs at %d and %d times their limit never both refuse each other's results",
  (destination, source, accepts) => {
    const logs = filled(destination, source);
    expect(logs.overflowing(0, 1) === undefined).toBe(accepts);
    expect([logs.overflowing(0, 1), logs.overflowing(1, 0)]).toContain(undefined);
  },
);
