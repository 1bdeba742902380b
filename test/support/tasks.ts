import { idKey } from '../../src/std/hash/id-hash.ts';
import { Kind } from '../../src/core/shard/task-table.ts';
import { ByteWriter } from '../../src/wire/codec/bytes.ts';
import { Ranges } from '../../src/wire/native/frames/client-frame.ts';
import { encodeEntry, sessionWords } from '../../src/wire/records/entry.ts';
import { TaskScan } from '../../src/wire/native/tasks/task-scan.ts';
import { type TaskFields, writeTask } from '../../src/wire/native/tasks/task.ts';
import { TasksRecordWriter } from '../../src/wire/records/tasks-record.ts';
import { TextCache } from '../../src/wire/codec/text-cache.ts';

const TAG = 7;

/** The fields of a task, by default for `planner`. */
export function taskFields(fields: Partial<TaskFields>): TaskFields {
  return {
    id: '',
    to: 'planner',
    type: '',
    requester: '',
    priority: 0,
    deadlineMs: 0,
    notBeforeMs: 0,
    maxAttempts: 0,
    backoffMs: 0,
    maxRunMs: 0,
    contentType: '',
    headers: undefined,
    contextId: '',
    payload: '',
    delayMs: 0,
    ttlMs: 0,
    keepResult: false,
    ...fields,
  };
}

/** The task of {@link taskFields}, serialized. */
export function taskBytes(fields: Partial<TaskFields> = {}): Buffer {
  const writer = new ByteWriter(256);
  writeTask(writer, taskFields(fields));
  return writer.take();
}

/** Serialized tasks one after the other, and their ranges, as in a client's frame. */
export function batchOf(...tasks: readonly Uint8Array[]): { bytes: Buffer; ranges: Ranges } {
  const ranges = new Ranges();
  let at = 0;
  for (const task of tasks) ranges.add(at, (at += task.length));
  return { bytes: Buffer.concat(tasks), ranges };
}

/** A tasks record, as the ingress writes it. */
export function taskRecord(accepted: number, ...tasks: readonly Uint8Array[]): Buffer {
  return recordIn(undefined, accepted, tasks);
}

/** A tasks record with one task in a partition of its capability. */
export function partitionRecord(partition: string, accepted: number, task: Uint8Array): Buffer {
  return recordIn(partition, accepted, [task]);
}

/** A tasks record with one task that `session` has published, and that has these additional flags. */
export function sessionRecord(session: string, flags: number, accepted: number, task: Uint8Array): Buffer {
  return recordIn(undefined, accepted, [task], session, flags);
}

function recordIn(
  mailbox: string | undefined,
  accepted: number,
  tasks: readonly Uint8Array[],
  session = '',
  flags = 0,
): Buffer {
  const { high, low } = sessionWords(session);
  const writer = new TasksRecordWriter();
  const scan = new TaskScan(idKey(''), new TextCache(64), true);
  for (const task of tasks) {
    scan.read(task, 0, task.length);
    const head = { ...scan.head, originHigh: high, originLow: low, flags: scan.head.flags | flags };
    writer.add(mailbox ?? scan.mailbox, scan.type, head, task, 0, task.length);
  }
  return writer.finish(TAG, accepted);
}

/** A record with one result for `mailbox`: outbox message `number` of shard 1. */
export function resultRecord(accepted: number, mailbox: string, number: number): Buffer {
  const writer = new TasksRecordWriter();
  const head = {
    kind: Kind.result,
    priority: 2,
    flags: 0,
    maxAttempts: 0,
    hash: Uint32Array.of(1, 2, 3, number),
    originHigh: 0,
    originLow: 0,
    deadline: 0,
    notBefore: 0,
  };
  writer.forward(1, number, [{ mailbox, type: '', entry: encodeEntry(head, Buffer.alloc(0)) }]);
  return writer.finish(TAG, accepted);
}
