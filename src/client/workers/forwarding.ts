import { Content } from '../values/content.ts';
import { PermanentError } from '../tasks/failures.ts';
import { Body, TaskResult } from '../tasks/messages.ts';
import { BytesResult, CONVERTED_HEADER } from '../values/payload.ts';
import { upload } from '../values/upload.ts';

/**
 * Replaces a received task, result or content by its payload, so that a handler can pass it on. Returns other values as
 * they are.
 *
 * @throws PermanentError for the result of a task that has not succeeded, which would be reported as a success.
 */
export function forwarded(value: unknown): unknown {
  if (!(value instanceof Body || value instanceof Content)) return value;
  if (value instanceof TaskResult && value.outcome !== 'succeeded' && value.outcome !== 'delivered')
    throw new PermanentError(
      `the handler has returned the result of task ${value.taskId}, which has not succeeded: ${value.error}`,
    );
  const { contentType } = value;
  return value instanceof Body && value.uploaded
    ? upload(value.open(), { contentType })
    : new BytesResult(
        value.payload,
        contentType,
        value instanceof TaskResult && CONVERTED_HEADER in value.headers,
      );
}
