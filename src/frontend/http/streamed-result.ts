/** Gives callers that read one document the output of an agent that streams its answer. */
import { create } from '@bufbuild/protobuf';
import type { Client, TaskClient } from '../../api/client.ts';
import type { TaskAddress } from '../../core/task-name.ts';
import { HubError } from '../../std/errors.ts';
import type { GetTaskRequest, GetTaskResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { ReadEventsRequestSchema, TaskState } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Ended } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { EndedSchema } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { ResultSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { pagesOf } from '../../wire/native/streams/step-reader.ts';
import { answersWithOutput, OutputFold, payloadOfParts } from '../../wire/native/tasks/task-answer.ts';
import type { ContentDocument } from './documents/content.ts';
import { payloadDocument } from './documents/content.ts';
import { journalOf } from './journal.ts';

/** A task with its answer. */
export interface TaskWithOutput extends GetTaskResponse {
  /** Set if the task has succeeded, and its answer is missing, so that nobody takes that for an empty one. */
  readonly incomplete?: true;
}

/** Gets a task. If its record has an empty result, the task's output takes the place of that result. */
export async function getTaskWithOutput(
  client: TaskClient,
  request: GetTaskRequest,
  signal: AbortSignal,
): Promise<TaskWithOutput> {
  // The call qualifies the names in its request.
  const response = await client.getTask({ ...request });
  const { record } = response;
  if (response.task?.state === TaskState.SUCCEEDED && !record && !response.result)
    return { ...response, incomplete: true };
  if (!record?.result || record.eventCount === 0 || record.resultBytes > 0) return response;
  const end = await endWithOutput(client, request, create(EndedSchema, { result: record.result }), signal);
  if (end.incomplete) return { ...response, incomplete: true };
  const result = end.result!;
  return { ...response, record: { ...record, result, resultBytes: result.payload.length } };
}

/** The end of a task, with the task's output in place of an empty result. */
export async function endWithOutput(
  client: TaskClient,
  { mailbox, taskId }: TaskAddress,
  end: Ended,
  signal: AbortSignal,
): Promise<Ended> {
  if (!answersWithOutput(end)) return end;
  const output = new OutputFold();
  for await (const page of client.events(create(ReadEventsRequestSchema, { mailbox, taskId }), signal))
    for (const event of page.events) {
      if (event.event.case === 'end') return output.answer(event.event.value);
      output.apply(event);
    }
  throw new HubError('unavailable', 'the broker is stopping; try again');
}

/** What a suspended task has streamed since its last input. Its question often refers to that output. */
export async function outputBeforeQuestion(
  client: Client,
  task: TaskAddress,
): Promise<ContentDocument | undefined> {
  let output = new OutputFold();
  for await (const { events } of pagesOf(journalOf(client, task)))
    for (const event of events) {
      if (event.event.case === 'input') output = new OutputFold();
      else output.apply(event);
    }
  const parts = output.parts();
  return parts.length === 0 ? undefined : payloadDocument(create(ResultSchema, payloadOfParts(parts)));
}
