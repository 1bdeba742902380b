import { beforeEach, describe, expect, jest, test } from '@jest/globals';
import { fieldsOf } from '../../../../../src/broker/owner/base/task-fields.ts';
import { countMailboxes } from '../../../../../src/broker/queries/overview/mailbox-counter.ts';
import { CronSchedule } from '../../../../../src/core/cron.ts';
import { Throttles } from '../../../../../src/core/throttles.ts';
import { CancelOutcome } from '../../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { BusyPolicy } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { runOf } from '../../../../../src/wire/native/tasks/schedule.ts';
import { taskBytes, taskRecord } from '../../../../support/tasks.ts';
import { EAGER, MaintenanceFixture } from '../../../../support/fixtures/maintenance-fixture.ts';
import { PoolsFixture } from '../../../../support/fixtures/pools-fixture.ts';

const HOUR = 3_600_000;
/** Virtual time begins at 01:46:40. */
const DAILY = { to: 'planner', id: 'daily', repeat: { cron: '0 2 * * *', timeZone: 'UTC' } };
const [FIRST, SECOND, THIRD] = [9, 10, 11].map(
  (day) => `daily@2001-09-${day < 10 ? '0' : ''}${day}T02:00:00Z`,
);

let pools: PoolsFixture;
const ids = (): string[] => pools.tasks.map(({ id }) => id).sort();

beforeEach(() => {
  pools = new PoolsFixture();
});

describe('a run on request', () => {
  const ownerAndSlot = () => {
    const owner = pools.owners[pools.tasks[0]!.shard]!;
    const slot = [...owner.state.tasks.slots()].find((one) => fieldsOf(owner.state, one).id === 'daily')!;
    return { owner, slot };
  };
  const skipping = (): number => {
    const { owner, slot } = ownerAndSlot();
    return Number(owner.tasks.schedules.skippedSince(slot) > 0);
  };

  function runNow(): string {
    const { owner, slot } = ownerAndSlot();
    const id = owner.tasks.schedules.runNow(slot, pools.clock.now());
    pools.clock.advance(20);
    return id;
  }

  beforeEach(() => pools.publish(DAILY));

  test('leaves the next occurrence, and never reuses its id', () => {
    pools.complete(runNow());
    expect(runNow).toThrow('it has already run in this second');
    pools.clock.advance(HOUR);
    expect(ids()).toEqual(['daily', FIRST]);
  });

  test('makes the schedule skip until it ends, which a new owner knows too', () => {
    const id = runNow();
    expect(skipping()).toBe(0);
    pools.clock.advance(HOUR);
    expect(ids()).toEqual(['daily', id]);
    expect(skipping()).toBe(1);
    pools.start(pools.tasks[0]!.shard);
    expect(skipping()).toBe(1);
    pools.complete(id);
    expect(skipping()).toBe(0);
    pools.clock.advance(24 * HOUR);
    expect(ids()).toEqual(['daily', SECOND]);
  });
});

describe('the overview', () => {
  async function skipping(): Promise<number> {
    const { owners, clock } = pools;
    const ticks = { now: () => clock.now(), soon: (run: () => void) => void setImmediate(run) };
    const broker = { owners, shardMap: { neverHadRules: true }, throttles: () => Throttles.none };
    const counts = await countMailboxes(broker, ticks);
    return counts.get('')!.attention.skipping.tasks;
  }

  test('evaluates no cron expression, except once for a new owner', async () => {
    pools.publish(DAILY);
    pools.clock.advance(25 * HOUR);
    const next = jest.spyOn(CronSchedule.prototype, 'next');
    try {
      expect([await skipping(), await skipping(), next.mock.calls.length]).toEqual([1, 1, 0]);
      pools.start(pools.tasks[0]!.shard);
      expect([await skipping(), await skipping(), next.mock.calls.length]).toEqual([1, 1, 1]);
    } finally {
      next.mockRestore();
    }
  });

  test('counts a schedule that skips for a busy key until the key is free, also at a new owner', async () => {
    pools.publish({ to: 'planner', id: 'holder', serialKey: 'k' });
    pools.publish({ ...DAILY, serialKey: 'k', ifBusy: BusyPolicy.REJECT });
    expect(await skipping()).toBe(0);
    pools.clock.advance(HOUR);
    expect(await skipping()).toBe(1);
    pools.start(pools.tasks[0]!.shard);
    expect(await skipping()).toBe(1);
    pools.complete('holder');
    expect(await skipping()).toBe(0);
  });
});

