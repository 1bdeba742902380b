import { describe, expect, test } from '@jest/globals';
import { churns } from '../../../support/fixtures/churn.ts';

const BROKERS = 100;
const SHARDS = 256;

describe('shard assignment with a hundred brokers', () => {
  const all = churns(BROKERS, SHARDS);

  test.each(all.map(({ name, steps }) => ({ name, steps })))(
    'the assignment stays even and moves the minimum of shards: $name',
    ({ steps }) => {
      expect(steps.length).toBeGreaterThan(0);
      // Also, no broker gets many shards at once.
      expect(steps.map(({ moved }) => moved)).toEqual(steps.map(({ least }) => least));
      expect(Math.max(...steps.map(({ uneven }) => uneven))).toBeLessThanOrEqual(1);
      expect(Math.max(...steps.map(({ got }) => got))).toBeLessThanOrEqual(SHARDS / 2);
    },
  );

  test('a rolling update moves each shard at most three times on average', () => {
    const roll = all.find(({ name }) => name.startsWith('a rolling update'))!;
    const moved = roll.steps.reduce((sum, step) => sum + step.moved, 0);
    expect(moved / SHARDS).toBeLessThanOrEqual(3);
  });
});
