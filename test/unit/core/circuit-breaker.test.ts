import { expect, test } from '@jest/globals';
import { CircuitBreaker } from '../../../src/core/circuit-breaker.ts';

/** A breaker after failures (`F`) and successes (`S`) at the time 0. */
function after(events: string): CircuitBreaker {
  const breaker = new CircuitBreaker(1000);
  for (const event of events)
    if (event === 'F') breaker.failed(0);
    else breaker.succeeded(0);
  return breaker;
}

/** How many tasks start in one second, if one is offered every millisecond. */
function startsFrom(breaker: CircuitBreaker, from: number): number {
  let starts = 0;
  for (let now = from; now < from + 1000; now++)
    if (breaker.wait(now) === 0) {
      breaker.started(now);
      starts++;
    }
  return starts;
}

test.each([
  ['FFFF', 0, 1000],
  ['FFFFSFFFF', 0, 1000],
  ['FFFFF', 0, 1],
  ['FFFFFS', 0, 11],
  ['FFFFFSSSSS', 0, 1000],
  ['FFFFF', 10_000, 1],
  ['FFFFF', 23_000, 9],
  ['FFFFF', 47_000, 1000],
])('after %s, the second from %i ms has %i starts', (events, from, starts) => {
  expect(startsFrom(after(events), from)).toBe(starts);
});

test.each([
  [30_000, true],
  [60_000, false],
])('after %i ms without failures, a single one limits the starts again: %s', (now, isLimited) => {
  const breaker = after('FFFFF');
  breaker.failed(now);
  expect(startsFrom(breaker, now)).toBe(isLimited ? 1 : 1000);
});
