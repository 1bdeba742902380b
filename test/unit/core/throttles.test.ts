import { describe, expect, test } from '@jest/globals';
import fc from 'fast-check';
import { type MailboxLimits, RateLimiter, Throttles } from '../../../src/core/throttles.ts';

describe('throttles', () => {
  const throttles = new Throttles([
    { mailboxes: 'type:*', max: 50, perMs: 0 },
    { mailboxes: 'type:gpt-*', max: 5, perMs: 0 },
    { mailboxes: 'type:gpt-*', max: 60, perMs: 60_000 },
    { mailboxes: 'billing', max: 0, perMs: 0 },
  ]);

  test.each<[string, Partial<MailboxLimits> | undefined]>([
    ['type:ocr', { running: 50, starts: [] }],
    ['type:gpt-4', { running: 5, starts: [{ max: 60, perMs: 60_000 }] }],
    ['billing', { running: 0, starts: [] }],
    ['planner', undefined],
    ['reply:billing', undefined],
  ])('all throttles that match %s apply', (mailbox, limits) => {
    if (limits === undefined) expect(throttles.of(mailbox)).toBeUndefined();
    else expect(throttles.of(mailbox)).toMatchObject({ ...limits });
  });

  test('a throttle applies to each partition of a capability, and in each namespace', () => {
    expect(throttles.of('type:gpt-4~3')).toMatchObject({ running: 5 });
    expect(throttles.of('blue\u001fbilling')).toMatchObject({ running: 0 });
  });

  test("an agent's throttle does not apply to another agent whose name looks like a partition", () => {
    expect(throttles.of('billing~2')).toBeUndefined();
  });
});

describe('throttles and pauses of a namespace', () => {
  const throttles = new Throttles(
    [{ mailboxes: 'type:*', max: 50, perMs: 0 }],
    new Map([
      ['blue', { paused: ['type:ocr', 'planner'], throttles: [{ mailboxes: 'type:*', max: 5, perMs: 0 }] }],
    ]),
  );

  test.each<[string, MailboxLimits | undefined]>([
    ['type:blue\u001focr~3', { paused: true, running: 5, starts: [] }],
    ['type:blue\u001fchat', { paused: false, running: 5, starts: [] }],
    ['type:ocr', { paused: false, running: 50, starts: [] }],
    ['blue\u001fplanner', { paused: true, running: Infinity, starts: [] }],
    ['reply:blue\u001fplanner', undefined],
    ['planner', undefined],
  ])('%j has the limits of its own namespace and the configured ones', (mailbox, limits) => {
    expect(throttles.of(mailbox)).toEqual(limits);
  });
});

describe('RateLimiter', () => {
  test.each([
    [4, 100, 0],
    [3, 100, 70],
    [1, 100, 90],
    [3, 1000, 970],
    [3, 15, 0],
  ])('a limit of %i in %i ms counts the starts of the limiter that it replaces', (max, perMs, waitMs) => {
    const former = new RateLimiter({ max: 3, perMs: 100 });
    for (const now of [0, 10, 20]) former.add(now);
    expect(new RateLimiter({ max, perMs }, [former]).wait(30)).toBe(waitMs);
  });

  test('a start is allowed exactly when the sliding window has room for it', () => {
    const pauses = fc.array(fc.integer({ min: 0, max: 40 }), { maxLength: 200 });
    fc.assert(
      fc.property(fc.integer({ min: 1, max: 5 }), pauses, (max, pauses) => {
        const limiter = new RateLimiter({ max, perMs: 100 });
        const begun: number[] = [];
        let now = 0;
        for (const pause of pauses) {
          now += pause;
          const within = begun.filter((at) => at > now - 100).length;
          expect(limiter.wait(now) === 0).toBe(within < max);
          if (limiter.wait(now) > 0) continue;
          limiter.add(now);
          begun.push(now);
        }
      }),
    );
  });
});
