import { expect, test } from '@jest/globals';
import { Gate } from '../../../src/broker/owner/queues/gate.ts';
import type { LimitLoad, PartitionLoad } from '../../../src/core/demand.ts';
import { demandOf } from '../../../src/core/demand.ts';
import { VirtualClock } from '../../support/clock.ts';
import fc from '../../support/fast-check.ts';

const own = (max: number, used: number, perTask = 1): LimitLoad => ({
  shared: '',
  max,
  perMs: 0,
  used,
  perTask,
});
const shared = (max: number, used: number, perTask = 1): LimitLoad => ({
  ...own(max, used, perTask),
  shared: 'gpu',
});
const usedUp = (perMs: number): LimitLoad => ({ ...own(5, 5), perMs });

function load(running: number, ready: number, ...limits: LimitLoad[]): PartitionLoad {
  return { isPaused: false, running, ready, limits };
}

test.each<[string, number, PartitionLoad[]]>([
  ['an unused mailbox', 0, []],
  ['running and ready tasks', 7, [load(2, 5)]],
  ['a paused mailbox with running tasks', 0, [{ ...load(2, 5), isPaused: true }]],
  ['a backlog under two limits', 3, [load(1, 50, own(10, 1), own(60, 58))]],
  ['running tasks above a lowered limit', 5, [load(5, 50, own(2, 5))]],
  ['a backlog under a limit of 0', 0, [load(0, 50, own(0, 0))]],
  ['a backlog that waits for the next minute', 1, [load(0, 50, usedUp(60_000))]],
  ['a backlog that waits for the next hour', 0, [load(0, 50, usedUp(1000), usedUp(3_600_000))]],
  ['running tasks that have used up a rate limit', 2, [load(2, 50, usedUp(1000))]],
  ['an empty mailbox that has used up a rate limit', 0, [load(0, 0, usedUp(1000))]],
  ['tasks that cost more than their limit', 1, [load(0, 50, own(100, 0, 101))]],
  ['tasks without an estimate under a cost limit', 50, [load(0, 50, own(100, 99, 0))]],
  ['partitions with a limit each', 5, [load(0, 50, own(4, 0)), load(0, 1, own(4, 0))]],
  ['partitions with a shared limit', 4, [load(1, 50, shared(4, 1)), load(2, 50, shared(4, 2))]],
  ['a shared limit that two throttles name', 4, [load(2, 50, shared(4, 2), shared(4, 2))]],
  ['a shared limit without ready tasks', 1, [load(1, 0, shared(4, 1))]],
  [
    'a shared cost limit with an empty partition',
    3,
    [load(1, 0, shared(100, 30, 0)), load(0, 50, shared(100, 0, 30))],
  ],
])('the demand of %s is %i', (_, demand, partitions) => {
  expect(demandOf(partitions)).toBe(demand);
});

test('the demand is the number of tasks that run after a gate has started all that it allows', () => {
  const limit = fc.record(
    {
      max: fc.integer({ min: 1, max: 30 }),
      perMs: fc.constantFrom(0, 1000),
      countsCost: fc.constant(true as const),
    },
    { requiredKeys: ['max', 'perMs'] },
  );
  const costs = fc.array(fc.nat(12), { maxLength: 4 });
  fc.assert(
    fc.property(
      fc.array(limit, { maxLength: 3 }),
      costs,
      fc.nat(40),
      fc.nat(20),
      (limits, started, cost, ready) => {
        const gate = new Gate({ clock: new VirtualClock(), poll() {}, report() {} });
        gate.configure({ paused: false, limits });
        started.forEach((one, slot) => gate.start(one, slot));
        const usage = limits.map((one) => own(one.max, gate.usageOf(one), one.countsCost ? cost : 1));
        let running = started.length;
        for (let left = ready; left > 0 && gate.allowsStart(cost, left); left--) gate.start(cost, running++);
        expect(demandOf([load(started.length, ready, ...usage)])).toBe(running);
      },
    ),
    { numRuns: 1000 },
  );
});
