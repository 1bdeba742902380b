import { beforeEach, describe, expect, jest, test } from '@jest/globals';
import { CancelOutcome } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { taskBytes, taskRecord } from '../../../support/tasks.ts';
import { Town } from '../../../support/town.ts';

const HOUR = 3_600_000;
/** Virtual time begins at 01:46:40. */
const DAILY = { to: 'planner', id: 'daily', repeat: { cron: '0 2 * * *', timeZone: 'UTC' } };
const [FIRST, SECOND, THIRD] = [9, 10, 11].map(
  (day) => `daily@2001-09-${day < 10 ? '0' : ''}${day}T02:00:00Z`,
);

let town: Town;
const ids = (): string[] => town.tasks.map(({ id }) => id).sort();

beforeEach(() => {
  town = new Town();
});

describe('schedules', () => {
  test('a schedule creates a run at each occurrence, unless the previous run is live', () => {
    town.publish(DAILY);
    town.clock.advance(0.2 * HOUR);
    expect(ids()).toEqual(['daily']);
    town.clock.advance(HOUR);
    expect(ids()).toEqual(['daily', FIRST]);
    town.clock.advance(24 * HOUR);
    expect(ids()).toEqual(['daily', FIRST]);
    town.complete(FIRST!);
    expect(ids()).toEqual(['daily']);
    town.clock.advance(24 * HOUR);
    expect(ids()).toEqual(['daily', THIRD]);
  });

  test('the owner yields to the event loop when many schedules are due at once', () => {
    town.publish(...Array.from({ length: 95 }, (_, index) => ({ ...DAILY, id: `daily-${index}` })));
    const made = jest.spyOn(town.owners[town.tasks[0]!.shard]!.journal, 'touch');
    town.clock.run(() => made.mock.calls.length > 0);
    const atOnce = made.mock.calls.length;
    town.clock.advance(HOUR);
    expect(ids()).toHaveLength(2 * 95);
    expect(atOnce).toBeLessThan(made.mock.calls.length / 5);
  });

  test('a schedule continues after a run was dead-lettered', () => {
    town.publish(DAILY);
    town.clock.advance(HOUR);
    town.kill(FIRST!);
    town.clock.advance(24 * HOUR);
    expect(ids()).toEqual(['daily', FIRST, SECOND]);
  });

  test('a schedule creates one late run for the occurrences that had no owner', () => {
    town.publish(DAILY);
    const { shard } = town.tasks[0]!;
    town.owners[shard]!.stop();
    town.clock.advance(50 * HOUR);
    town.start(shard);
    expect(ids()).toEqual(['daily', THIRD]);
    town.complete(THIRD!);
    town.start(shard);
    town.clock.advance(HOUR);
    expect(ids()).toEqual(['daily']);
  });

  test('republishing a schedule changes nothing, even with another trace context', () => {
    town.publish(DAILY);
    town.clock.advance(HOUR);
    town.publish(
      { ...DAILY, headers: { traceparent: 'one' } },
      { ...DAILY, headers: { traceparent: 'two' } },
    );
    // A replaced schedule would have forgotten its live run.
    town.clock.advance(24 * HOUR);
    expect(ids()).toEqual(['daily', FIRST]);
  });

  test('a schedule that is republished with other times is replaced, also across a restart', () => {
    town.publish(DAILY);
    town.publish({ ...DAILY, repeat: { cron: '0 3 * * *', timeZone: 'UTC' } });
    expect(ids()).toEqual(['daily']);
    town.start(town.tasks[0]!.shard);
    town.clock.advance(HOUR);
    expect(ids()).toEqual(['daily']);
    town.clock.advance(HOUR);
    expect(ids()).toEqual(['daily', 'daily@2001-09-09T03:00:00Z']);
  });

  test('a replaced schedule does not run at its former time, even from another slot', () => {
    town.publish(
      DAILY,
      ...Array.from({ length: 8 }, (_, index) => ({ to: 'planner', id: `other-${index}` })),
    );
    town.publish({ ...DAILY, repeat: { cron: '0 3 * * *', timeZone: 'UTC' } });
    town.clock.advance(2 * HOUR);
    expect(ids().filter((id) => id.startsWith('daily'))).toEqual(['daily', 'daily@2001-09-09T03:00:00Z']);
  });

  test('cancelling a schedule keeps its live run, and the schedule can be published again', () => {
    town.publish(DAILY);
    town.clock.advance(HOUR);
    expect(town.cancel('planner', 'daily')).toBe(CancelOutcome.CANCELLED);
    expect(ids()).toEqual([FIRST]);
    town.publish(DAILY);
    expect(ids()).toEqual(['daily', FIRST]);
  });

  test('a batch may have at most a hundred schedules', () => {
    town.publish(...Array.from({ length: 101 }, (_, index) => ({ ...DAILY, id: `daily-${index}` })));
    expect(town.tasks).toHaveLength(100);
  });

  test('a schedule migrates with its mailbox, and can be cancelled there', () => {
    const daily = { ...DAILY, to: 'type:ocr' };
    town.publish(daily);
    town.place([{ pool: 'other', taskTypes: 'ocr', spread: 3 }], true);
    town.settle();
    expect(town.tasks[0]!.mailbox).toMatch(/^type:ocr~/);
    town.publish(daily);
    town.clock.advance(HOUR);
    expect(ids()).toEqual(['daily', FIRST]);
    expect(town.cancel('type:ocr', 'daily')).toBe(CancelOutcome.CANCELLED);
    expect(ids()).toEqual([FIRST]);
  });

  test('a schedule on a partitioned capability has one live run at a time', () => {
    town.place([{ pool: 'other', taskTypes: 'ocr', spread: 3 }], true);
    const schedules = Array.from({ length: 9 }, (_, index) => `daily-${index}`);
    town.publish(...schedules.map((id) => ({ ...DAILY, id, to: 'type:ocr' })));
    town.clock.advance(72 * HOUR);
    const runs = schedules.map((id) => `${id}@2001-09-09T02:00:00Z`);
    expect(ids()).toEqual([...schedules, ...runs].sort());
    expect(new Set(town.tasks.map(({ mailbox }) => mailbox)).size).toBe(3);
    for (const run of runs) expect(town.cancel('type:ocr', run)).toBe(CancelOutcome.CANCELLED);
  });

  test('a schedule with a time zone that the owner does not know is harmless, and can be replaced', () => {
    const task = taskBytes({ ...DAILY, repeat: { cron: '0 2 * * *', timeZone: 'Europe/Entenhausen' } });
    const bytes = taskRecord(town.clock.now(), task);
    const shard = town.edge.shardOf('planner');
    town.log.append(shard, { subject: 'tasks', bytes, id: '' }, () => {});
    town.clock.advance(24 * HOUR);
    expect(ids()).toEqual(['daily']);
    town.publish(DAILY);
    town.clock.advance(HOUR);
    expect(ids()).toEqual(['daily', SECOND]);
  });

  test('a schedule keeps its times when the clock is set', () => {
    town.publish(DAILY);
    town.clock.advance(HOUR);
    town.complete(FIRST!);
    // The same occurrence comes again, but has already run.
    town.clock.set(-HOUR);
    town.clock.advance(2 * HOUR);
    expect(ids()).toEqual(['daily']);
    // The clock is ten years ahead for a while.
    town.clock.set(87_600 * HOUR);
    town.clock.advance(HOUR);
    const [, wrong] = ids();
    town.complete(wrong!);
    town.clock.set(-87_600 * HOUR);
    town.clock.advance(48 * HOUR);
    const [, right] = ids();
    expect(right).toMatch(/^daily@2001-/);
    town.complete(right!);
    // The clock is set to before the first possible occurrence.
    town.clock.set(-town.clock.now());
    town.clock.advance(48 * HOUR);
    expect(ids()[0]).toBe('daily');
  });
});