describe('replayed runs', () => {
  const slots = () =>
    pools.owners.flatMap((owner) => [...owner.state.tasks.slots()].map((slot) => ({ owner, slot })));
  const deliverable = (): string[] =>
    slots()
      .filter(({ owner: { queues }, slot }) => queues.ready.has(slot) && !queues.ready.isBlocked(slot))
      .map(({ owner, slot }) => fieldsOf(owner.state, slot).id);
  const restart = (): void => pools.start(pools.tasks[0]!.shard);

  /** Records that a worker had the task, and has released it. */
  function release(id: string): void {
    const { owner, slot } = slots().find(({ owner, slot }) => fieldsOf(owner.state, slot).id === id)!;
    const { order, tag } = owner.state.tasks;
    owner.queues.ready.remove(slot);
    owner.log.logWriter.record.release(order[slot]!, tag[slot]!, slot, 1, 0, false, 0);
    owner.log.logWriter.touch();
    pools.clock.advance(5);
  }

  function replay(): void {
    for (const { owner, slot } of slots()) owner.tasks.repairs.redrive(slot, pools.clock.now());
    pools.clock.advance(5);
  }

  beforeEach(() => {
    pools.publish(DAILY);
    pools.clock.advance(HOUR);
    for (const id of [FIRST!, SECOND!]) {
      release(id);
      pools.deadLetter(id);
      pools.clock.advance(24 * HOUR);
    }
  });

  test.each([
    ['at once', () => {}],
    ['after a restart', restart],
    ['after their schedule was cancelled', () => pools.cancel('planner', 'daily')],
    [
      'after a migration',
      () => (pools.applyRules([{ agents: 'planner', pool: 'other' }], true), pools.settle()),
    ],
  ])('are delivered one at a time, before a run that has not started: %s', (_, disturb) => {
    replay();
    disturb();
    for (const id of [FIRST!, SECOND!, THIRD!]) {
      expect(deliverable()).toEqual([id]);
      pools.complete(id);
    }
  });

  test('wait for a later run that has started, also after a restart', () => {
    release(THIRD!);
    replay();
    expect(deliverable()).toEqual([THIRD]);
    restart();
    expect(deliverable()).toEqual([THIRD]);
  });

  test('delay no published task whose id looks like that of a run', () => {
    replay();
    const published = ['daily@2000-01-01T00:00:00Z', 'daily@2000-01-02T00:00:00Z'];
    pools.publish(...published.map((id) => ({ to: 'planner', id, payload: Buffer.from(id) })));
    expect(deliverable()).toEqual([FIRST, ...published]);
  });
});

