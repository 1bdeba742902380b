/** The results of sub-tasks that are too large to send or to keep. The SDKs upload and download them unnoticed. */
import { buffer } from 'node:stream/consumers';
import { TaskResult, wireResultOf } from '../tasks/messages.ts';

const HEADER = 'agenthub-auto-upload';
/** The broker keeps no larger result. */
const MAX_KEPT_BYTES = 3 * 1024 * 1024;
/** The limits include the media type and the trace headers. */
const ENVELOPE_BYTES = 1024;

/** The headers of a result that the SDK has uploaded by itself. */
export const AUTO_UPLOAD_HEADERS = { [HEADER]: '1' };

/** Whether a sub-task's result of this size must be uploaded, and can be. */
export function needsUpload(
  bytes: number,
  limits: { readonly taskBytes: number; readonly payloadBytes: number },
): boolean {
  const maxBytes = Math.min(limits.taskBytes, MAX_KEPT_BYTES);
  return bytes > maxBytes - Math.min(ENVELOPE_BYTES, maxBytes / 4) && bytes <= limits.payloadBytes;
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
