import { expect, test } from '@jest/globals';
import { NONE } from '../../../../src/core/shard/task-table.ts';
import { KeyedQueues } from '../../../support/fixtures/keyed-queues.ts';

function withKey(count: number) {
  const shard = new KeyedQueues();
  const slots = Array.from({ length: count }, () => shard.arrive({ serialKey: 'k' }));
  return { shard, keys: shard.serialKeys, slots: slots as [number, number, number, number] };
}

test('only the first task of a serial key is deliverable, and other keys and mailboxes are not affected', () => {
  const { shard, slots } = withKey(3);
  const other = shard.arrive({ serialKey: 'other' });
  const plain = shard.arrive();
  const elsewhere = shard.arrive({ serialKey: 'k', mailbox: 'coder' });
  expect([shard.ready.count(shard.mailbox()), shard.ready.blockedCount(shard.mailbox())]).toEqual([3, 2]);
  expect(shard.takeAll()).toEqual([slots[0], other, plain]);
  expect(shard.takeAll('coder')).toEqual([elsewhere]);
});

test('a serial key passes to the earliest waiting task, whatever its priority', () => {
  const { shard, keys, slots } = withKey(3);
  const urgent = shard.arrive({ serialKey: 'k', priority: 4 });
  expect(shard.ready.ahead(urgent, 100)).toBe(3);
  expect(keys.remove(slots[1])).toBe(NONE);
  expect([keys.remove(slots[0]), keys.remove(slots[2]), keys.remove(urgent)]).toEqual([
    slots[2],
    urgent,
    NONE,
  ]);
});

test('an earlier task that returns does not take the serial key, but is the next to get it', () => {
  const { keys, slots } = withKey(3);
  keys.remove(slots[0]);
  keys.add(slots[0]);
  expect(slots.map((slot) => keys.admits(slot))).toEqual([false, true, false]);
  expect(keys.remove(slots[1])).toBe(slots[0]);
});

test('a transferred serial key returns to its former holder', () => {
  const { keys, slots } = withKey(3);
  expect(keys.transfer(slots[2])).toBe(slots[0]);
  expect(slots.map((slot) => keys.admits(slot))).toEqual([false, false, true]);
  expect(keys.remove(slots[2])).toBe(slots[0]);
});

test('a locked serial key admits no task, even one that arrives after its last task has ended', () => {
  const { shard, keys, slots } = withKey(1);
  const unlock = keys.lock(slots[0]);
  keys.remove(slots[0]);
  const next = shard.arrive({ serialKey: 'k' });
  expect(shard.ready.isBlocked(next)).toBe(true);
  expect(unlock()).toBe(next);
  expect(keys.admits(next)).toBe(true);
});
