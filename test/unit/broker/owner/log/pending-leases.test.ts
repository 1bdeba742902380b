import { describe, expect, test } from '@jest/globals';
import { PendingLeases } from '../../../../../src/broker/owner/log/pending-leases.ts';

function drained(queue: PendingLeases, until: number): string[] {
  const leases: string[] = [];
  queue.drain(until, Infinity, ({ slot, order, delivery, session }) =>
    leases.push(`${slot} ${order} ${delivery} ${session}`),
  );
  return leases;
}

describe('PendingLeases', () => {
  test('due leases are drained once each, oldest first', () => {
    const queue = new PendingLeases();
    queue.push(1, 10, 1, 'a', 100);
    queue.push(2, 20, 3, 'b', 105);
    queue.push(3, 30, 1, 'a', 110);
    expect([queue.size, queue.oldest]).toEqual([3, 100]);
    expect(drained(queue, 99)).toEqual([]);
    expect(drained(queue, 105)).toEqual(['1 10 1 a', '2 20 3 b']);
    expect([queue.size, queue.oldest, queue.slotsOf('a'), queue.slotsOf('b')]).toEqual([1, 110, [3], []]);
    expect(drained(queue, Infinity)).toEqual(['3 30 1 a']);
    expect([queue.size, queue.oldest]).toEqual([0, Infinity]);
  });

  test('leases keep their order while the ring grows and shrinks', () => {
    const queue = new PendingLeases();
    const seen: string[] = [];
    const lease = (slot: number): string => `${slot} ${2 ** 40 + slot} ${slot % 7} s${slot}`;
    for (let slot = 0; slot < 60_000; slot++) {
      queue.push(slot, 2 ** 40 + slot, slot % 7, `s${slot}`, slot);
      seen.push(...drained(queue, slot < 50_000 ? slot / 3 : slot));
    }
    expect(seen).toEqual(Array.from({ length: 60_000 }, (_, slot) => lease(slot)));
  });

  test('leases stay intact while the ring wraps around', () => {
    const queue = new PendingLeases();
    const seen: number[] = [];
    for (let slot = 0; slot < 10_000; slot++) {
      queue.push(slot, slot, 1, slot % 2 ? 'odd' : 'even', slot);
      queue.drain(slot - 100, Infinity, (lease) => seen.push(lease.slot));
    }
    expect(seen).toEqual(Array.from({ length: 9900 }, (_, slot) => slot));
    expect(queue.slotsOf('odd')).toEqual(Array.from({ length: 50 }, (_, index) => 9901 + 2 * index));
  });
});
