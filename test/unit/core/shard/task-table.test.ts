import { describe, expect, test } from '@jest/globals';
import { orderOf, MAX_RECORD_TASKS, TaskTable } from '../../../../src/core/shard/task-table.ts';
import fc from '../../../support/fast-check.ts';

describe('orderOf', () => {
  test('an order is an exact number that grows with the sequence number, then with the index', () => {
    const last = 2 ** 40 - 1;
    expect(orderOf(last, MAX_RECORD_TASKS - 1)).toBe(Number.MAX_SAFE_INTEGER);
    expect(orderOf(8, 0)).toBe(orderOf(7, MAX_RECORD_TASKS - 1) + 1);
  });
});

describe('TaskTable', () => {
  test('the table keeps its contents when it grows', () => {
    const table = new TaskTable();
    for (let order = 1; order <= 5000; order++) {
      const slot = table.allocate(order);
      table.deadline[slot] = order + 0.5;
      table.deliveries[slot] = order;
    }
    const slots = [...table.slots()];
    expect(slots).toHaveLength(5000);
    const kept = (slot: number): boolean => {
      const order = table.order[slot]!;
      return (
        table.deadline[slot] === order + 0.5 && table.deliveries[slot] === order && table.holds(slot, order)
      );
    };
    expect(slots.every(kept)).toBe(true);
    expect(table.capacity).toBeGreaterThanOrEqual(table.end);
  });

  test('a slot holds a task only until it is freed', () => {
    const table = new TaskTable();
    const slot = table.allocate(42);
    expect([table.holds(slot, 42), table.holds(slot, 43), table.holds(slot + 1, 42)]).toEqual([
      true,
      false,
      false,
    ]);
    table.free(slot);
    expect(table.holds(slot, 42)).toBe(false);
    expect([table.allocate(43), table.holds(slot, 42), table.holds(slot, 43)]).toEqual([slot, false, true]);
  });

  test('the slots of a backlog stay adjacent, even if its mailboxes are served at different times', () => {
    const table = new TaskTable();
    const mailboxes: number[][] = [[], [], []];
    const arrive = (each: number): void => {
      for (let left = each; left > 0; left--)
        for (const mailbox of mailboxes) mailbox.push(table.allocate(1));
    };
    arrive(1000);
    for (let turn = 0; turn < 1000; turn++) {
      for (const mailbox of mailboxes) for (const slot of mailbox.splice(0, 37)) table.free(slot);
      arrive(37);
    }
    const slots = mailboxes[0]!;
    const gaps = slots.filter((slot, at) => at > 0 && slot - slots[at - 1]! !== mailboxes.length);
    expect(gaps.length).toBeLessThan(10);
  });

  test('allocation returns to the first slots after a backlog is cleared', () => {
    const table = new TaskTable();
    for (const slot of Array.from({ length: 1000 }, () => table.allocate(1))) table.free(slot);
    expect([table.allocate(1), table.allocate(2)]).toEqual([0, 1]);
  });

  test('a slot is never allocated twice, and the table uses at most a quarter more slots than its peak', () => {
    fc.assert(
      fc.property(fc.array(fc.nat(1000), { maxLength: 300 }), (picks) => {
        const table = new TaskTable();
        const held: number[] = [];
        let peak = 0;
        picks.forEach((pick, order) => {
          if (pick % 5 < 3) held.push(table.allocate(order));
          else if (held.length > 0) table.free(held.splice(pick % held.length, 1)[0]!);
          peak = Math.max(peak, held.length);
          expect([...table.slots()]).toEqual(held.toSorted((a, b) => a - b));
        });
        expect(table.count).toBe(held.length);
        expect(table.end).toBeLessThanOrEqual(1.25 * peak);
      }),
      { numRuns: 50 },
    );
  });
});
