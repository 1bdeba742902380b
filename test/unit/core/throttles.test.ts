import { describe, expect, test } from '@jest/globals';
import fc from 'fast-check';
import { type Pace, Starts, Throttles } from '../../../src/core/throttles.ts';

describe('throttles', () => {
  const throttles = new Throttles([
    { mailboxes: 'type:*', most: 50, perMs: 0 },
    { mailboxes: 'type:gpt-*', most: 5, perMs: 0 },
    { mailboxes: 'type:gpt-*', most: 60, perMs: 60_000 },
    { mailboxes: 'billing', most: 0, perMs: 0 },
  ]);

  test.each<[string, Pace | undefined]>([
    ['type:ocr', { running: 50, starts: [] }],
    ['type:gpt-4', { running: 5, starts: [{ most: 60, perMs: 60_000 }] }],
    ['billing', { running: 0, starts: [] }],
    ['planner', undefined],
    ['reply:billing', undefined],
  ])('all throttles that match %s apply', (mailbox, pace) => {
    if (pace === undefined) expect(throttles.of(mailbox)).toBeUndefined();
    else expect(throttles.of(mailbox)).toMatchObject({ ...pace });
  });

  test('a throttle applies to each partition of a capability, and in each namespace', () => {
    expect(throttles.of('type:gpt-4~3')).toMatchObject({ running: 5 });
    expect(throttles.of('blue\u001fbilling')).toMatchObject({ running: 0 });
  });

  test("an agent's throttle does not apply to another agent whose name looks like a partition", () => {
    expect(throttles.of('billing~2')).toBeUndefined();
  });
});

describe('RateLimiter', () => {
  test('a start is allowed exactly when the sliding window has room for it', () => {
    const pauses = fc.array(fc.integer({ min: 0, max: 40 }), { maxLength: 200 });
    fc.assert(
      fc.property(fc.integer({ min: 1, max: 5 }), pauses, (most, pauses) => {
        const starts = new Starts({ most, perMs: 100 });
        const begun: number[] = [];
        let now = 0;
        for (const pause of pauses) {
          now += pause;
          const within = begun.filter((at) => at > now - 100).length;
          expect(starts.wait(now) === 0).toBe(within < most);
          if (starts.wait(now) > 0) continue;
          starts.add(now);
          begun.push(now);
        }
      }),
    );
  });
});
