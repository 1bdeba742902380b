import { expect, test } from '@jest/globals';
import { Lateness } from '../../../src/cluster/lateness.ts';

const PULSE_MS = 500;

/** The allowance at the last of the heartbeats that were sent at these intervals, or some time after that heartbeat. */
function allowanceAfter(intervalsMs: readonly number[], laterMs = 0): number {
  const lateness = new Lateness(PULSE_MS);
  let now = 1_000_000;
  lateness.observe(now, true, now);
  for (const ms of intervalsMs) lateness.observe((now += ms), true, now);
  return Math.round(lateness.allowanceMs(now + laterMs));
}

const punctual = (count: number): number[] => Array.from({ length: count }, () => PULSE_MS);

test.each([
  ['only the first heartbeat', [], 0],
  ['punctual heartbeats', punctual(10), 0],
  ['extra heartbeats', [500, 10, 490], 0],
  ['the usual lateness of a timer', [625], 0],
  ['a slightly late heartbeat', [650], 100],
  ['a late heartbeat', [1125], 2000],
  ['a very late heartbeat', [60_000], 3500],
  ['a late heartbeat, and a later one', [725, 1125], 2000],
  ['a late heartbeat, and a less late one', [1125, 750], 1950],
  ['a late heartbeat, and 15 s of punctual ones', [1125, ...punctual(30)], 1000],
  ['a late heartbeat, and 30 s of punctual ones', [1125, ...punctual(60)], 0],
  ['a very late heartbeat that has faded, and a late one', [5000, ...punctual(60), 725], 400],
])('the allowance after %s', (_, intervalsMs, expectedMs) => {
  expect(allowanceAfter(intervalsMs)).toBe(expectedMs);
});

test.each([
  [3000, 1800],
  [3_600_000, 0],
  [-3_600_000, 0],
])(
  '%i ms after a late heartbeat, by a clock that may have been set, the allowance is %i ms',
  (laterMs, expectedMs) => {
    expect(allowanceAfter([1125], laterMs)).toBe(expectedMs);
  },
);

test.each([
  ['heartbeats were lost', { sentAt: 3000, isConsecutive: false, now: 3000 }],
  ['the network or the receiver was slow', { sentAt: 500, isConsecutive: true, now: 3000 }],
  ["the sender's clock was set back", { sentAt: -3000, isConsecutive: true, now: 500 }],
])('a broker is not late if %s', (_, { sentAt, isConsecutive, now }) => {
  const lateness = new Lateness(PULSE_MS);
  lateness.observe(0, true, 0);
  lateness.observe(sentAt, isConsecutive, now);
  lateness.observe(sentAt + PULSE_MS, true, now + PULSE_MS);
  expect(lateness.allowanceMs(now + PULSE_MS)).toBe(0);
});
