import { expect, test } from '@jest/globals';
import type { OccupancyOptions } from '../../../../src/broker/ingress/capacity.ts';
import { CapacityTracker } from '../../../../src/broker/ingress/capacity.ts';

/** Knows logs that are so full, in parts of their limit. */
function filled(...logs: readonly number[]): CapacityTracker {
  const log = { fill: (shard: number) => ({ taken: logs[shard]! * 1000, limit: 1000 }) };
  return new CapacityTracker({ log } as unknown as OccupancyOptions);
}

test.each([
  [1.9, 0, true],
  [2.1, 0, false],
  [2.1, 2, false],
  [2.1, 2.1, true],
  [2.1, 2.2, true],
])(
  'a log that is %d times full and one that is %d times full never both wait for the other to take results',
  (destination, source, takes) => {
    const logs = filled(destination, source);
    expect(logs.overflowing(0, 1) === undefined).toBe(takes);
    expect([logs.overflowing(0, 1), logs.overflowing(1, 0)]).toContain(undefined);
  },
);
