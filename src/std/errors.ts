import { inspect, types } from 'node:util';

/**
 * Every kind of error that AgentHub reports, in one table.
 *
 * `grpc` is the status code of the response (https://grpc.io/docs/guides/status-codes/), `exit` is the exit code of the
 * command line, and `retry` says whether the same call may succeed later, unchanged.
 */
export const ERRORS = {
  invalid: { grpc: 3, exit: 2, retry: false },
  not_found: { grpc: 5, exit: 4, retry: false },
  conflict: { grpc: 6, exit: 5, retry: false },
  precondition: { grpc: 9, exit: 5, retry: false },
  unauthenticated: { grpc: 16, exit: 6, retry: false },
  permission: { grpc: 7, exit: 6, retry: false },
  exhausted: { grpc: 8, exit: 7, retry: true },
  unavailable: { grpc: 14, exit: 7, retry: true },
  aborted: { grpc: 10, exit: 7, retry: true },
  deadline: { grpc: 4, exit: 8, retry: true },
  cancelled: { grpc: 1, exit: 8, retry: false },
  unimplemented: { grpc: 12, exit: 1, retry: false },
  corrupt: { grpc: 15, exit: 9, retry: false },
  internal: { grpc: 13, exit: 1, retry: false },
} as const;

/** The name of a row in {@link ERRORS}. */
export type ErrorCode = keyof typeof ERRORS;

/** Details that help a caller act on an error. A {@link HubError} satisfies this interface. */
export interface ErrorDetails {
  /** The invalid input field, as the caller spelled it: `task.id`, `--data-dir`. */
  readonly field?: string | undefined;
  /** The limit that was reached, by its configuration name: `limits.mailboxDepth`. */
  readonly limit?: string | undefined;
  /** Milliseconds to wait before a retry makes sense. */
  readonly retryAfterMs?: number | undefined;
  /** The error that caused this one. */
  readonly cause?: unknown;
}

/** AgentHub's only error class. The message says what happened and what to do about it. */
export class HubError extends Error {
  override readonly name = 'HubError';
  /** The kind of error, for programs to act on. */
  readonly code: ErrorCode;
  /** The invalid input field, such as `task.id`. */
  readonly field: string | undefined;
  /** The limit that was reached, by its configuration name. */
  readonly limit: string | undefined;
  /** Milliseconds to wait before a retry makes sense. */
  readonly retryAfterMs: number | undefined;

  constructor(code: ErrorCode, message: string, details: ErrorDetails = {}) {
    super(message, details.cause === undefined ? undefined : { cause: details.cause });
    this.code = code;
    this.field = details.field;
    this.limit = details.limit;
    this.retryAfterMs = details.retryAfterMs;
  }
}

/**
 * The error for a limit that was reached; `name` is its configuration key. Without `retryAfterMs`, a retry makes no
 * sense.
 */
export function limitReached(name: string, message: string, retryAfterMs?: number): HubError {
  return new HubError('exhausted', `${message} (${name})`, { limit: name, retryAfterMs });
}

/** The error for an input field with an invalid value. */
export function invalid(field: string, problem: string): HubError {
  return new HubError('invalid', `${field}: ${problem}`, { field });
}

/** Whether the same call may succeed later, unchanged. */
export function retryable(error: unknown): boolean {
  return error instanceof HubError && ERRORS[error.code].retry;
}

/** Resolves with `undefined` instead of rejecting with one of these errors. */
export async function unless<T>(codes: readonly ErrorCode[], call: Promise<T>): Promise<T | undefined> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof HubError && codes.includes(error.code)) return undefined;
    throw error;
  }
}

const isNativeError = (Error as { isError?: (value: unknown) => boolean }).isError ?? types.isNativeError;

/** Whether the value is an error of any realm. Replaces `Error.isError`, which Node 22 lacks. */
export function isError(value: unknown): value is Error {
  // The reason of an abort is a DOMException, which is no native error on Node 22. A proxy could throw.
  return isNativeError(value) || (!types.isProxy(value) && value instanceof DOMException);
}

/** The human-readable message of `error`. Any value can be thrown, so it need not be an `Error` or have a message. */
export function messageOf(error: unknown): string {
  try {
    const message: unknown =
      typeof error === 'object' && error !== null && 'message' in error ? error.message : error;
    return typeof message === 'string' ? message : inspect(message, { breakLength: Infinity });
  } catch {
    return 'a value without a printable message was thrown';
  }
}

/** Truncates an error message from a worker to 4096 characters. */
export function truncateMessage(error: string): string {
  return error.length > 4096 ? `${error.slice(0, 4096)}…` : error;
}

/** Returns `error` itself if it is a {@link HubError}, otherwise an `internal` error that wraps it. */
export function toHubError(error: unknown): HubError {
  if (error instanceof HubError) return error;
  return new HubError('internal', messageOf(error), { cause: error });
}
