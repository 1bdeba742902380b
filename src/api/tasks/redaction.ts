/** Removes the details of failures that a reader of a task's output may not see. */
import { toBinary } from '@bufbuild/protobuf';
import type { Permissions } from '../../auth/policy/permissions.ts';
import { deadMailbox, sourceMailbox } from '../../core/mailbox-name.ts';
import { bareName } from '../../core/namespace.ts';
import { asBuffer } from '../../wire/codec/bytes.ts';
import { decode } from '../../wire/codec/decode.ts';
import type { GetTaskResponse, TaskView } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { ReadEventsResponseSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { AttemptFailure, StreamEvent, TaskRecord } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Result } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { Outcome, ResultSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { Delivery } from '../../wire/native/frames/delivery.ts';
import { EventPage } from '../../wire/native/streams/event-page.ts';
import { hasStepEvent } from '../../wire/native/streams/step-events.ts';
import { readOutcome } from '../../wire/native/tasks/result.ts';

/**
 * How much a reader learns about the failures of a task.
 *
 * - `owner`, who may read the mailbox: everything.
 * - `agent`: the texts of errors, but no stack traces, fields of errors, warnings or reasons for holds.
 * - `end user`: only the message of a permanent error.
 */
export type Reader = 'owner' | 'agent' | 'end user';

/** What an end user gets instead of an error's text. */
const FIXED_ERRORS: Partial<Record<number, string>> = {
  [Outcome.FAILED]: 'the task has failed',
  [Outcome.CANCELLED]: 'the task was cancelled',
  [Outcome.EXPIRED]: 'the task has expired',
};

/** The principal as a reader of a task with these qualified names. The holder of a task token is always an end user. */
export function readerOf(permissions: Permissions, mailbox: string, requester: string): Reader {
  if (!permissions.limited) return 'owner';
  const source = sourceMailbox(mailbox);
  if ([source, deadMailbox(source)].some((resource) => permissions.may({ verb: 'read', resource })))
    return 'owner';
  const isOwnTask = requester !== '' && bareName(requester) === permissions.ownRequester;
  return isOwnTask && !permissions.hasManageRule(source) ? 'end user' : 'agent';
}

/** Changes the response in place, and returns it. */
export function redactResponse(response: GetTaskResponse, reader: Reader): GetTaskResponse {
  if (reader === 'owner') return response;
  const { task, wait, result, record } = response;
  if (task) redactView(task, reader);
  if (wait && reader === 'end user') wait.error = '';
  if (result) redactResult(result, reader);
  if (record) redactRecord(record, reader);
  response.failures = redactedFailures(response.failures, reader);
  return response;
}

/** Changes the view in place. */
export function redactView(view: TaskView, reader: Reader): void {
  if (reader === 'owner') return;
  view.deadStack = '';
  view.replayWarnings = [];
  view.hold &&= { ...view.hold, reason: '' };
  if (reader === 'agent' || view.deadReason === '') return;
  const hasExpired = view.deadReason === 'deadline' || view.deadReason === 'retention';
  view.deadError = view.deadPublicError || FIXED_ERRORS[hasExpired ? Outcome.EXPIRED : Outcome.FAILED]!;
}

/** Changes the record in place. */
export function redactRecord(record: TaskRecord, reader: Reader): void {
  if (reader === 'owner') return;
  record.failures = redactedFailures(record.failures, reader);
  record.replayWarnings = [];
  if (reader === 'end user') for (const node of record.ledger?.nodes ?? []) node.key = '';
  if (record.result && redactResult(record.result, reader)) record.resultBytes = 0;
}

/** The page itself if it has nothing to hide, and otherwise a copy, because readers share pages. */
export function redactedPage(page: EventPage, reader: Reader): EventPage {
  if (reader === 'owner' || !(page.isLast || hasStepEvent(page.bytes)) || !page.events.some(isFailure))
    return page;
  const response = decode(ReadEventsResponseSchema, page.bytes);
  for (const { event } of response.events) {
    if (event.case === 'end' && event.value.result) redactResult(event.value.result, reader);
    if (event.case !== 'step' || !event.value.error) continue;
    const { error } = event.value;
    event.value.error = reader === 'agent' ? { ...error, fields: '' } : undefined;
  }
  const bytes = asBuffer(toBinary(ReadEventsResponseSchema, response));
  return new EventPage(page.firstNumber, page.count, page.isLast, bytes);
}

/** Replaces the bytes of a result for an end user, whose names are still qualified. */
export function redactDelivery(delivery: Delivery, permissions: Permissions): void {
  if (!delivery.isResult || permissions.ownRequester === '') return;
  const bytes = delivery.bytes.subarray(delivery.start, delivery.end);
  if (!(readOutcome(bytes) in FIXED_ERRORS)) return;
  const result = decode(ResultSchema, bytes);
  redactResult(result, readerOf(permissions, result.to, result.requester));
  delivery.bytes = toBinary(ResultSchema, result);
  delivery.start = 0;
  delivery.end = delivery.bytes.length;
}

/** Returns whether the result has lost its payload, which describes the failure as the error does. */
function redactResult(result: Result, reader: Reader): boolean {
  const fixedError = FIXED_ERRORS[result.outcome];
  if (reader !== 'end user' || fixedError === undefined) return false;
  result.error = result.publicError || fixedError;
  if (result.publicError !== '') return false;
  Object.assign(result, { payload: new Uint8Array(0), contentType: '', payloadRef: undefined });
  return true;
}

function redactedFailures(failures: readonly AttemptFailure[], reader: Reader): AttemptFailure[] {
  return reader === 'end user' ? [] : failures.map((failure) => ({ ...failure, stack: '' }));
}

function isFailure({ event }: StreamEvent): boolean {
  if (event.case === 'step') return event.value.error !== undefined;
  return event.case === 'end' && (event.value.result?.outcome ?? 0) in FIXED_ERRORS;
}
