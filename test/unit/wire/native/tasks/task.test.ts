import { describe, expect, test } from '@jest/globals';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { ByteWriter } from '../../../../../src/wire/codec/bytes.ts';
import type { Task } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { BusyPolicy, TaskParentSchema, TaskSchema } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { TaskFields } from '../../../../../src/wire/native/tasks/task.ts';
import { TaskReader, writeTask } from '../../../../../src/wire/native/tasks/task.ts';
import { bytes, longText, task as taskWithoutKeys, text } from '../../arbitrary.ts';
import fc from '../../../../support/fast-check.ts';

const parent = fc
  .record({
    mailbox: text,
    id: text,
    detached: fc.boolean(),
    rootMailbox: text,
    rootId: text,
    depth: fc.nat(),
  })
  .map((fields) => create(TaskParentSchema, fields));
const scheduling = fc.record({
  serialKey: text,
  ifBusy: fc.constantFrom(...Object.values(BusyPolicy)),
  fairnessKey: text,
  fairnessWeight: fc.integer({ min: 0, max: 1000 }),
  affinityKey: text,
  cost: fc.integer({ min: 0, max: 0xffff_ffff }),
  parent: fc.option(parent, { nil: undefined }),
  budget: fc.maxSafeNat().map(BigInt),
});
const task = fc
  .tuple(taskWithoutKeys, scheduling)
  .map(([message, added]): Task => ({ ...message, ...added }));

function fieldsOf(message: Task): TaskFields {
  // Only the broker writes and reads `cancelsOwnOnly`.
  const {
    $typeName: _name,
    cancelsOwnOnly: _own,
    deadlineMs,
    notBeforeMs,
    delayMs,
    ttlMs,
    ...rest
  } = message;
  const times = {
    deadlineMs: Number(deadlineMs),
    notBeforeMs: Number(notBeforeMs),
    delayMs: Number(delayMs),
    ttlMs: Number(ttlMs),
  };
  const parent = message.parent && {
    ...message.parent,
    $typeName: undefined,
    cleanupOn: undefined,
    onlyIfExists: message.parent.onlyIfExists || undefined,
    hasKey: message.parent.hasKey || undefined,
    key: message.parent.key || undefined,
    duplicateOnly: message.parent.duplicateOnly || undefined,
  };
  return { ...rest, ...times, parent, budget: Number(message.budget) };
}

function written(fields: TaskFields): Buffer {
  const writer = new ByteWriter(16);
  writeTask(writer, fields);
  return writer.take();
}

describe('writeTask', () => {
  test('protobuf-es decodes a written task', () => {
    fc.assert(
      fc.property(task, (message) => {
        expect(fromBinary(TaskSchema, written(fieldsOf(message)))).toEqual(message);
      }),
    );
  });

  test('a string payload is written as UTF-8', () => {
    fc.assert(
      fc.property(task, longText, (message, payload) => {
        const read = fromBinary(TaskSchema, written({ ...fieldsOf(message), payload }));
        expect(Buffer.from(read.payload).toString()).toBe(payload);
      }),
    );
  });
});

describe('TaskReader', () => {
  test('a task from protobuf-es is read unchanged', () => {
    const reader = new TaskReader();
    fc.assert(
      fc.property(task, bytes, (message, before) => {
        const frame = Buffer.concat([before, toBinary(TaskSchema, message), before]);
        const read = reader.read(frame, before.length, frame.length - before.length);
        expect({ ...read, headers: { ...read.headers }, payload: Uint8Array.from(read.payload) }).toEqual({
          ...fieldsOf(message),
          retain: undefined,
          noReply: undefined,
          noReplay: undefined,
        });
      }),
    );
  });

  test('unknown fields are skipped', () => {
    const unknown = Buffer.from([
      0xf8, 0x07, 5, 0xfa, 0x07, 2, 1, 2, 0xfd, 0x07, 1, 2, 3, 4, 0xf9, 0x07, 1, 2, 3, 4, 5, 6, 7, 8,
    ]);
    const frame = Buffer.concat([unknown, toBinary(TaskSchema, create(TaskSchema, { id: 'a' })), unknown]);
    expect(new TaskReader().read(frame, 0, frame.length).id).toBe('a');
  });

  test('header names such as __proto__ have no special meaning', () => {
    const message = create(TaskSchema, { headers: { ['__proto__']: 'x', constructor: 'y' } });
    const { headers } = new TaskReader().read(...whole(toBinary(TaskSchema, message)));
    expect(Object.entries(headers)).toEqual(Object.entries(message.headers));
  });

  test('random bytes are refused as invalid, or read as a task', () => {
    const reader = new TaskReader();
    fc.assert(
      fc.property(bytes, (noise) => {
        try {
          reader.read(...whole(noise));
        } catch (error) {
          expect(error).toMatchObject({ code: 'invalid' });
        }
      }),
      { numRuns: 2000 },
    );
  });
});

function whole(message: Uint8Array): [Uint8Array, number, number] {
  return [message, 0, message.length];
}
