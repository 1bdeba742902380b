import { create, toBinary } from '@bufbuild/protobuf';
import type { TaskRecord } from '../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { TaskRecordSchema, TaskRecordsSchema } from '../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { Outcome } from '../../src/wire/gen/agenthub/v1/task_pb.ts';

/** The searchable fields of an ended task. */
export interface SummaryFields {
  id?: string;
  mailbox?: string;
  type?: string;
  requester?: string;
  executor?: string;
  contextId?: string;
  headers?: Record<string, string>;
  outcome?: Outcome;
  endedMs?: number;
  payload?: string;
  result?: string;
  error?: string;
}

/** The summary of an ended task, as the broker adds it to the search index. By default the task has just succeeded. */
export function summary(fields: SummaryFields = {}): TaskRecord {
  const {
    id = 'task',
    mailbox: to = 'type:ocr',
    type = '',
    requester = '',
    contextId = '',
    headers = {},
  } = fields;
  const { executor = '', outcome = Outcome.SUCCEEDED, endedMs = Date.now(), error = '' } = fields;
  const payload = new TextEncoder().encode(fields.payload);
  const result = new TextEncoder().encode(fields.result);
  return create(TaskRecordSchema, {
    task: { id, to, type, requester, contextId, headers, payload },
    result: {
      taskId: id,
      to,
      outcome,
      executor,
      error,
      payload: result,
      attempts: 1,
      finishedAtMs: BigInt(endedMs),
    },
    acceptedAtMs: BigInt(endedMs),
    payloadBytes: payload.length,
    resultBytes: result.length,
  });
}

/** Serializes summaries for `SearchIndex.add`. */
export function batchOf(records: TaskRecord[]): Uint8Array {
  return toBinary(TaskRecordsSchema, create(TaskRecordsSchema, { records }));
}
