import { expect, test } from '@jest/globals';
import { SlowDisks } from '../../../src/nats/slow-disks.ts';
import { silent } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';

/** How long a server takes to describe the stream that it leads, and to commit to it. Without a commit, it is idle. */
type Leader = readonly [answerMs: number, commitMs?: number];

/** Observes one stream of each leader, once a second. */
function observed(leaders: readonly Leader[], seconds: number) {
  const clock = new VirtualClock();
  const warnings: string[] = [];
  const disks = new SlowDisks(clock, { ...silent, warn: (_, message) => void warnings.push(message) });
  const names = leaders.map((_, index) => `n${index}`);
  for (let second = 0; second < seconds; second++) {
    clock.advance(1000);
    for (const [index, [answerMs, commitMs]] of leaders.entries()) {
      const leader = names[index];
      const replicas = names
        .filter((name) => name !== leader)
        .map((name) => ({ name, current: true, active: 1 }));
      disks.answered(`s${index}`, { leader, replicas }, answerMs);
      if (commitMs !== undefined) disks.committed(`s${index}`, commitMs);
    }
  }
  return { clock, disks, warnings };
}

const QUICK: Leader = [1, 5];
const SLOW_DISK: Leader = [1, 1400];
const FAR: Leader = [1200, 1205];
const IDLE: Leader = [1];

test.each([
  ['all disks are slow', [SLOW_DISK, SLOW_DISK, SLOW_DISK], 1400],
  ['two leaders are slow, and the third is idle', [SLOW_DISK, SLOW_DISK, IDLE], 1400],
  ['all disks are quick', [QUICK, QUICK, QUICK], 0],
  ['one disk is slow', [QUICK, QUICK, SLOW_DISK], 0],
  ['only one leader has been tried', [SLOW_DISK, IDLE, IDLE], 0],
  ['only two of five have been tried', [SLOW_DISK, SLOW_DISK, IDLE, IDLE, IDLE], 0],
  ['the link of the broker is slow', [FAR, FAR, FAR], 0],
  ["the broker's server is far from the others", [FAR, FAR, SLOW_DISK], 0],
])('the disks are blamed only if no server is quicker: %s', (_, leaders, commitMs) => {
  const { disks, warnings } = observed(leaders, 30);
  expect(disks.commitMs).toBe(commitMs);
  expect(warnings).toEqual(commitMs > 0 ? [expect.stringContaining("servers' disks")] : []);
});

test('a short delay is not reported, and one quick commit ends it', () => {
  const { disks, warnings } = observed([SLOW_DISK, SLOW_DISK, SLOW_DISK], 5);
  disks.committed('s0', 5);
  expect([disks.commitMs, warnings]).toEqual([0, []]);
});

test('leaders that no longer answer are not slow', () => {
  const { clock, disks } = observed([QUICK, QUICK, QUICK], 1);
  clock.advance(6000);
  for (const stream of ['s0', 's1', 's2']) disks.committed(stream, 2000);
  expect(disks.commitMs).toBe(0);
});
