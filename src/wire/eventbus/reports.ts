import type { MessageInitShape } from '@bufbuild/protobuf';
import { fromBinary } from '@bufbuild/protobuf';
import type { Timestamp } from '@bufbuild/protobuf/wkt';
import { timestampMs } from '@bufbuild/protobuf/wkt';
import { truncateMessage } from '../../std/errors.ts';
import { milliseconds } from '../codec/milliseconds.ts';
import type { ProgressSchema } from '../gen/agenthub/v1/task_pb.ts';
import { Outcome } from '../gen/agenthub/v1/task_pb.ts';
import type { TaskProgress, TaskResult } from '../gen/eventbus/eventbus_pb.ts';
import { TaskProgressSchema, TaskResultSchema, TaskStatus } from '../gen/eventbus/eventbus_pb.ts';
import type { ResultFields } from '../native/tasks/result.ts';
import { encodeResult } from '../native/tasks/result.ts';
import { PROGRESS_TYPE, PROGRESS_VALIDATOR, RESULT_TYPE_BYTES, RESULT_VALIDATOR } from './payloads.ts';
import { empty, LAST_SECOND, partOf } from './request.ts';

/** A result or a progress update that names its task by id, instead of a lease. */
interface Report<T> {
  readonly message: T;
  /** The serialized message. */
  readonly bytes: Buffer;
  /** The serialized publish request. Brokers of all releases forward a report to its owner in this form. */
  readonly request: Buffer;
}

/** The result of a task that is named by id. */
export type ResultReport = Report<TaskResult>;

/** The progress of a task that is named by id. */
export type ProgressReport = Report<TaskProgress>;

/**
 * Reads an `eventbus.PublishTaskResultRequest`.
 *
 * @throws HubError `invalid`, with the messages of the Go AgentHub.
 */
export function readResult(request: Buffer): ResultReport {
  const part = partOf(request, 'result');
  RESULT_VALIDATOR.check(part, 0, part.length);
  const message = fromBinary(TaskResultSchema, part);
  if (message.taskId === '') throw empty('task_id');
  // The native message repeats these fields beside the original message, and must still fit into a log record.
  message.errorMessage = truncateMessage(message.errorMessage);
  message.executorAgentId = truncateMessage(message.executorAgentId);
  return { message, bytes: part, request };
}

/** Reads an `eventbus.PublishTaskProgressRequest`. @throws HubError like {@link readResult}. */
export function readProgress(request: Buffer): ProgressReport {
  const part = partOf(request, 'progress');
  PROGRESS_VALIDATOR.check(part, 0, part.length);
  const message = fromBinary(TaskProgressSchema, part);
  if (message.taskId === '') throw empty('task_id');
  message.progressMessage = truncateMessage(message.progressMessage);
  message.executorAgentId = truncateMessage(message.executorAgentId);
  return { message, bytes: part, request };
}

/** The outcome of a task whose result has that status, or `UNSPECIFIED` if the status does not end it. */
export function outcomeOf(status: TaskStatus): Outcome {
  if (status === TaskStatus.COMPLETED) return Outcome.SUCCEEDED;
  if (status === TaskStatus.FAILED) return Outcome.FAILED;
  return status === TaskStatus.CANCELLED ? Outcome.CANCELLED : Outcome.UNSPECIFIED;
}

/** The serialized `agenthub.v1.Result` that contains a result of the event bus. */
export function nativeResult(
  { message, bytes }: ResultReport,
  { to, type, requester, now }: { to: string; type: string; requester: string; now: number },
): Buffer {
  const fields: ResultFields = {
    taskId: message.taskId,
    to,
    type,
    requester,
    outcome: outcomeOf(message.status),
    executor: message.executorAgentId,
    error: message.errorMessage,
    publicError: message.status === TaskStatus.FAILED ? message.errorMessage : '',
    attempts: 1,
    finishedAtMs: timeOf(message.completedAt, now),
    contextId: '',
  };
  return encodeResult(fields, resultPayloadOf(bytes));
}

/** Wraps a serialized `eventbus.TaskResult` as the payload of a native result. */
export function resultPayloadOf(result: Buffer): NonNullable<Parameters<typeof encodeResult>[1]> {
  return {
    bytes: Buffer.concat([result, RESULT_TYPE_BYTES]),
    payloadStart: 0,
    payloadEnd: result.length,
    contentTypeStart: result.length,
    contentTypeEnd: result.length + RESULT_TYPE_BYTES.length,
    headers: undefined,
  };
}

/** Converts event bus progress to native progress. */
export function nativeProgress(
  { message, bytes }: ProgressReport,
  { to, requester, now }: { to: string; requester: string; now: number },
): MessageInitShape<typeof ProgressSchema> {
  return {
    taskId: message.taskId,
    to,
    requester,
    executor: message.executorAgentId,
    percent: Math.min(100, Math.max(0, message.progressPercentage)),
    message: message.progressMessage,
    payload: bytes,
    contentType: PROGRESS_TYPE,
    updatedAtMs: milliseconds(timeOf(message.updatedAt, now)),
  };
}

/** A time in Unix milliseconds. A missing or out-of-range Timestamp, such as nanoseconds given as seconds, is `now`. */
function timeOf(time: Timestamp | undefined, now: number): number {
  return time && time.seconds <= LAST_SECOND ? Math.max(0, timestampMs(time)) : now;
}
