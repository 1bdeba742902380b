import { describe, expect, test } from '@jest/globals';
import { DirectWrites } from '../../../src/log/direct-writes.ts';
import { VirtualClock } from '../../support/clock.ts';

/** A write and how long it takes, or a time without any. In milliseconds. */
type Step = `${'direct' | 'pooled' | 'idle'} ${number}`;

describe('a write', () => {
  test.each<[string, Step[], bytes: number, isDirect: boolean]>([
    ['to an unknown disk goes to the pool', [], 100, false],
    ['after a quick one is direct', ['pooled 0.25'], 100, true],
    ['that is large goes to the pool', ['pooled 0.25'], 1_000_000, false],
    ['to a slow disk goes to the pool', ['pooled 2'], 100, false],
    ['after a slow direct one goes to the pool', ['pooled 0.25', 'direct 5'], 100, false],
    ['is direct again when the disk is quick again', ['direct 5', 'pooled 0.25'], 100, true],
    ['soon after a stall goes to the pool', ['direct 500', 'idle 59000', 'pooled 0.25'], 100, false],
    ['a minute after a stall is direct', ['direct 500', 'idle 61000', 'pooled 0.25'], 100, true],
    ['is direct although one in the pool was late', ['pooled 500', 'pooled 0.25'], 100, true],
  ])('%s', (_, steps, bytes, isDirect) => {
    const clock = new VirtualClock();
    const direct = new DirectWrites(clock);
    for (const [kind, ms] of steps.map((step) => step.split(' '))) {
      const ended = kind === 'idle' ? undefined : direct.time(kind === 'direct');
      clock.advance(Number(ms));
      ended?.();
    }
    expect(direct.suits(bytes)).toBe(isDirect);
  });

  test('after a direct one in the same turn goes to the pool', () => {
    const clock = new VirtualClock();
    const direct = new DirectWrites(clock);
    direct.time(true)();
    expect(direct.suits(100)).toBe(false);
    clock.advance(0);
    expect(direct.suits(100)).toBe(true);
  });
});
