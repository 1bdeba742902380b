// For inner loops, where expect() would take most of the time.
import { equal, ok } from 'node:assert/strict';
import { expect, test } from '@jest/globals';
import { NONE } from '../../../../src/core/shard/task-table.ts';
import fc from '../../../support/fast-check.ts';
import { KeyedQueues } from '../../../support/fixtures/keyed-queues.ts';

/** Adds a task for each letter, which is its fairness key. `-` is a task without one. */
function arrive(
  shard: KeyedQueues,
  letters: string,
  spec: Parameters<KeyedQueues['arrive']>[0] = {},
): number[] {
  return Array.from(letters, (letter) =>
    shard.arrive(letter === '-' ? spec : { ...spec, fairnessKey: letter }),
  );
}

function lettersOf(shard: KeyedQueues, slots: number[]): string {
  return slots.map((slot) => shard.keys.get(slot)!.fairnessKey || '-').join('');
}

test.each([
  ['aaaab', 'abaaa'],
  ['aaabbbccc', 'abcabcabc'],
  ['----a', '-a---'],
  ['aaa--', 'a-a-a'],
])('tasks with the fairness keys %s are delivered as %s', (published, delivered) => {
  const shard = new KeyedQueues();
  arrive(shard, published);
  expect(lettersOf(shard, shard.takeAll())).toBe(delivered);
});

test('a fairness key gets as many deliveries per round as its weight', () => {
  const shard = new KeyedQueues();
  arrive(shard, 'aaa');
  arrive(shard, 'bbbbbbbb', { fairnessWeight: 4 });
  expect(lettersOf(shard, shard.takeAll())).toBe('bbbabbbbaba');
});

test('fairness keys take turns only within a priority', () => {
  const shard = new KeyedQueues();
  arrive(shard, 'aab');
  arrive(shard, 'ccd', { priority: 3 });
  expect(lettersOf(shard, shard.takeAll())).toBe('cdcaba');
});

test('a fairness key saves no turns while it has no tasks', () => {
  const shard = new KeyedQueues();
  arrive(shard, 'a'.repeat(13));
  for (let count = 0; count < 10; count++) shard.take();
  arrive(shard, 'bbb');
  expect(lettersOf(shard, shard.takeAll())).toBe('ababab');
});

test('a fairness key keeps its turn when its first task is cancelled or expires', () => {
  const shard = new KeyedQueues();
  const [first, second] = arrive(shard, 'aaabbbccc');
  shard.ready.remove(first!);
  shard.ready.remove(second!);
  expect(lettersOf(shard, shard.takeAll())).toBe('abcbcbc');
});

test('a requeued task is the next of its fairness key, and uses a turn again', () => {
  const shard = new KeyedQueues();
  const [a1, a2, b1, b2] = arrive(shard, 'aabb');
  shard.ready.add(shard.take());
  expect(shard.takeAll()).toEqual([b1, a1, b2, a2]);
});

test('a parked type does not block the other types of its fairness key, and takes turns when it is unparked', () => {
  const shard = new KeyedQueues();
  arrive(shard, 'aaab', { type: 'rare' });
  const [common] = arrive(shard, 'a', { type: 'common' });
  while (shard.ready.peek(shard.mailbox()) !== common) shard.ready.park(shard.ready.peek(shard.mailbox()));
  expect(shard.takeAll()).toEqual([common]);
  shard.unparkAll();
  expect(lettersOf(shard, shard.takeAll())).toBe('abaa');
});

test('the number of tasks ahead counts the turns of other fairness keys, not their backlogs', () => {
  const shard = new KeyedQueues();
  arrive(shard, 'a'.repeat(100));
  expect(shard.ready.ahead(arrive(shard, 'bbb')[2]!, 1000)).toBe(4);
});

test('in any sequence of operations, each task is delivered once, in the order of its fairness key and type', () => {
  const task = fc.record({
    fairnessKey: fc.constantFrom('', 'a', 'b'),
    type: fc.constantFrom('x', 'y'),
    priority: fc.constantFrom(1, 2),
  });
  const step = fc.tuple(
    fc.constantFrom('add', 'add', 'take', 'cancel', 'requeue', 'park', 'unpark'),
    task,
    fc.nat(),
  );
  const property = fc.property(fc.array(step, { maxLength: 80, size: 'max' }), (steps) => {
    const shard = new KeyedQueues();
    const [queued, taken]: [number[], number[]] = [[], []];
    const queueOf = (slot: number): string => {
      const { tasks } = shard.state;
      return `${shard.keys.get(slot)!.fairnessKey}/${tasks.type[slot]}/${tasks.priority[slot]}`;
    };
    const take = (): boolean => {
      // Like the dispatcher.
      for (let next; (next = shard.ready.peek(shard.mailbox())) !== NONE && shard.ready.isParked(next);)
        shard.ready.park(next);
      const slot = shard.take();
      if (slot === NONE) return false;
      const { order } = shard.state.tasks;
      ok(queued.every((other) => queueOf(other) !== queueOf(slot) || order[other]! >= order[slot]!));
      taken.push(...queued.splice(queued.indexOf(slot), 1));
      return true;
    };
    queued.push(shard.arrive());
    for (const [operation, spec, index] of steps) {
      const next = shard.ready.peek(shard.mailbox());
      if (operation === 'add') queued.push(shard.arrive(spec));
      else if (operation === 'take') take();
      else if (operation === 'unpark') shard.unparkAll();
      else if (operation === 'park' && next !== NONE) shard.ready.park(next);
      else if (operation === 'cancel' && queued.length > 0)
        shard.ready.remove(queued.splice(index % queued.length, 1)[0]!);
      else if (operation === 'requeue' && taken.length > 0) {
        queued.push(...taken.splice(index % taken.length, 1));
        shard.ready.add(queued.at(-1)!);
      }
      equal(shard.ready.count(shard.mailbox()), queued.length);
    }
    shard.unparkAll();
    while (take());
    equal(queued.length, 0);
  });
  fc.assert(property, { numRuns: 2000 });
});