describe('a changed schedule', () => {
  const HOURLY = { ...DAILY, serialKey: 'acme', repeat: { cron: '30 * * * *', timeZone: 'UTC' } };
  const owner = () => pools.owners[pools.tasks[0]!.shard]!;
  const slotOf = (id: string): number =>
    [...owner().state.tasks.slots()].find((slot) => fieldsOf(owner().state, slot).id === id)!;
  const unfinished = () => owner().tasks.schedules.unfinishedRun(slotOf('daily'));
  const restart = (): void => pools.start(owner().shard);
  const migrate = (): void => {
    pools.applyRules([{ agents: 'planner', pool: 'other' }], true);
    pools.settle();
  };

  describe.each([
    ['its first serial key', {}],
    ['another serial key', { serialKey: 'former' }],
  ])('with %s', (_, key) => {
    test.each([
      ['at once', () => {}],
      ['after a restart', restart],
      ['after a migration', migrate],
      ['after it was cancelled', () => (pools.cancel('planner', 'daily'), pools.publish(HOURLY))],
    ])('skips occurrences until its earlier run ends: %s', (_, disturb) => {
      pools.publish({ ...DAILY, ...key });
      pools.clock.advance(HOUR);
      pools.publish(HOURLY);
      disturb();
      pools.clock.advance(2 * HOUR);
      expect(ids()).toEqual(['daily', FIRST]);
      expect(unfinished()).toBe(FIRST);
      pools.complete(FIRST!);
      pools.clock.advance(HOUR);
      expect(ids()).toEqual(['daily', 'daily@2001-09-09T05:30:00Z']);
    });
  });

  test.each([
    ['the same owner', () => {}],
    ['a new owner', restart],
  ])('knows a run that is still in the outbox, under %s', (_, disturb) => {
    pools.publish(DAILY);
    jest.spyOn(pools.ingress, 'forward').mockImplementation(() => {});
    pools.clock.advance(HOUR);
    pools.publish(HOURLY);
    disturb();
    expect([ids(), unfinished()]).toEqual([['daily'], FIRST]);
  });

  test('knows a run that is not in the log yet', () => {
    pools.publish(DAILY);
    using _slow = jest.spyOn(owner().log.logWriter, 'touch').mockImplementation(() => {});
    pools.clock.advance(HOUR);
    pools.publish(HOURLY);
    expect([ids(), unfinished()]).toEqual([['daily'], FIRST]);
  });

  test('knows its run after a compaction has removed the former schedule', () => {
    const shard = new MaintenanceFixture(EAGER);
    shard.publish(DAILY);
    const { last } = shard.log.extent(0);
    const bytes = taskRecord(shard.clock.now(), runOf(taskBytes(DAILY), FIRST!));
    shard.log.append(0, { subject: 'tasks', bytes, id: '' }, () => {});
    shard.clock.advance(100);
    shard.publish(HOURLY);
    shard.maintain(10);
    expect(shard.log.extent(0).first).toBeGreaterThan(last);
    shard.restart();
    shard.clock.advance(2 * HOUR);
    expect(shard.owner.tasks.schedules.unfinishedRun(shard.tasks.get('daily')!)).toBe(FIRST);
    expect(shard.forwarding).toEqual([]);
  });

  test('waits for a replayed run only if their serial keys differ', () => {
    pools.publish(DAILY);
    pools.clock.advance(HOUR);
    pools.deadLetter(FIRST!);
    pools.publish({ ...DAILY, repeat: HOURLY.repeat });
    owner().tasks.repairs.redrive(slotOf(FIRST!), pools.clock.now());
    pools.clock.advance(5);
    expect(unfinished()).toBeUndefined();
    pools.publish(HOURLY);
    expect(unfinished()).toBe(FIRST);
  });
});

