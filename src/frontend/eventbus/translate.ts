import { isUtf8 } from 'node:buffer';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import type { JsonObject, JsonValue, MessageInitShape } from '@bufbuild/protobuf';
import { timestampFromMs } from '@bufbuild/protobuf/wkt';
import { asBuffer } from '../../wire/codec/bytes.ts';
import { Scanner } from '../../wire/codec/scanner.ts';
import type { MessageValidator } from '../../wire/codec/validator.ts';
import {
  PROGRESS_TYPE,
  PROGRESS_VALIDATOR,
  RESULT_TYPE_BYTES,
  RESULT_VALIDATOR,
  TASK_TYPE_BYTES,
  TASK_VALIDATOR,
} from '../../wire/eventbus/payloads.ts';
import { Outcome, ResultSchema, TaskSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { ProgressSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import {
  Priority,
  TaskMessageSchema,
  TaskProgressSchema,
  TaskResultSchema,
  TaskStatus,
} from '../../wire/gen/eventbus/eventbus_pb.ts';

/*
 * Translates native messages for event bus subscribers.
 *
 * A message that came from the event bus is unwrapped, and arrives unchanged. Other payloads are converted: JSON objects
 * become Structs, other JSON and text become `{"value": …}`, and everything else becomes
 * `{"base64": …, "content_type": …}`.
 */

/** The progress of a task, as the broker forwards it. */
type ProgressInit = MessageInitShape<typeof ProgressSchema>;

/** Converts the `agenthub.v1.Task` in `message[start, end)` to an `eventbus.TaskMessage` for subscribers. */
export function taskMessageOf(message: Uint8Array, start: number, end: number, acceptedMs: number): Buffer {
  const original = payloadOf(message, start, end, 11, 14, TASK_TYPE_BYTES, TASK_VALIDATOR);
  if (original) return original;
  const task = fromBinary(TaskSchema, message.subarray(start, end));
  return translated(task.contentType, task.payload, TASK_VALIDATOR, (parameters) =>
    toBinary(
      TaskMessageSchema,
      create(TaskMessageSchema, {
        taskId: task.id,
        taskType: task.type,
        parameters,
        requesterAgentId: task.requester,
        responderAgentId: task.to === '*' ? '' : task.to,
        ...(task.deadlineMs > 0n ? { deadline: timestampFromMs(Number(task.deadlineMs)) } : {}),
        priority: Math.min(task.priority, Priority.CRITICAL) as Priority,
        metadata: structOf(task.headers),
        createdAt: timestampFromMs(Math.floor(acceptedMs)),
      }),
    ),
  );
}

/** Converts the `agenthub.v1.Result` in `message[start, end)` to an `eventbus.TaskResult` for subscribers. */
export function taskResultOf(message: Uint8Array, start: number, end: number): Buffer {
  const original = payloadOf(message, start, end, 8, 7, RESULT_TYPE_BYTES, RESULT_VALIDATOR);
  if (original) return original;
  const result = fromBinary(ResultSchema, message.subarray(start, end));
  return translated(result.contentType, result.payload, RESULT_VALIDATOR, (value) =>
    toBinary(
      TaskResultSchema,
      create(TaskResultSchema, {
        taskId: result.taskId,
        status: STATUS[result.outcome] ?? TaskStatus.UNSPECIFIED,
        result: value,
        errorMessage: result.error,
        executorAgentId: result.executor,
        completedAt: timestampFromMs(Number(result.finishedAtMs)),
        executionMetadata: structOf(result.headers),
      }),
    ),
  );
}

/** Converts progress to an `eventbus.TaskProgress` for subscribers. */
export function taskProgressOf(update: ProgressInit): Buffer {
  const payload = update.payload ?? new Uint8Array(0);
  if (update.contentType === PROGRESS_TYPE && isValid(PROGRESS_VALIDATOR, payload, 0, payload.length))
    return asBuffer(payload);
  return translated(update.contentType ?? '', payload, PROGRESS_VALIDATOR, (progressData) =>
    toBinary(
      TaskProgressSchema,
      create(TaskProgressSchema, {
        taskId: update.taskId ?? '',
        status: TaskStatus.IN_PROGRESS,
        progressMessage: update.message ?? '',
        progressPercentage: update.percent ?? 0,
        progressData,
        executorAgentId: update.executor ?? '',
        updatedAt: timestampFromMs(Number(update.updatedAtMs ?? 0n)),
      }),
    ),
  );
}

/** The event bus status for each outcome. The event bus has no status for an expired task. */
const STATUS: Readonly<Record<number, TaskStatus>> = {
  [Outcome.SUCCEEDED]: TaskStatus.COMPLETED,
  [Outcome.FAILED]: TaskStatus.FAILED,
  [Outcome.CANCELLED]: TaskStatus.CANCELLED,
  [Outcome.EXPIRED]: TaskStatus.FAILED,
  [Outcome.DELIVERED]: TaskStatus.COMPLETED,
};

/** The payload of a native message, if it has that content type and is well-formed. */
function payloadOf(
  message: Uint8Array,
  start: number,
  end: number,
  typeField: number,
  payloadField: number,
  contentType: Buffer,
  validator: MessageValidator,
): Buffer | undefined {
  const scanner = new Scanner();
  let is = false;
  let from = 0;
  let to = 0;
  scanner.open(message, start, end);
  while (scanner.next()) {
    if (scanner.field === typeField) is = contentType.equals(message.subarray(scanner.start, scanner.stop));
    else if (scanner.field === payloadField) {
      from = scanner.start;
      to = scanner.stop;
    }
  }
  return is && isValid(validator, message, from, to) ? asBuffer(message.subarray(from, to)) : undefined;
}

function isValid(validator: MessageValidator, message: Uint8Array, start: number, end: number): boolean {
  try {
    validator.check(message, start, end);
    return true;
  } catch {
    return false;
  }
}

/** Encodes a message with the payload as a Struct, or in base64 if that is not possible. */
function translated(
  contentType: string,
  payload: Uint8Array,
  validator: MessageValidator,
  encode: (struct: JsonObject | undefined) => Uint8Array,
): Buffer {
  if (payload.length === 0) return asBuffer(encode(undefined));
  if (/^application\/(.+\+)?json\b/i.test(contentType)) {
    try {
      const message = encode(objectOf(JSON.parse(asBuffer(payload).toString()) as JsonValue));
      validator.check(message, 0, message.length);
      return asBuffer(message);
    } catch {
      // The payload is not JSON, can't be held by a Struct, or is nested too deeply for some decoders.
    }
  } else if (/^text\//i.test(contentType) && isUtf8(payload))
    return asBuffer(encode({ value: asBuffer(payload).toString() }));
  return asBuffer(encode({ base64: asBuffer(payload).toString('base64'), content_type: contentType }));
}

function objectOf(value: JsonValue): JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value) ? value : { value };
}

function structOf(headers: Readonly<Record<string, string>>): JsonObject | undefined {
  return Object.keys(headers).length === 0 ? undefined : { ...headers };
}
