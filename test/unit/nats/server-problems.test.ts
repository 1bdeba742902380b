import { expect, test } from '@jest/globals';
import { nanos } from 'nats';
import { hasQuorum } from '../../../src/nats/replicas.ts';
import { ServerProblems } from '../../../src/nats/server-problems.ts';
import { silent } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';

const FOLLOWERS = {
  healthy: { current: true, active: nanos(400) },
  busy: { current: false, active: nanos(2), lag: 3 },
  silent: { current: true, active: nanos(4000) },
  offline: { current: false, active: 0, offline: true },
  unheard: { current: false, active: 0, lag: 900 },
  behind: { current: false, active: nanos(300), lag: 900 },
};

function streamWith(...followers: string[]) {
  return {
    leader: 'n0',
    replicas: followers.map((kind, at) => ({ name: `n${at + 1}`, ...FOLLOWERS[kind] })),
  };
}

test.each([
  [[], true, []],
  [['healthy', 'busy'], true, []],
  [['healthy', 'unheard'], true, []],
  [['healthy', 'silent'], true, [{ server: 'n2', problem: 'disconnected' }]],
  [['offline', 'busy'], true, [{ server: 'n1', problem: 'disconnected' }]],
  [['healthy', 'behind'], true, []],
  [['silent', 'silent'], false, []],
  [['offline', 'unheard'], false, []],
  [['healthy', 'silent', 'silent', 'offline'], false, []],
])('a leader with the followers %j has a quorum: %s, and reveals %j', (followers, isQuorate, revealed) => {
  const problems = new ServerProblems(new VirtualClock(), silent);
  problems.observe(streamWith(...followers));
  expect(hasQuorum(streamWith(...followers))).toBe(isQuorate);
  expect(problems.list()).toEqual(revealed);
});

test.each([
  ['behind', 'lagging'],
  ['unheard', 'disconnected'],
])('a follower that stays %s is only %s', (follower, problem) => {
  const clock = new VirtualClock();
  const problems = new ServerProblems(clock, silent);
  for (let second = 0; second < 4; second++) {
    problems.observe(streamWith('healthy', follower));
    clock.advance(1000);
  }
  expect(problems.list()).toEqual([{ server: 'n2', problem }]);
});

test.each([
  ['is heard again', () => 400, 'lagging'],
  ['is not heard again', (second: number) => 400 + 1000 * second, 'disconnected'],
])('a server whose reader was behind, and that %s, has one problem', (_, silentMs, problem) => {
  const clock = new VirtualClock();
  const problems = new ServerProblems(clock, silent);
  problems.fellBehind('n2');
  for (let second = 0; second < 5; second++) {
    const stream = streamWith('healthy', 'healthy');
    stream.replicas[1].active = nanos(silentMs(second));
    problems.observe(stream);
    clock.advance(1000);
  }
  expect(problems.list()).toEqual([{ server: 'n2', problem }]);
});

test('a stream without a leader has no quorum', () => {
  expect(hasQuorum({ ...streamWith('healthy', 'healthy'), leader: '' })).toBe(false);
});

test('a problem is logged once, and ends half a minute after it was last seen', () => {
  const clock = new VirtualClock();
  const logged: string[] = [];
  const log = (level) => (fields) => void logged.push(`${level} ${fields.server} ${fields.problem}`);
  const problems = new ServerProblems(clock, { ...silent, warn: log('warn'), info: log('info') });
  for (let second = 0; second < 100; second++) {
    clock.advance(1000);
    problems.report('n1', 'lagging');
  }
  clock.advance(30_000);
  expect(problems.list()).toHaveLength(1);
  clock.advance(1);
  expect(problems.list()).toEqual([]);
  expect(logged).toEqual(['warn n1 lagging', 'info n1 lagging']);
});

test('a server that has returned is still listed, but is not disconnected now', () => {
  const clock = new VirtualClock();
  const problems = new ServerProblems(clock, silent);
  problems.observe(streamWith('healthy', 'silent'));
  problems.report('n1', 'lagging');
  expect(problems.disconnectedNow()).toEqual(['n2']);
  clock.advance(6000);
  expect(problems.disconnectedNow()).toEqual([]);
  expect(problems.list()).toHaveLength(2);
});
