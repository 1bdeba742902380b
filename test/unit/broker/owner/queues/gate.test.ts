import { expect, test } from '@jest/globals';
import { Gate } from '../../../../../src/broker/owner/queues/gate.ts';
import { parseLimit } from '../../../../../src/config/throttle.ts';
import { VirtualClock } from '../../../../support/clock.ts';

function gateWith(...limits: string[]) {
  const clock = new VirtualClock();
  const polls: number[] = [];
  const since = clock.elapsed();
  const gate = new Gate({ clock, poll: () => polls.push(clock.elapsed() - since), report() {} });
  const configure = (...texts: string[]): void =>
    gate.configure({ paused: false, limits: texts.map((text) => parseLimit(text)!) });
  configure(...limits);
  return { clock, gate, polls, configure };
}

test('a rate limit on cost reserves the estimate for one period', () => {
  const { clock, gate, polls } = gateWith('100 cost/1s');
  gate.start(60, 0);
  gate.ended(0);
  expect([gate.allowsStart(40, 1), gate.allowsStart(41, 1)]).toEqual([true, false]);
  clock.advance(1000);
  expect([polls, gate.wait(100)]).toEqual([[1000], 0]);
});

test('a lower real cost frees the difference, once', () => {
  const { gate } = gateWith('100 cost/1s');
  gate.start(50, 0);
  gate.start(50, 1);
  gate.correct(0, 20);
  gate.correct(0, 20);
  expect([gate.wait(30), gate.wait(31)]).toEqual([0, 1000]);
});

test('a higher real cost counts for a period from its report, and stops tasks without an estimate', () => {
  const { clock, gate } = gateWith('100 cost/1s');
  gate.start(0, 0);
  clock.advance(400);
  gate.correct(0, 100);
  expect(gate.wait(0)).toBe(1000);
});

test.each(['100 cost', '100 cost/1s'])(
  'a task that costs more than the limit %s starts when nothing else counts, and uses the limit up',
  (limit) => {
    const { clock, gate } = gateWith(limit);
    gate.start(1, 0);
    expect(gate.allowsStart(500, 1)).toBe(false);
    gate.ended(0);
    clock.advance(1000);
    expect(gate.allowsStart(500, 1)).toBe(true);
    gate.start(500, 1);
    expect(gate.allowsStart(0, 1)).toBe(false);
  },
);

test('the lowest of several limits that count the same applies, and a change keeps the usage', () => {
  const { gate, configure } = gateWith('500 cost/1s', '100 cost/1s');
  gate.start(100, 0);
  expect(gate.wait(1)).toBe(1000);
  configure('150 cost/1m');
  expect([gate.wait(50), gate.wait(51)]).toEqual([0, 60_000]);
});

test('a lower real cost frees the difference after a change of the period', () => {
  const { clock, gate, configure } = gateWith('100 cost/1s');
  gate.start(100, 0);
  clock.advance(500);
  configure('100 cost/1m');
  gate.correct(0, 20);
  expect([gate.wait(80), gate.wait(81)]).toEqual([0, 59_500]);
});

test('a shorter hold does not end a longer one', () => {
  const { clock, gate, polls } = gateWith();
  gate.hold(500);
  gate.hold(100);
  expect(gate.allowsStart(0, 1)).toBe(false);
  clock.advance(500);
  expect([polls, gate.allowsStart(0, 1)]).toEqual([[500], true]);
});
