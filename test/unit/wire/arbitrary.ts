import { create } from '@bufbuild/protobuf';
import type { Task } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { Priority, TaskSchema } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { LEASE_BYTES } from '../../../src/wire/native/frames/lease.ts';
import fc from '../../support/fast-check.ts';

/** Any well-formed text, with every length of UTF-8 sequence in it. */
export const text = fc.string({ unit: 'binary', maxLength: 60 });
/** Text whose length sometimes needs more than one or two bytes to encode. */
export const longText = fc.oneof(
  { weight: 8, arbitrary: text },
  {
    weight: 1,
    arbitrary: fc
      .tuple(text, fc.integer({ min: 0, max: 9000 }))
      .map(([some, times]) => some.repeat(times % 900)),
  },
);
export const bytes = fc.uint8Array({ maxLength: 300 });
export const lease = fc.uint8Array({ minLength: LEASE_BYTES, maxLength: LEASE_BYTES });
/** Any number of milliseconds that a Date can hold. */
export const time = fc.integer({ min: 0, max: 8.64e15 });
export const headers = fc.dictionary(text, text, { maxKeys: 4 });
const uint32 = fc.integer({ min: 0, max: 0xffff_ffff });

/** Any task, as a protobuf-es message. */
export const task: fc.Arbitrary<Task> = fc
  .record({
    id: text,
    to: text,
    type: text,
    requester: text,
    priority: fc.constantFrom(...Object.values(Priority)),
    deadlineMs: time.map(BigInt),
    notBeforeMs: time.map(BigInt),
    maxAttempts: fc.integer({ min: 0, max: 255 }),
    backoffMs: uint32,
    maxRunMs: uint32,
    contentType: text,
    headers,
    contextId: longText,
    payload: bytes,
    delayMs: time.map(BigInt),
    ttlMs: time.map(BigInt),
    keepResult: fc.boolean(),
  })
  .map((fields) => create(TaskSchema, fields));
