import { expect, test } from '@jest/globals';
import { AcceptBacklog } from '../../../../src/broker/sessions/accept-backlog.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { ProcessClock } from '../../../support/sim/fakes/process-clock.ts';

test.each([
  ['one connection at a fast broker', 1, 10, 0],
  ['a burst that a fast broker accepts at once', 20, 10, 0],
  ['a burst that takes two seconds', 200, 10, 7000],
  ['one connection at a slow broker', 1, 500, 6000],
  ['no connection at a slow broker', 0, 500, 0],
])('after %s, the broker is behind until the expected time', (_, connections, iterationMs, expectedMs) => {
  const time = new VirtualClock();
  const clock = new ProcessClock(time);
  const backlog = new AcceptBacklog(clock);
  clock.slowDown(() => iterationMs);
  for (let count = 0; count < connections; count++) clock.accept(() => backlog.accepted());
  let behindUntilMs = 0;
  for (let ms = 500; ms <= 10_000; ms += 500) {
    time.advance(500);
    if (backlog.isBehind) behindUntilMs = ms;
  }
  expect(behindUntilMs).toBe(expectedMs);
  expect(backlog.hasPriority).toBe(false);
});

test.each([
  [1, [0, 32, 64]],
  [150, [0, 4, 8]],
  [500, [0, 2, 4]],
])(
  'with iterations of %i ms, other work gets its turns between these connections',
  (iterationMs, expected) => {
    const time = new VirtualClock();
    const clock = new ProcessClock(time);
    const backlog = new AcceptBacklog(clock);
    const turns: number[] = [];
    clock.slowDown(() => iterationMs);
    for (let index = 0; index < 100; index++) {
      clock.accept(() => {
        backlog.accepted();
        if (!backlog.hasPriority) turns.push(index);
      });
    }
    time.advance(100 * iterationMs);
    expect(turns.slice(0, 3)).toEqual(expected);
  },
);