describe('schedules', () => {
  test('a schedule creates a run at each occurrence, unless the previous run is live', () => {
    pools.publish(DAILY);
    pools.clock.advance(0.2 * HOUR);
    expect(ids()).toEqual(['daily']);
    pools.clock.advance(HOUR);
    expect(ids()).toEqual(['daily', FIRST]);
    pools.clock.advance(24 * HOUR);
    expect(ids()).toEqual(['daily', FIRST]);
    pools.complete(FIRST!);
    expect(ids()).toEqual(['daily']);
    pools.clock.advance(24 * HOUR);
    expect(ids()).toEqual(['daily', THIRD]);
  });

  test('the owner yields to the event loop when many schedules are due at once', () => {
    pools.publish(...Array.from({ length: 95 }, (_, index) => ({ ...DAILY, id: `daily-${index}` })));
    const made = jest.spyOn(pools.owners[pools.tasks[0]!.shard]!.log.logWriter, 'touch');
    pools.clock.run(() => made.mock.calls.length > 0);
    const atOnce = made.mock.calls.length;
    pools.clock.advance(HOUR);
    expect(ids()).toHaveLength(2 * 95);
    expect(atOnce).toBeLessThan(made.mock.calls.length / 5);
  });

  test('a schedule continues after a run was dead-lettered', () => {
    pools.publish(DAILY);
    pools.clock.advance(HOUR);
    pools.deadLetter(FIRST!);
    pools.clock.advance(24 * HOUR);
    expect(ids()).toEqual(['daily', FIRST, SECOND]);
  });

  test('a schedule creates one late run for the occurrences that had no owner', () => {
    pools.publish(DAILY);
    const { shard } = pools.tasks[0]!;
    pools.owners[shard]!.stop();
    pools.clock.advance(50 * HOUR);
    pools.start(shard);
    expect(ids()).toEqual(['daily', THIRD]);
    pools.complete(THIRD!);
    pools.start(shard);
    pools.clock.advance(HOUR);
    expect(ids()).toEqual(['daily']);
  });

  test('republishing a schedule changes nothing, even with another trace context', () => {
    pools.publish(DAILY);
    pools.clock.advance(HOUR);
    pools.publish(
      { ...DAILY, headers: { traceparent: 'one' } },
      { ...DAILY, headers: { traceparent: 'two' } },
    );
    pools.clock.advance(24 * HOUR);
    expect(ids()).toEqual(['daily', FIRST]);
  });

  test('a schedule that is republished with other times is replaced, also across a restart', () => {
    pools.publish(DAILY);
    pools.publish({ ...DAILY, repeat: { cron: '0 3 * * *', timeZone: 'UTC' } });
    expect(ids()).toEqual(['daily']);
    pools.start(pools.tasks[0]!.shard);
    pools.clock.advance(HOUR);
    expect(ids()).toEqual(['daily']);
    pools.clock.advance(HOUR);
    expect(ids()).toEqual(['daily', 'daily@2001-09-09T03:00:00Z']);
  });

  test('a replaced schedule does not run at its former time, even from another slot', () => {
    pools.publish(
      DAILY,
      ...Array.from({ length: 8 }, (_, index) => ({ to: 'planner', id: `other-${index}` })),
    );
    pools.publish({ ...DAILY, repeat: { cron: '0 3 * * *', timeZone: 'UTC' } });
    pools.clock.advance(2 * HOUR);
    expect(ids().filter((id) => id.startsWith('daily'))).toEqual(['daily', 'daily@2001-09-09T03:00:00Z']);
  });

  test('cancelling a schedule keeps its live run, and the schedule can be published again', () => {
    pools.publish(DAILY);
    pools.clock.advance(HOUR);
    expect(pools.cancel('planner', 'daily')).toBe(CancelOutcome.CANCELLED);
    expect(ids()).toEqual([FIRST]);
    pools.publish(DAILY);
    expect(ids()).toEqual(['daily', FIRST]);
  });

  test('a batch may have at most a hundred schedules', () => {
    pools.publish(...Array.from({ length: 101 }, (_, index) => ({ ...DAILY, id: `daily-${index}` })));
    expect(pools.tasks).toHaveLength(100);
  });

  test('a schedule migrates with its mailbox, and can be cancelled there', () => {
    const daily = { ...DAILY, to: 'type:ocr' };
    pools.publish(daily);
    pools.applyRules([{ pool: 'other', taskTypes: 'ocr', spread: 3 }], true);
    pools.settle();
    expect(pools.tasks[0]!.mailbox).toMatch(/^type:ocr~/);
    pools.publish(daily);
    pools.clock.advance(HOUR);
    expect(ids()).toEqual(['daily', FIRST]);
    expect(pools.cancel('type:ocr', 'daily')).toBe(CancelOutcome.CANCELLED);
    expect(ids()).toEqual([FIRST]);
  });

  test('a run that is due during a migration does not overtake an earlier task with its serial key', () => {
    const keyed = { to: 'type:ocr', serialKey: 'ann' };
    pools.publish({ ...DAILY, ...keyed });
    pools.clock.advance(HOUR - (pools.clock.now() % HOUR) - 50);
    const { migrator } = pools.owners[pools.tasks[0]!.shard]!.tasks;
    {
      using _slow = jest.spyOn(migrator, 'scanAll').mockImplementation(() => {});
      pools.applyRules([{ pool: 'other', taskTypes: 'ocr', spread: 3 }], true);
      pools.publish({ ...keyed, id: 'earlier' });
      pools.clock.advance(100);
    }
    migrator.scanAll();
    pools.clock.advance(HOUR);
    const { state, queues } = pools.owners[pools.tasks[0]!.shard]!;
    expect(ids()).toEqual(['daily', FIRST, 'earlier']);
    expect([...queues.serialKeys.holders()].map((slot) => fieldsOf(state, slot).id)).toEqual(['earlier']);
  });

  test('a schedule on a partitioned capability has one live run at a time', () => {
    pools.applyRules([{ pool: 'other', taskTypes: 'ocr', spread: 3 }], true);
    const schedules = Array.from({ length: 9 }, (_, index) => `daily-${index}`);
    pools.publish(...schedules.map((id) => ({ ...DAILY, id, to: 'type:ocr' })));
    pools.clock.advance(72 * HOUR);
    const runs = schedules.map((id) => `${id}@2001-09-09T02:00:00Z`);
    expect(ids()).toEqual([...schedules, ...runs].sort());
    expect(new Set(pools.tasks.map(({ mailbox }) => mailbox)).size).toBe(3);
    for (const run of runs) expect(pools.cancel('type:ocr', run)).toBe(CancelOutcome.CANCELLED);
  });

  test('a schedule with a time zone that the owner does not know is harmless, and can be replaced', () => {
    const task = taskBytes({ ...DAILY, repeat: { cron: '0 2 * * *', timeZone: 'Europe/Entenhausen' } });
    const bytes = taskRecord(pools.clock.now(), task);
    const shard = pools.gatewayMap.shardOf('planner');
    pools.log.append(shard, { subject: 'tasks', bytes, id: '' }, () => {});
    pools.clock.advance(24 * HOUR);
    expect(ids()).toEqual(['daily']);
    pools.publish(DAILY);
    pools.clock.advance(HOUR);
    expect(ids()).toEqual(['daily', SECOND]);
  });

  test('a schedule keeps its times when the clock is set', () => {
    pools.publish(DAILY);
    pools.clock.advance(HOUR);
    pools.complete(FIRST!);
    // The same occurrence comes again, but has already run.
    pools.clock.set(-HOUR);
    pools.clock.advance(2 * HOUR);
    expect(ids()).toEqual(['daily']);
    // The clock is ten years ahead for a while.
    pools.clock.set(87_600 * HOUR);
    pools.clock.advance(HOUR);
    const [, wrong] = ids();
    pools.complete(wrong!);
    pools.clock.set(-87_600 * HOUR);
    pools.clock.advance(48 * HOUR);
    const [, right] = ids();
    expect(right).toMatch(/^daily@2001-/);
    pools.complete(right!);
    // The clock is set to before the first possible occurrence.
    pools.clock.set(-pools.clock.now());
    pools.clock.advance(48 * HOUR);
    expect(ids()[0]).toBe('daily');
  });
});

test('a stored schedule with an abbreviated time zone keeps its times', () => {
  const task = taskBytes({ ...DAILY, repeat: { cron: '0 9 * * *', timeZone: 'BST' } });
  const bytes = taskRecord(pools.clock.now(), task);
  pools.log.append(pools.gatewayMap.shardOf('planner'), { subject: 'tasks', bytes, id: '' }, () => {});
  pools.clock.advance(HOUR);
  pools.complete('daily@2001-09-08T03:00:00Z');
  pools.clock.advance(HOUR);
  expect(ids()).toEqual(['daily', 'daily@2001-09-09T03:00:00Z']);
});
