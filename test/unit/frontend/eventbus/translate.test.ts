import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import type { JsonValue, MessageInitShape } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { TaskMessageReader } from '../../../../src/frontend/eventbus/task-reader.ts';
import { taskMessageOf, taskProgressOf, taskResultOf } from '../../../../src/frontend/eventbus/translate.ts';
import { RESULT_TYPE, TASK_TYPE } from '../../../../src/wire/eventbus/payloads.ts';
import {
  nativeProgress,
  nativeResult,
  readProgress,
  readResult,
} from '../../../../src/wire/eventbus/reports.ts';
import { Outcome, ResultSchema, TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import {
  Priority,
  PublishTaskProgressRequestSchema,
  PublishTaskRequestSchema,
  PublishTaskResultRequestSchema,
  TaskMessageSchema,
  TaskProgressSchema,
  TaskResultSchema,
  TaskStatus,
} from '../../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { task as nativeTask } from '../../wire/arbitrary.ts';
import fc from '../../../support/fast-check.ts';

const name = fc.string({ minLength: 1, maxLength: 40 });
const struct = fc.dictionary(
  fc.string(),
  fc.jsonValue({ maxDepth: 4 }).map((value) => JSON.parse(JSON.stringify(value)) as JsonValue),
  { maxKeys: 4 },
);
const time = fc.record({
  seconds: fc.integer({ min: 1, max: 253_402_300_799 }).map(BigInt),
  nanos: fc.nat(999_999_999),
});
const legacyTask = fc.record({
  taskId: name,
  taskType: name,
  parameters: struct,
  requesterAgentId: name,
  responderAgentId: fc.string({ maxLength: 40 }),
  deadline: time,
  priority: fc.constantFrom(...Object.values(Priority)),
  metadata: struct,
  createdAt: time,
});

type TaskInit = MessageInitShape<typeof TaskMessageSchema>;

function request(task: TaskInit): Buffer {
  return Buffer.from(toBinary(PublishTaskRequestSchema, create(PublishTaskRequestSchema, { task })));
}

describe('event bus tasks', () => {
  test('a task is wrapped in a native task with its routing fields, and unwrapped unchanged', () => {
    const reader = new TaskMessageReader();
    fc.assert(
      fc.property(legacyTask, (init) => {
        const envelope = Buffer.from(reader.read(request(init)));
        const native = fromBinary(TaskSchema, envelope);
        const deadlineMs = init.deadline.seconds * 1000n + BigInt(Math.floor(init.deadline.nanos / 1e6));
        expect(native).toMatchObject({
          id: init.taskId,
          to: init.responderAgentId || '*',
          type: init.taskType,
          requester: init.requesterAgentId,
          priority: init.priority,
          deadlineMs,
          contentType: TASK_TYPE,
        });
        const out = taskMessageOf(envelope, 0, envelope.length, 0);
        const sent = toBinary(TaskMessageSchema, create(TaskMessageSchema, init));
        expect(out.equals(sent)).toBe(true);
      }),
    );
  });

  test('every native task translates to a decodable TaskMessage', () => {
    const contentType = fc.constantFrom(
      'application/json',
      'application/x+json',
      'text/plain',
      TASK_TYPE,
      '',
    );
    const payload = fc.oneof(
      fc.jsonValue().map((value) => Buffer.from(JSON.stringify(value))),
      fc.uint8Array({ maxLength: 50 }),
    );
    fc.assert(
      fc.property(nativeTask, contentType, payload, (task, type, bytes) => {
        const native = toBinary(
          TaskSchema,
          create(TaskSchema, { ...task, contentType: type, payload: bytes }),
        );
        const out = fromBinary(TaskMessageSchema, taskMessageOf(native, 0, native.length, 1.5));
        // A payload with the event bus content type is passed through.
        if (type === TASK_TYPE) return;
        expect(out.taskId).toBe(task.id);
        expect(out.parameters === undefined).toBe(bytes.length === 0);
      }),
    );
  });

  test('JSON that is nested too deeply for some decoders is sent as base64', () => {
    const messageWith = (levels: number) => {
      const payload = Buffer.from('{"a":'.repeat(levels) + '1' + '}'.repeat(levels));
      const task = create(TaskSchema, { id: 't', to: 'w', contentType: 'application/json', payload });
      const native = toBinary(TaskSchema, task);
      return fromBinary(TaskMessageSchema, taskMessageOf(native, 0, native.length, 1)).parameters;
    };
    expect(messageWith(33)).toHaveProperty('a');
    expect(messageWith(34)).toMatchObject({ base64: expect.any(String), content_type: 'application/json' });
  });
});

describe('event bus results', () => {
  test.each([
    [TaskStatus.UNSPECIFIED, Outcome.UNSPECIFIED],
    [TaskStatus.PENDING, Outcome.UNSPECIFIED],
    [TaskStatus.IN_PROGRESS, Outcome.UNSPECIFIED],
    [TaskStatus.COMPLETED, Outcome.SUCCEEDED],
    [TaskStatus.FAILED, Outcome.FAILED],
    [TaskStatus.CANCELLED, Outcome.CANCELLED],
  ])('status %i becomes outcome %i for sessions, and is unwrapped unchanged', (status, outcome) => {
    const result = create(TaskResultSchema, {
      taskId: 't',
      status,
      result: { a: [1] },
      errorMessage: 'e',
      executorAgentId: 'w',
      completedAt: { seconds: 5n, nanos: 7_000_000 },
      executionMetadata: { b: null },
    });
    const report = readResult(
      Buffer.from(
        toBinary(PublishTaskResultRequestSchema, create(PublishTaskResultRequestSchema, { result })),
      ),
    );
    const bytes = nativeResult(report, { to: 'w', type: 'sum', requester: 'r', now: 1 });
    expect(fromBinary(ResultSchema, bytes)).toMatchObject({
      taskId: 't',
      to: 'w',
      type: 'sum',
      requester: 'r',
      outcome,
      executor: 'w',
      error: 'e',
      finishedAtMs: 5007n,
      contentType: RESULT_TYPE,
    });
    expect(fromBinary(TaskResultSchema, taskResultOf(bytes, 0, bytes.length))).toEqual(result);
  });

  test.each([
    [Outcome.SUCCEEDED, TaskStatus.COMPLETED],
    [Outcome.FAILED, TaskStatus.FAILED],
    [Outcome.CANCELLED, TaskStatus.CANCELLED],
    [Outcome.EXPIRED, TaskStatus.FAILED],
    [Outcome.DELIVERED, TaskStatus.COMPLETED],
    [Outcome.UNSPECIFIED, TaskStatus.UNSPECIFIED],
  ])('the native outcome %i becomes status %i', (outcome, status) => {
    const native = create(ResultSchema, {
      taskId: 't',
      outcome,
      executor: 'w',
      error: 'e',
      payload: Buffer.from('{"a":1}'),
      contentType: 'application/json; charset=utf-8',
      headers: { cost: '1' },
      finishedAtMs: 5007n,
    });
    const bytes = toBinary(ResultSchema, native);
    expect(fromBinary(TaskResultSchema, taskResultOf(bytes, 0, bytes.length))).toMatchObject({
      taskId: 't',
      status,
      result: { a: 1 },
      errorMessage: 'e',
      executorAgentId: 'w',
      executionMetadata: { cost: '1' },
      completedAt: { seconds: 5n, nanos: 7_000_000 },
    });
  });
});

describe('event bus progress', () => {
  test('progress is unwrapped unchanged, and its percentage is clamped for sessions', () => {
    for (const [percentage, percent] of [
      [-5, 0],
      [50, 50],
      [1000, 100],
    ] as const) {
      const progress = create(TaskProgressSchema, {
        taskId: 't',
        progressPercentage: percentage,
        progressData: { a: 1 },
      });
      const report = readProgress(
        Buffer.from(
          toBinary(PublishTaskProgressRequestSchema, create(PublishTaskProgressRequestSchema, { progress })),
        ),
      );
      const native = nativeProgress(report, { to: 'w', requester: 'r', now: 9.5 });
      expect(native).toMatchObject({ taskId: 't', to: 'w', requester: 'r', percent, updatedAtMs: 9n });
      expect(fromBinary(TaskProgressSchema, taskProgressOf(native))).toEqual(progress);
    }
  });
});

test('a report with an out-of-range timestamp gets the current time', () => {
  // Nanoseconds where seconds belong.
  const never = { seconds: 1_700_000_000_000_000_000n };
  const by = { to: 'w', type: 'sum', requester: 'r', now: 7 };
  const result = create(PublishTaskResultRequestSchema, { result: { taskId: 't', completedAt: never } });
  const answer = nativeResult(readResult(Buffer.from(toBinary(PublishTaskResultRequestSchema, result))), by);
  expect(fromBinary(ResultSchema, answer).finishedAtMs).toBe(7n);
  const progress = create(PublishTaskProgressRequestSchema, { progress: { taskId: 't', updatedAt: never } });
  const report = readProgress(Buffer.from(toBinary(PublishTaskProgressRequestSchema, progress)));
  expect(nativeProgress(report, by).updatedAtMs).toBe(7n);
});
