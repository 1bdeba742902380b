import { expect, test } from '@jest/globals';
import { IdleTimer } from '../../../../src/cli/work/idle-timer.ts';
import { VirtualClock } from '../../../support/clock.ts';

const IDLE = { isConnected: true, isAttached: true, isBusy: false };

function idleWorker() {
  const clock = new VirtualClock({ start: 0 });
  const calls: number[] = [];
  const timer = new IdleTimer(clock, 100, () => calls.push(clock.now()));
  timer.update(IDLE);
  return { clock, calls, timer };
}

test.each([
  ['runs a task', { isBusy: true }],
  ['has no connection', { isConnected: false }],
  ['is not attached', { isAttached: false }],
])('a worker that %s is not idle, and its idle time then starts from zero', (_, change) => {
  const { clock, calls, timer } = idleWorker();
  clock.advance(99);
  timer.update(change);
  clock.advance(901);
  timer.update(IDLE);
  clock.advance(1_000);
  expect(calls).toEqual([1_100]);
});

test('a disposed idle timer leaves no timer running', () => {
  const { clock, timer } = idleWorker();
  timer[Symbol.dispose]();
  expect(clock.pending).toBe(0);
});
