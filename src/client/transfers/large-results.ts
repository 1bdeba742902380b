/** The kept results, and those of sub-tasks, that are too large to send or to keep. The SDKs upload and download them unnoticed. */
import { buffer } from 'node:stream/consumers';
import { fromBinary } from '@bufbuild/protobuf';
import { TaskSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { Delivery } from '../connection/delivery.ts';
import { TaskResult, wireResultOf } from '../tasks/messages.ts';

const HEADER = 'agenthub-auto-upload';
/** The broker keeps no larger result. */
const MAX_KEPT_BYTES = 3 * 1024 * 1024;
/** The limits include the media type and the trace headers. */
const ENVELOPE_BYTES = 1024;

/** The headers of a result that the SDK has uploaded by itself. */
export const AUTO_UPLOAD_HEADERS = { [HEADER]: '1' };

/** Whether the result of the delivered task must be uploaded if it has this size, and can be. */
export function needsUpload(
  { frame, start, end }: Delivery,
  bytes: number,
  limits: { readonly taskBytes: number; readonly payloadBytes: number },
): boolean {
  const maxBytes = Math.min(limits.taskBytes, MAX_KEPT_BYTES);
  if (bytes <= maxBytes - Math.min(ENVELOPE_BYTES, maxBytes / 4) || bytes > limits.payloadBytes) return false;
  const { parent, keepResult, noReply } = fromBinary(TaskSchema, frame.subarray(start, end));
  // With `no_reply`, the reader is no SDK that would download the result.
  return parent !== undefined || (keepResult && !noReply);
}

/** Whether the handler has returned the result in memory, and its SDK has uploaded it. */
export function isAutoUploaded(result: TaskResult): boolean {
  return HEADER in result.headers && result.uploaded;
}

/** Downloads such a result, and passes it to `finish`. */
export async function downloaded(
  result: TaskResult,
  finish = (whole: TaskResult): TaskResult | Promise<TaskResult> => whole,
): Promise<TaskResult> {
  const headers = Object.fromEntries(Object.entries(result.headers).filter(([name]) => name !== HEADER));
  return finish(
    new TaskResult({
      ...wireResultOf(result),
      headers,
      payloadRef: undefined,
      payload: await buffer(result.open()),
    }),
  );
}
