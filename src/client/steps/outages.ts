/** Decides what follows a failed try of a step, which depends on whether a service is unavailable. Pure. */
import type { Role } from './call-name.ts';
import type { Tries } from './journal.ts';
import type { RetryPolicy } from './retry-policy.ts';
import type { Diagnosis } from './service-errors.ts';
import { diagnose, OTHER } from './service-errors.ts';

/** The option with which an adapter marks its steps. */
export const ROLE = Symbol.for('agenthub.stepRole');

/** Explains a final {@link EscapedOutage}. */
export const COMPENSATED =
  'the task does not wait for the end of the outage, because steps or sub-tasks have followed the error, and may have ' +
  'undone earlier work; to wait first, run the agent inside a step with retry: OUTAGE_RETRY';

/** Explains `Scope.isFinal`. */
export const NOT_RETRIED =
  'the task is not retried, because steps or sub-tasks have followed the error, and may have undone earlier work; ' +
  'set retry on the step that has failed';

/** The error of an unavailable model has ended a handler or the body of a step. */
export interface EscapedOutage {
  readonly retryAfterMs: number;
  /** Whether the handler may have compensated for the error. */
  readonly isFinal: boolean;
}

/** A step tries an unavailable service again in a later delivery. See `agenthub.v1.Released`. */
export interface OutageDelay {
  readonly afterMs: number;
  readonly error: string;
}

/** The error of a tool, or of a step with an ordinary `retry`, is no outage. */
export function diagnoseTry(
  error: unknown,
  escaped: EscapedOutage | undefined,
  { role, retry }: { readonly role?: Role | undefined; readonly retry: RetryPolicy | undefined },
  nowMs: number,
): Diagnosis {
  if (escaped) return { kind: 'outage', retryAfterMs: escaped.retryAfterMs };
  return role === 'model' || (role === undefined && retry?.outageMs) ? diagnose(error, nowMs) : OTHER;
}

/** Whether the step still waits for the service. */
export function isWithinOutage({ outageMs }: RetryPolicy, { outageLastedMs = 0 }: Tries): boolean {
  return outageLastedMs < outageMs;
}
