import { expect, test } from '@jest/globals';
import { Gate } from '../../../../../src/broker/owner/queues/gate.ts';
import { parseLimit } from '../../../../../src/config/throttle.ts';
import { Rank } from '../../../../../src/core/cost/claimant.ts';
import { VirtualClock } from '../../../../support/clock.ts';

const CHILD = { rank: Rank.child, priority: 0 };

/** The tasks in the slots 0 to 9 have one key, those in 10 to 19 the next, and so on. */
const fairnessOf = (slot: number) => ({ fairnessKey: `k${Math.floor(slot / 10)}`, fairnessWeight: 1 });

function gateWith(...limits: string[]) {
  const clock = new VirtualClock();
  const polls: number[] = [];
  const since = clock.elapsed();
  const gate = new Gate({ clock, poll: () => polls.push(clock.elapsed() - since), report() {}, fairnessOf });
  const configure = (...texts: string[]): void =>
    gate.configure({ paused: false, limits: texts.map((text) => parseLimit(text)!) });
  configure(...limits);
  /** Returns whether the step has its reservation now. */
  const reserve = (slot: number, step: string, cost: number): boolean => {
    const ask = (): boolean => gate.reserve(slot, step, cost, () => {});
    return ask() || (gate.serveLine(), ask());
  };
  const used = (): number => gate.usageOf(parseLimit(limits[0]!)!);
  return { clock, gate, polls, configure, reserve, used };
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

test('a report counts at once, uses the estimate first, and counts once with the settlement', () => {
  const { gate, used } = gateWith('1000 cost/1s');
  gate.start(100, 0);
  const sums = [60, 250, 250, 70].map((cost) => (gate.report(0, cost), used()));
  gate.correct(0, 300);
  expect([...sums, used()]).toEqual([100, 250, 250, 250, 300]);
});

test.each([
  [10, 20, 100],
  [10, 400, 400],
  [300, 300, 300],
])(
  'an aborted task with the estimate 100 that reports %i, and then %i, counts %i',
  (before, after, counted) => {
    const { gate, used, reserve } = gateWith('1000 cost/1s');
    gate.start(100, 0);
    gate.report(0, before);
    reserve(0, 'a', 500);
    gate.aborted(0, 'lease');
    gate.report('lease', after);
    gate.ended('lease');
    expect(used()).toBe(counted);
  },
);

test.each(['1000 cost', '1000 cost/1s'])('under %s, steps use the estimates around them first', (limit) => {
  const { gate, used, reserve } = gateWith(limit);
  gate.start(300, 0);
  const steps = Object.entries({ a: 200, b: 400, 'b/c': 300, 'b/d': 300 });
  expect(steps.map(([step, cost]) => (reserve(0, step, cost), used()))).toEqual([300, 600, 600, 800]);
  gate.endSteps(0, ['a', 'b/c', 'b/d', 'b']);
  expect(used()).toBe(300);
});

test('an estimate that has expired does not cover a step', () => {
  const { clock, gate, reserve } = gateWith('1000 cost/1s');
  gate.start(600, 0);
  clock.advance(1000);
  gate.start(600, 1);
  expect([reserve(1, 'a', 600), reserve(0, 'a', 600)]).toEqual([true, false]);
});

test('waiting steps are served in order, before new tasks, and also in a paused mailbox', () => {
  const { gate, reserve } = gateWith('100 cost');
  for (const slot of [0, 1, 2]) gate.start(0, slot);
  expect([reserve(0, 'a', 60), reserve(1, 'a', 60), reserve(2, 'a', 10)]).toEqual([true, false, false]);
  expect([gate.allowsStart(1, 1, CHILD), gate.waitsForCost(0), gate.waitsForCost(1)]).toEqual([
    false,
    false,
    true,
  ]);
  gate.configure({ paused: true, limits: [parseLimit('100 cost')!] });
  gate.ended(0);
  expect([reserve(1, 'a', 60), reserve(2, 'a', 10)]).toEqual([true, true]);
});

test.each(['100 cost', '100 cost/1h'])('tasks that fill %s leave their estimates to their steps', (limit) => {
  const { gate, reserve } = gateWith(limit);
  gate.start(50, 0);
  gate.start(50, 1);
  expect([reserve(0, 'a', 500), reserve(1, 'a', 500), reserve(0, 'a', 500)]).toEqual([false, false, true]);
});

test('a step does not wait for the step around it, but for the other steps of its task', () => {
  const { gate, reserve } = gateWith('100 cost');
  gate.start(0, 0);
  expect([reserve(0, 'a', 60), reserve(0, 'a/b', 80), reserve(0, 'a/c', 80)]).toEqual([true, true, false]);
  gate.endSteps(0, ['a/b']);
  expect(reserve(0, 'a/c', 80)).toBe(true);
});

test('a step waits at most a minute for a step that its handler has abandoned', () => {
  const { clock, gate, reserve } = gateWith('100 cost');
  gate.start(0, 0);
  reserve(0, 'abandoned', 60);
  expect([0, 59_999, 1].map((ms) => (clock.advance(ms), reserve(0, 'b', 60)))).toEqual([false, false, true]);
  gate.endSteps(0, ['b']);
  expect(reserve(0, 'c', 60)).toBe(true);
});

test('a task can have a thousand steps with estimates at a time', () => {
  const { gate } = gateWith('1 cost');
  gate.start(0, 0);
  const reserve = (index: number): boolean => gate.reserve(0, `${index}`.padStart(16, '0'), 1, () => {});
  for (let index = 0; index < 1000; index++) reserve(index);
  expect(() => reserve(1000)).toThrow('run them in batches');
});

test('a waiting parent leaves a limit without a period to sub-tasks, and takes it back before new tasks', () => {
  const { gate } = gateWith('100 cost');
  gate.start(100, 0);
  gate.releaseSlot(0);
  expect([gate.allowsStart(1, 1), gate.allowsStart(90, 1, CHILD)]).toEqual([false, true]);
  gate.start(90, 1);
  expect([gate.acquireSlot(0), gate.allowsStart(1, 1, CHILD)]).toEqual([false, false]);
  gate.ended(1);
  expect(gate.acquireSlot(0)).toBe(true);
});

test.each([
  [10, 10],
  [undefined, 500],
])('a waiting parent that has reported %s holds %i of a rate limit, until it continues', (reported, held) => {
  const { gate, used } = gateWith('1000 cost/1m');
  gate.start(500, 0);
  if (reported !== undefined) gate.report(0, reported);
  gate.releaseSlot(0);
  expect([used(), gate.acquireSlot(0), used()]).toEqual([held, true, 500]);
});

test("a step that waits for its key's cost holds up only later steps of that key", () => {
  const { clock, gate, reserve } = gateWith('100 cost/1s per key');
  for (const slot of [0, 1, 2, 10]) gate.start(0, slot);
  expect([reserve(0, 'a', 70), reserve(1, 'a', 70), reserve(2, 'a', 10)]).toEqual([true, false, false]);
  expect([reserve(10, 'a', 100), gate.allowsStart(0, 1)]).toEqual([true, true]);
  gate.report(0, 20);
  gate.endSteps(0, ['a']);
  clock.advance(0);
  expect([gate.waitsForCost(1), gate.waitsForCost(2), reserve(0, 'b', 1)]).toEqual([false, false, false]);
  clock.advance(1000);
  expect(gate.waitsForCost(0)).toBe(false);
});

test('a step needs room in the limits of both its key and its mailbox, and holds neither while it waits', () => {
  const { clock, gate, reserve, used } = gateWith('100 cost/1s per key', '150 cost');
  for (const slot of [0, 10, 20]) gate.start(0, slot);
  expect([reserve(0, 'a', 100), reserve(0, 'b', 50), reserve(10, 'a', 50)]).toEqual([true, false, true]);
  expect([reserve(20, 'a', 1), used()]).toEqual([false, 100]);
  gate.ended(10);
  clock.advance(0);
  expect([gate.waitsForCost(0), gate.waitsForCost(20)]).toEqual([true, false]);
});

test("a waiting parent leaves its key's slot to its child, and gets it back before a new task", () => {
  const { clock, gate } = gateWith('1 per key');
  const admit = (slot: number) => gate.keys.admit(slot, 0, { throttle: () => () => {} });
  gate.start(0, 0);
  gate.releaseSlot(0);
  expect(admit(1)).toBe('admitted');
  gate.start(0, 1);
  expect([gate.acquireSlot(0), admit(10), gate.allowsStart(0, 1)]).toEqual([false, 'admitted', true]);
  gate.ended(1);
  expect(admit(2)).toBe('parked');
  clock.advance(0);
  expect([admit(2), gate.acquireSlot(0)]).toEqual(['parked', true]);
});
