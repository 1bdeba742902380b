import { describe, expect, test } from '@jest/globals';
import { RetainedRecords } from '../../../../src/core/shard/retained-records.ts';
import { NONE, orderOf } from '../../../../src/core/shard/task-table.ts';
import fc from '../../../support/fast-check.ts';

describe('RetainedRecords', () => {
  test('a record keeps its bytes until its last task is released', () => {
    const batches = new RetainedRecords();
    const id = batches.open(5, new Uint8Array(100), 2);
    batches.retain(id);
    batches.release(id);
    expect([batches.retainedBytes, batches.bytes(id).length, batches.sequence(id)]).toEqual([100, 100, 5]);
    batches.release(id);
    expect(batches.retainedBytes).toBe(0);
    expect(() => batches.bytes(id)).toThrow(RangeError);
  });

  test('the slot of a task is found by sequence number and index', () => {
    const batches = new RetainedRecords();
    const id = batches.open(5, new Uint8Array(9), 3);
    expect(batches.place(id, orderOf(5, 2), 44)).toBe(true);
    expect([batches.slotAt(5, 2), batches.slotAt(5, 1), batches.slotAt(6, 2)]).toEqual([44, NONE, NONE]);
    expect([...Array.from(batches.placed(id))]).toEqual([NONE, NONE, 44]);
    batches.release(id);
    expect(batches.slotAt(5, 2)).toBe(NONE);
  });

  test('a task in an owner record is not found by its order', () => {
    const batches = new RetainedRecords();
    const id = batches.open(9, new Uint8Array(9), 0);
    expect(batches.place(id, orderOf(5, 2), 44)).toBe(false);
    expect([batches.slotAt(9, 2), batches.slotAt(5, 2)]).toEqual([NONE, NONE]);
    expect(Array.from(batches.placed(id))).toEqual([44]);
  });

  test('oldest returns the live record with the lowest sequence number, in whatever order records are released', () => {
    fc.assert(
      fc.property(fc.array(fc.nat(1000), { maxLength: 300 }), (picks) => {
        const batches = new RetainedRecords();
        const live = new Map<number, number>();
        let sequence = 0;
        for (const pick of picks) {
          if (pick % 2 === 0) live.set(++sequence, batches.open(sequence, new Uint8Array(3), pick % 3));
          else if (live.size > 0) {
            const [ending, id] = [...live][pick % live.size]!;
            batches.release(id);
            live.delete(ending);
          }
          const oldest = batches.oldest();
          expect(oldest === NONE ? Infinity : batches.sequence(oldest)).toBe(Math.min(...live.keys()));
          expect(batches.retainedBytes).toBe(3 * live.size);
        }
      }),
      { numRuns: 50 },
    );
  });

  test('the ids of short-lived records are reused', () => {
    const batches = new RetainedRecords();
    let highest = 0;
    for (let sequence = 1; sequence <= 10_000; sequence++) {
      const id = batches.open(sequence, new Uint8Array(1), 1);
      highest = Math.max(highest, id);
      batches.release(id);
      batches.oldest();
    }
    expect(highest).toBeLessThan(4);
  });
});
