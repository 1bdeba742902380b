import { HubError } from '../std/errors.ts';
import type { Append } from './log.ts';

/** The limit for the size of a record: 8 MiB, which managed NATS services accept, too. */
export const MAX_RECORD_BYTES = 8 * 1024 * 1024;

/**
 * Returns the error with which a shard must refuse `append`, or undefined. `lastOwner` is the sequence number of the
 * last accepted owner record, or 0.
 *
 * The check runs when the append is made, so a record that is not yet on disk already fences a former owner.
 */
export function checkAppend(append: Append, lastOwner: number, maxRecordBytes: number): HubError | undefined {
  const { bytes, expectedOwner, subject } = append;
  if (bytes.length > maxRecordBytes) {
    return new HubError(
      'invalid',
      `a record of ${bytes.length} bytes exceeds the log's limit of ${maxRecordBytes} bytes; split it`,
      { limit: 'maxRecordBytes' },
    );
  }
  if (expectedOwner === undefined) return undefined;
  if (subject !== 'owner') {
    return new HubError('invalid', 'only owner records can be conditional; leave out expectedOwner', {
      field: 'expectedOwner',
    });
  }
  if (expectedOwner === lastOwner) return undefined;
  return new HubError(
    'aborted',
    `the last owner record is ${lastOwner}, not ${expectedOwner}: another owner has written; release the shard`,
  );
}

/** The error for an append that would exceed the store's limit. */
export function logFullError(message: string, limit: string): HubError {
  return new HubError('exhausted', message, { limit, retryAfterMs: 1000 });
}

/** The error for an append after {@link Log.close}. */
export function logClosedError(): HubError {
  return new HubError('unavailable', 'the log is closed: the broker is stopping; retry with another one', {
    retryAfterMs: 1000,
  });
}
