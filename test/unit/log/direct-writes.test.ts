import { describe, expect, test } from '@jest/globals';
import { DirectWrites } from '../../../src/log/direct-writes.ts';

type Write = [began: number, ended: number, wasDirect: boolean];

describe('a write', () => {
  test.each<[string, Write[], bytes: number, isDirect: boolean]>([
    ['to an unknown disk goes to the pool', [], 100, false],
    ['after a quick one is direct', [[0, 0.2, false]], 100, true],
    ['that is large goes to the pool', [[0, 0.2, false]], 1_000_000, false],
    ['to a slow disk goes to the pool', [[0, 2, false]], 100, false],
    [
      'after a slow direct one goes to the pool',
      [
        [0, 0.2, false],
        [1, 6, true],
      ],
      100,
      false,
    ],
    [
      'is direct again when the disk is quick again',
      [
        [0, 5, true],
        [6, 6.2, false],
      ],
      100,
      true,
    ],
    [
      'soon after the disk has stopped the thread goes to the pool',
      [
        [0, 500, true],
        [59_000, 59_000.2, false],
      ],
      100,
      false,
    ],
    [
      'a minute after that is direct',
      [
        [0, 500, true],
        [61_000, 61_000.2, false],
      ],
      100,
      true,
    ],
    [
      'is direct although one in the pool has waited long for this thread',
      [
        [0, 500, false],
        [501, 501.2, false],
      ],
      100,
      true,
    ],
  ])('%s', (_, before, bytes, isDirect) => {
    const direct = new DirectWrites();
    for (const write of before) direct.took(...write);
    expect(direct.suits(bytes)).toBe(isDirect);
  });
});
