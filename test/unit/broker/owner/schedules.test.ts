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

describe('a task that repeats', () => {
  test('makes a task at each time, unless the one before has not ended', () => {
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

  test('lets others have their turn if it is due together with very many', () => {
    town.publish(...Array.from({ length: 95 }, (_, index) => ({ ...DAILY, id: `daily-${index}` })));
    const made = jest.spyOn(town.owners[town.tasks[0]!.shard]!.journal, 'touch');
    town.clock.run(() => made.mock.calls.length > 0);
    const atOnce = made.mock.calls.length;
    town.clock.advance(HOUR);
    expect(ids()).toHaveLength(2 * 95);
    expect(atOnce).toBeLessThan(made.mock.calls.length / 5);
  });

  test('goes on after one was given up', () => {
    town.publish(DAILY);
    town.clock.advance(HOUR);
    town.kill(FIRST!);
    town.clock.advance(24 * HOUR);
    expect(ids()).toEqual(['daily', FIRST, SECOND]);
  });

  test('is late, but once, if no broker was there at its times', () => {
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

  test('is there once, however often it is published, also in different traces', () => {
    town.publish(DAILY);
    town.clock.advance(HOUR);
    town.publish(
      { ...DAILY, headers: { traceparent: 'one' } },
      { ...DAILY, headers: { traceparent: 'two' } },
    );
    // Otherwise it would have begun anew, and have forgotten what still runs.
    town.clock.advance(24 * HOUR);
    expect(ids()).toEqual(['daily', FIRST]);
  });

  test('changes when it is published with other times or another payload, also before a restart', () => {
    town.publish(DAILY);
    town.publish({ ...DAILY, repeat: { cron: '0 3 * * *', timeZone: 'UTC' } });
    expect(ids()).toEqual(['daily']);
    town.start(town.tasks[0]!.shard);
    town.clock.advance(HOUR);
    expect(ids()).toEqual(['daily']);
    town.clock.advance(HOUR);
    expect(ids()).toEqual(['daily', 'daily@2001-09-09T03:00:00Z']);
  });

  test('does not run at its former time after it has changed, wherever it lies now', () => {
    town.publish(
      DAILY,
      ...Array.from({ length: 8 }, (_, index) => ({ to: 'planner', id: `other-${index}` })),
    );
    town.publish({ ...DAILY, repeat: { cron: '0 3 * * *', timeZone: 'UTC' } });
    town.clock.advance(2 * HOUR);
    expect(ids().filter((id) => id.startsWith('daily'))).toEqual(['daily', 'daily@2001-09-09T03:00:00Z']);
  });

  test('can begin again after it was cancelled, and what is being done is not undone', () => {
    town.publish(DAILY);
    town.clock.advance(HOUR);
    expect(town.cancel('planner', 'daily')).toBe(CancelOutcome.CANCELLED);
    expect(ids()).toEqual([FIRST]);
    town.publish(DAILY);
    expect(ids()).toEqual(['daily', FIRST]);
  });

  test('is one of at most a hundred in a batch: to find out when each is due takes time', () => {
    town.publish(...Array.from({ length: 101 }, (_, index) => ({ ...DAILY, id: `daily-${index}` })));
    expect(town.tasks).toHaveLength(100);
  });

  test('moves to where its mailbox lives, and can be cancelled there', () => {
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

  test('makes one task at a time also if its mailbox is split', () => {
    town.place([{ pool: 'other', taskTypes: 'ocr', spread: 3 }], true);
    const schedules = Array.from({ length: 9 }, (_, index) => `daily-${index}`);
    town.publish(...schedules.map((id) => ({ ...DAILY, id, to: 'type:ocr' })));
    town.clock.advance(72 * HOUR);
    const runs = schedules.map((id) => `${id}@2001-09-09T02:00:00Z`);
    expect(ids()).toEqual([...schedules, ...runs].sort());
    expect(new Set(town.tasks.map(({ mailbox }) => mailbox)).size).toBe(3);
    for (const run of runs) expect(town.cancel('type:ocr', run)).toBe(CancelOutcome.CANCELLED);
  });

  test('harms nobody if its time zone is known to the broker that took it, and not to this one', () => {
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

  test('keeps its times when the clock is set', () => {
    town.publish(DAILY);
    town.clock.advance(HOUR);
    town.complete(FIRST!);
    // The same time comes again, but it was done.
    town.clock.set(-HOUR);
    town.clock.advance(2 * HOUR);
    expect(ids()).toEqual(['daily']);
    // It was a mistake of ten years, and did not last.
    town.clock.set(87_600 * HOUR);
    town.clock.advance(HOUR);
    const [, wrong] = ids();
    town.complete(wrong!);
    town.clock.set(-87_600 * HOUR);
    town.clock.advance(48 * HOUR);
    const [, right] = ids();
    expect(right).toMatch(/^daily@2001-/);
    town.complete(right!);
    // Nor does it matter if there was no time before this one.
    town.clock.set(-town.clock.now());
    town.clock.advance(48 * HOUR);
    expect(ids()[0]).toBe('daily');
  });
});
