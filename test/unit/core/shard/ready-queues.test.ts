// For inner loops, where expect() would take most of the time.
import { equal } from 'node:assert/strict';
import { describe, expect, test } from '@jest/globals';
import { isDue, isOverdue } from '../../../../src/core/shard/ready-queues.ts';
import { Outcome } from '../../../../src/core/shard/state.ts';
import { Flag, NONE } from '../../../../src/core/shard/task-table.ts';
import fc from '../../../support/fast-check.ts';
import { KeyedQueues } from '../../../support/fixtures/keyed-queues.ts';

/** Sorts slots into delivery order. */
function order(waiting: readonly number[], { state: { tasks } }: KeyedQueues): number[] {
  return waiting.toSorted(
    (a, b) => tasks.priority[b]! - tasks.priority[a]! || tasks.order[a]! - tasks.order[b]!,
  );
}

describe('ReadyQueues', () => {
  test('tasks are ordered by priority, then by acceptance', () => {
    const shard = new KeyedQueues();
    const [low, usual, urgent, other] = [0, 1, 4, 1].map((priority) => shard.arrive({ priority }));
    expect(shard.takeAll()).toEqual([urgent, usual, other, low]);
  });

  test('a requeued task precedes those that were accepted after it', () => {
    const shard = new KeyedQueues();
    const [first, second, third] = [shard.arrive(), shard.arrive(), shard.arrive()];
    expect([shard.take(), shard.take()]).toEqual([first, second]);
    shard.ready.add(second);
    shard.ready.add(first);
    expect(shard.takeAll()).toEqual([first, second, third]);
  });

  test('each mailbox has its own queue', () => {
    const shard = new KeyedQueues();
    const mine = shard.arrive({ mailbox: 'planner' });
    const others = shard.arrive({ mailbox: 'coder', priority: 4 });
    expect(shard.takeAll('planner')).toEqual([mine]);
    expect(shard.takeAll('coder')).toEqual([others]);
    expect(shard.ready.peek(999)).toBe(NONE);
  });

  test('peeking does not remove a task, and removing it twice is harmless', () => {
    const shard = new KeyedQueues();
    const slot = shard.arrive();
    expect([shard.ready.peek(shard.mailbox()), shard.ready.peek(shard.mailbox())]).toEqual([slot, slot]);
    expect([shard.ready.has(slot), shard.ready.count(shard.mailbox())]).toEqual([true, 1]);
    shard.ready.remove(slot);
    shard.ready.remove(slot);
    expect([shard.ready.has(slot), shard.ready.count(shard.mailbox())]).toEqual([false, 0]);
  });

  test('parked tasks are skipped until their type is unparked or they are reconsidered', () => {
    const shard = new KeyedQueues();
    const { ready } = shard;
    const [song, picture, other, last] = ['sing', 'paint', 'sing', 'paint'].map((type) =>
      shard.arrive({ type }),
    );
    const mailbox = shard.mailbox();
    ready.park(song!);
    expect([other, picture].map((slot) => ready.isParked(slot!))).toEqual([true, false]);
    ready.park(other!);
    ready.setUnwanted(picture!);
    ready.unpark(mailbox, new Set(['paint', 'dance']));
    expect([ready.peek(mailbox), ready.count(mailbox)]).toEqual([last, 4]);
    ready.reconsider(mailbox);
    expect(ready.peek(mailbox)).toBe(picture);
    ready.unpark(mailbox, new Set(['sing']));
    expect(shard.takeAll()).toEqual([song, picture, other, last]);
  });

  test('a task is not parked behind a removed task or a task that follows it', () => {
    const shard = new KeyedQueues();
    const { ready } = shard;
    const [first, second] = [shard.arrive(), shard.arrive()];
    ready.park(first);
    ready.park(second);
    const urgent = shard.arrive({ priority: 4 });
    expect(ready.isParked(urgent)).toBe(false);
    expect(shard.takeAll()).toEqual([urgent]);
    ready.remove(first);
    expect(shard.takeAll()).toEqual([second]);
  });

  test('oldest returns the earliest acceptance time, wherever that task is queued', () => {
    const shard = new KeyedQueues();
    const arrive = (priority: number, at: number): number => {
      const slot = shard.arrive({ priority });
      shard.state.tasks.accepted[slot] = at;
      return slot;
    };
    const aside = arrive(2, 1);
    const returned = arrive(1, 2);
    const low = arrive(0, 3);
    arrive(1, 4);
    arrive(4, 5);
    shard.ready.setUnwanted(aside);
    shard.ready.remove(returned);
    shard.ready.add(returned);
    const oldest = (): number => shard.ready.oldest(shard.mailbox());
    for (const [slot, at] of [
      [aside, 1],
      [returned, 2],
      [low, 3],
    ] as const) {
      expect(oldest()).toBe(at);
      shard.ready.remove(slot);
    }
    expect(oldest()).toBe(4);
    shard.takeAll();
    expect(oldest()).toBe(Infinity);
  });

  test('parking and unparking does not change the order', () => {
    const operation = fc.tuple(fc.nat(4), fc.nat(1000), fc.nat(4), fc.constantFrom('a', 'b', 'c'));
    fc.assert(
      fc.property(fc.array(operation, { maxLength: 150 }), (operations) => {
        const plain = new KeyedQueues();
        const sorted = new KeyedQueues();
        const waiting = [plain.arrive()];
        sorted.arrive();
        for (const [what, pick, priority, type] of operations) {
          if (what === 0) {
            const slot = plain.arrive({ priority, type });
            equal(sorted.arrive({ priority, type }), slot);
            waiting.push(slot);
          } else if (waiting.length > 0 && what <= 2) {
            sorted.ready[what === 1 ? 'setUnwanted' : 'park'](waiting[pick % waiting.length]!);
          } else if (what === 3) sorted.ready.unpark(sorted.mailbox(), new Set([type]));
          else {
            sorted.unparkAll();
            const slot = plain.take();
            equal(sorted.take(), slot);
            if (slot !== NONE) waiting.splice(waiting.indexOf(slot), 1);
          }
          equal(sorted.ready.count(sorted.mailbox()), plain.ready.count(plain.mailbox()));
        }
        const mailbox = sorted.mailbox();
        for (let ahead = 0; sorted.ready.count(mailbox) > 0; ahead++) {
          for (const [index, slot] of order(waiting, sorted).entries())
            equal(sorted.ready.ahead(slot, 1000), index);
          sorted.unparkAll();
          const slot = plain.take();
          equal(sorted.take(), slot);
          waiting.splice(waiting.indexOf(slot), 1);
          if (ahead === 3) break;
        }
        expect(sorted.takeAll()).toEqual(plain.takeAll());
      }),
    );
  });

  test('the order matches a naive model under random arrivals, deliveries, requeues and cancellations', () => {
    const operation = fc.tuple(fc.nat(6), fc.nat(1000), fc.nat(4), fc.nat(2));
    fc.assert(
      fc.property(fc.array(operation, { maxLength: 200 }), (operations) => {
        const shard = new KeyedQueues();
        const { tasks } = shard.state;
        const waiting = new Map<string, number[]>(['a', 'b', 'c'].map((name) => [name, []]));
        const away: number[] = [];
        const nameOf = (slot: number): string => shard.state.mailboxes.name(tasks.mailbox[slot]!);
        const before = (a: number, b: number): number =>
          tasks.priority[b]! - tasks.priority[a]! || tasks.order[a]! - tasks.order[b]!;
        const add = (slot: number): void => {
          shard.ready.add(slot);
          waiting.get(nameOf(slot))!.push(slot);
          waiting.get(nameOf(slot))!.sort(before);
        };
        for (const [what, pick, priority, which] of operations) {
          const name = 'abc'[which]!;
          const model = waiting.get(name)!;
          if (what <= 1) add(shard.feeder.task({ mailbox: name, priority }));
          else if (what === 2) away.push(shard.feeder.task({ mailbox: name, priority }));
          else if (what === 3 && model.length > 0) {
            model.shift();
            away.push(shard.take(name));
          } else if (what === 4 && away.length > 0) add(away.splice(pick % away.length, 1)[0]!);
          else if (what === 5 && model.length > 0) {
            const [cancelled] = model.splice(pick % model.length, 1);
            shard.ready.remove(cancelled!);
            shard.state.finish(cancelled!, Outcome.cancelled);
          } else if (what === 6 && away.length > 0) {
            shard.state.finish(away.splice(pick % away.length, 1)[0]!, Outcome.succeeded);
          }
          for (const [mailbox, slots] of waiting) {
            const id = shard.mailbox(mailbox);
            if (id < 0) continue;
            equal(shard.ready.count(id), slots.length);
            equal(shard.ready.peek(id), slots[0] ?? NONE);
          }
        }
        for (const [mailbox, slots] of waiting) {
          const taken = shard.mailbox(mailbox) < 0 ? [] : shard.takeAll(mailbox);
          equal(taken.join(), slots.join());
        }
      }),
      { numRuns: 200 },
    );
  });
});

