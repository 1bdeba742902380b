import { bareName } from '../../../core/namespace.ts';
import type { ResultPayload } from '../../../wire/native/tasks/result.ts';
import { outputText } from '../../../wire/native/tasks/result.ts';
import type { FailedAttempt } from '../../../wire/records/failure-list.ts';
import { writeFailure } from '../../../wire/records/failure-text.ts';
import type { LeaseTable } from '../queues/lease-table.ts';

/** The executor of a failed task, and what it returned. */
export interface Failure {
  readonly executor: string;
  readonly payload: ResultPayload | undefined;
  /** The stack trace of a failure. */
  readonly stack?: string;
  /** See `agenthub.v1.Result.public_error`. */
  readonly publicError?: string;
}

/** The failure of a task that no worker has reported. */
export const NO_EXECUTOR: Failure = { executor: '', payload: undefined };

/** Describes the failure of the current attempt. Call while its lease still exists. */
export function failedAttempt(
  leaseTable: LeaseTable,
  slot: number,
  error: string,
  now: number,
  by: Failure,
): FailedAttempt {
  const executor = bareName(by.executor || (leaseTable.isLeased(slot) ? leaseTable.executor(slot) : ''));
  return { attempt: leaseTable.attempts(slot) + 1, at: now, executor, error, stack: by.stack ?? '' };
}

/** The text of a dead letter. Its error includes the payload of the failure, if that is text. */
export function failureText(
  { error, executor, stack }: FailedAttempt,
  { payload, publicError }: Failure,
): string {
  const details = payload ? outputText(payload) : '';
  const message = [error, details].filter((part) => part !== '').join('\n');
  return writeFailure({ error: message, executor, stack, publicError });
}
