import {
  ContentTypeNotSupportedError,
  ExtensionSupportRequiredError,
  isRestError,
  RequestMalformedError,
  UnsupportedOperationError,
} from '@a2a-js/sdk/errors';
import { PermanentError, RetryLater } from '../client/tasks/failures.ts';
import { messageOf } from '../std/errors.ts';
import { Unavailable } from './server-fetch.ts';

const REFUSALS = [
  ContentTypeNotSupportedError,
  ExtensionSupportRequiredError,
  RequestMalformedError,
  UnsupportedOperationError,
];
const REFUSING_STATUSES = new Set([400, 413, 415, 422]);
const PAUSE_MS = 1_000;

/**
 * What a handler throws after a failed call of the server. An unavailable server costs the task no attempt, unless
 * the server went down during this delivery: the task may be what has crashed it.
 *
 * @param holdMailbox whether a 429 holds the mailbox. Other failures may concern only this replica of the server.
 */
export function failureOfCall(error: unknown, hadContact: boolean, holdMailbox = false): Error {
  if (error instanceof Unavailable && !(error.isDown && hadContact))
    return new RetryLater(error.retryAfterMs ?? PAUSE_MS, `the A2A server is unavailable: ${error.message}`, {
      holdMailbox: holdMailbox && error.isRateLimited,
    });
  return withoutStack(new Error(`the call of the A2A server failed: ${messageOf(error)}`));
}

/** The error for a message that the server would refuse again; undefined after any other failure. */
export function refusalIn(error: unknown): Error | undefined {
  // The SDK wraps an error that arrives within a stream.
  const cause =
    Error.isError(error) && REFUSALS.some((kind) => error.cause instanceof kind) ? error.cause : error;
  const isRefusal = REFUSALS.some((kind) => cause instanceof kind) || REFUSING_STATUSES.has(statusOf(cause));
  return isRefusal
    ? permanentFailure('the A2A server has refused the message', withoutStack(new Error(messageOf(cause))))
    : undefined;
}

/** Fails a task without a retry. End users get the message, and not the cause. */
export function permanentFailure(message: string, cause?: Error): Error {
  return withoutStack(new PermanentError(message, cause && { cause }));
}

/** The SDK has the status of an HTTP error without an A2A body only in its message. */
function statusOf(error: unknown): number {
  return isRestError(error)
    ? error.statusCode
    : Number(/^HTTP error [^:]*: (\d{3}) /.exec(messageOf(error))?.[1]);
}

/** A dead letter would show the stack trace of the sidecar, which says nothing about the server. */
function withoutStack(error: Error): Error {
  error.stack = '';
  return error;
}
