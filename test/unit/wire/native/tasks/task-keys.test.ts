import { create, toBinary } from '@bufbuild/protobuf';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { Flag, Kind } from '../../../../../src/core/shard/task-table.ts';
import { ByteReader, ByteWriter } from '../../../../../src/wire/codec/bytes.ts';
import { BusyPolicy, TaskSchema } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import {
  keyFlags,
  NO_KEYS,
  partitionWord,
  readTaskKeys,
  writePartitionKey,
} from '../../../../../src/wire/native/tasks/task-keys.ts';
import { encodeEntry, Entry, entryHead, hasTaskState } from '../../../../../src/wire/records/entry.ts';
import { movedEntry, readMoved } from '../../../../../src/wire/records/moved-entry.ts';

function read(task: MessageInitShape<typeof TaskSchema>) {
  const bytes = toBinary(TaskSchema, create(TaskSchema, task));
  return readTaskKeys(bytes, 0, bytes.length);
}

test.each([
  [{}, 0],
  [{ serialKey: 'é'.repeat(512) }, Flag.serial],
  [{ serialKey: 'k', ifBusy: BusyPolicy.QUEUE }, Flag.serial],
  [{ serialKey: 'k', ifBusy: BusyPolicy.REJECT }, Flag.serial | Flag.busyPolicy],
  [{ fairnessKey: 'k', fairnessWeight: 1000 }, Flag.fair],
  [{ affinityKey: 'k' }, Flag.affinity],
])('the keys of task %# are read, and set their flags', (task, flags) => {
  expect(read(task)).toEqual({ ...NO_KEYS, ...task });
  expect(keyFlags(read(task))).toBe(flags);
});

test.each([
  [{ serialKey: 'é'.repeat(513) }, 'task.serial_key: must have at most 1024 bytes'],
  [{ serialKey: 'k', ifBusy: 5 as BusyPolicy }, 'task.if_busy: is not known; use 0 to 4'],
  [{ fairnessKey: 'k', fairnessWeight: 1001 }, 'task.fairness_weight: must be at most 1000'],
])('invalid keys are refused with the name of the field: %#', (task, message) => {
  expect(() => read(task)).toThrow(message);
});

test.each([{ serialKey: 'k', affinityKey: 'other' }, { affinityKey: 'k' }])(
  'a task with %j and its kept result select the partition by the key, whatever the id',
  (task) => {
    const result = new ByteWriter();
    writePartitionKey(result, read(task));
    const kept = readTaskKeys(result.written(), 0, result.length);
    const word = partitionWord(read({ serialKey: 'k' }), 1);
    expect([partitionWord(read(task), 2), partitionWord(kept, 3)]).toEqual([word, word]);
  },
);

test('an entry with keys has version 3, and keeps them but not its pending busy policy when it is migrated', () => {
  const flags = Flag.wantsResult | Flag.serial | Flag.fair | Flag.affinity | Flag.busyPolicy;
  const head = { ...entryHead(Kind.task, 4), flags };
  const entry = encodeEntry(head, Buffer.from('body'));
  expect([...entry.subarray(8, 11)]).toEqual([0, 0xf4, 1]);
  const reader = new Entry();
  reader.read(new ByteReader(entry), 0);
  expect(reader).toMatchObject({ priority: 4, flags });

  const task = { ...head, attempts: 0, deliveries: 0, accepted: 1, deadLetter: undefined };
  const moved = movedEntry(task, head.hash, entry);
  expect(readMoved(moved, 0).task).toMatchObject({ priority: 4, flags: flags & ~Flag.busyPolicy });
  expect([entry, moved].map(hasTaskState)).toEqual([true, true]);
});
