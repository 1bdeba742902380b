import { expect, test } from '@jest/globals';
import type { FailureWriterOptions } from '../../../../../src/broker/owner/tasks/failure-writer.ts';
import { FailureWriter } from '../../../../../src/broker/owner/tasks/failure-writer.ts';
import { ShardState } from '../../../../../src/core/shard/state.ts';
import { TextCache } from '../../../../../src/wire/codec/text-cache.ts';
import { decodeFailures } from '../../../../../src/wire/records/failure-list.ts';
import type { OwnerOperations } from '../../../../../src/wire/records/owner-record.ts';
import { readOwner } from '../../../../../src/wire/records/owner-record-reader.ts';
import { OwnerRecordWriter } from '../../../../../src/wire/records/owner-record-writer.ts';
import { addFailures } from '../../../../../src/wire/records/task-snapshot.ts';

const STACK = 's'.repeat(2000);
const failure = (attempt: number) => ({ attempt, at: 1, executor: 'w', error: 'boom', stack: STACK });
const attemptsIn = (list: Uint8Array | undefined) => list && decodeFailures(list).map((one) => one.attempt);

function fixture(options: Partial<FailureWriterOptions> = {}) {
  const state = new ShardState(1);
  const record = new OwnerRecordWriter();
  const writer = new FailureWriter({
    state,
    logWriter: { record },
    quota: { failureBytes: 1_000_000 },
    history: { records: { put() {}, get() {} } },
    deliveryBlocked: () => false,
    ...options,
  });
  const events: OwnerOperations['events'] = (_order, _tag, slot, { failures }) => {
    addFailures(state, slot, failures!);
    writer.applied(slot);
  };
  const commit = () => {
    const bytes = record.finishRecord(1, { revision: 0, counter: 1 }, 0, false);
    readOwner(bytes, new TextCache(), { events } as OwnerOperations);
  };
  return { state, record, writer, commit, slot: state.tasks.allocate(1) };
}

test('a task that never fails adds nothing to the log or to its summary', () => {
  const { writer, record, slot } = fixture();
  expect(writer.end(slot, undefined, true)).toBeUndefined();
  expect(record.empty).toBe(true);
});

test('a task that ends before its last failure is committed has each failure once in its summary', () => {
  const { writer, commit, slot } = fixture();
  writer.add(slot, failure(1));
  commit();
  writer.add(slot, failure(2));
  expect(attemptsIn(writer.end(slot, undefined, false))).toEqual([1, 2]);
});

test.each([true, false])(
  'the failure that ends a task is logged only if it is retained (%s)',
  (isRetained) => {
    const { writer, record, slot } = fixture();
    expect(attemptsIn(writer.end(slot, failure(1), isRetained))).toEqual([1]);
    expect(record.empty).toBe(!isRetained);
  },
);

test('without a history nothing is written, and only the last failure is known', () => {
  const { writer, record, slot } = fixture({ history: { records: undefined } });
  writer.add(slot, failure(1));
  writer.add(slot, failure(2));
  expect(attemptsIn(writer.listOf(slot))).toEqual([2]);
  expect(writer.end(slot, failure(3), true)).toBeUndefined();
  expect(record.empty).toBe(true);
  writer.deadLettered(slot);
  expect(attemptsIn(writer.listOf(slot))).toEqual([]);
});

test('a failure that a full log has left out is listed until a later one is written', () => {
  let isFull = true;
  const { writer, record, commit, slot } = fixture({ deliveryBlocked: () => isFull });
  writer.add(slot, failure(1));
  expect([record.empty, attemptsIn(writer.listOf(slot))]).toEqual([true, [1]]);
  isFull = false;
  writer.add(slot, failure(2));
  commit();
  expect(attemptsIn(writer.listOf(slot))).toEqual([2]);
});

test('as the quota fills, first stacks and then failures are left out, until tasks end', () => {
  const { writer, state, commit, slot } = fixture({ quota: { failureBytes: 8000 } });
  const slots = Array.from({ length: 30 }, (_, index) => state.tasks.allocate(index + 2));
  for (const one of slots) writer.add(one, failure(1));
  commit();
  const stackOf = (one: number) => {
    const list = state.failures.get(one);
    return list && decodeFailures(list)[0].stack;
  };
  expect([...new Set(slots.map(stackOf))]).toEqual([STACK, '', undefined]);
  expect(state.failures.bytes).toBeLessThan(8000);

  for (const one of slots) state.failures.delete(one);
  writer.add(slot, failure(1));
  commit();
  expect(stackOf(slot)).toBe(STACK);
});