describe('rebuilding after a replay', () => {
  test('a rebuild queues the due tasks in order, and reports those that are not due', () => {
    const shard = new KeyedQueues();
    const slots = [{}, { notBefore: 500 }, { priority: 4 }, { notBefore: 501 }, {}].map((sketch) =>
      shard.feeder.task(sketch),
    );
    const session = shard.state.sessions.acquire('holder');
    shard.state.lease(slots[4]!, session, 0);
    const later: number[] = [];
    shard.ready.rebuild(500, (slot) => later.push(slot));
    expect(later).toEqual([slots[3]]);
    expect(shard.takeAll()).toEqual([slots[2], slots[0], slots[1]]);
  });

  test('a rebuild orders tasks by acceptance, not by slot', () => {
    const shard = new KeyedQueues();
    const first = shard.feeder.task();
    const second = shard.feeder.task();
    shard.state.finish(first, Outcome.succeeded);
    const reused = shard.feeder.task();
    expect(reused).toBe(first);
    shard.ready.rebuild(0, () => {});
    expect(shard.takeAll()).toEqual([second, reused]);
  });
});

test('a task is due at its time, and overdue at its deadline, if it has one', () => {
  const { state, feeder } = new KeyedQueues();
  const slot = feeder.task({ notBefore: 10, deadline: 20, flags: Flag.deadline });
  expect([isDue(state, slot, 9), isDue(state, slot, 10)]).toEqual([false, true]);
  expect([isOverdue(state, slot, 19), isOverdue(state, slot, 20)]).toEqual([false, true]);
  expect(isOverdue(state, feeder.task(), Infinity)).toBe(false);
});
