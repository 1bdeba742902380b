/** The options `retry` and `timeoutMs` of steps. Pure. */
import { backoff } from '../../std/backoff.ts';
import { messageOf } from '../../std/errors.ts';
import { checkOptionNames, checkTimeout, clampMs, count, invalidField, optionNames } from '../base/checks.ts';
import { MAX_LOCAL_DELAY_MS } from './time-limits.ts';

/** How often a step is tried, and how long it waits between its tries. */
export interface RetryOptions {
  /** The number of tries, including the first. Default: 5. */
  readonly maxAttempts?: number | undefined;
  /** The delay before the second try. It doubles with each try, and jitter reduces it by up to half. Default: 1 s. */
  readonly backoffMs?: number | undefined;
  /** The longest delay. Default: 60 s, or `backoffMs` if that is longer. */
  readonly maxBackoffMs?: number | undefined;
  /**
   * For so long, the errors of an unavailable service postpone the task, and don't count as tries. If it is set, a request
   * that the service has refused as invalid is not repeated. Default: 0.
   */
  readonly outageMs?: number | undefined;
}

/** The `retry` for a call of a model: it waits for up to an hour while the provider is unavailable. */
export const OUTAGE_RETRY: RetryOptions = Object.freeze({ outageMs: 3_600_000 });

/** The options of a step that a worker or a connection can set for all its steps. */
export interface StepDefaults {
  /**
   * Runs the body again after an error, so that the handler gets only a final error. A number is `maxAttempts`. Default:
   * five tries for the handler's own steps, or the task's `maxAttempts` if that is lower; false for the steps of an adapter.
   */
  readonly retry?: boolean | number | RetryOptions | undefined;
  /**
   * Milliseconds after which a try fails with an error of the type `StepTimeout`. That error is final unless the body stops
   * with an error within a second, so pass its `signal` on. Default: `Infinity`.
   */
  readonly timeoutMs?: number | undefined;
}

/** Validated {@link RetryOptions}. */
export type RetryPolicy = Readonly<Record<keyof RetryOptions, number>>;

const DEFAULT_TRIES = 5;
const RETRY_NAMES = optionNames<RetryOptions>({
  maxAttempts: true,
  backoffMs: true,
  maxBackoffMs: true,
  outageMs: true,
});
const DEFAULT_NAMES = optionNames<StepDefaults>({ retry: true, timeoutMs: true });

/** The tries of a step without the option `retry`. */
export function defaultTriesOf(task: { readonly maxAttempts: number | undefined }): number {
  return Math.min(DEFAULT_TRIES, task.maxAttempts ?? Infinity);
}

/** Undefined if the step is not retried. @throws HubError `invalid`, naming the field. */
export function retryPolicyOf(retry: StepDefaults['retry'], field = 'retry'): RetryPolicy | undefined {
  if (retry === undefined || retry === false) return undefined;
  if (retry === true) return retryPolicyOf({});
  if (typeof retry === 'number') return retryPolicyOf({ maxAttempts: retry }, field);
  checkOptionNames(retry, RETRY_NAMES, field);
  const {
    maxAttempts = DEFAULT_TRIES,
    backoffMs = 1_000,
    maxBackoffMs = Math.max(60_000, backoffMs),
  } = retry;
  if (maxAttempts !== Infinity) count(maxAttempts, `${field}.maxAttempts`, 1);
  checkTimeout(backoffMs, `${field}.backoffMs`);
  checkTimeout(maxBackoffMs, `${field}.maxBackoffMs`);
  checkTimeout(retry.outageMs, `${field}.outageMs`);
  return { maxAttempts, backoffMs, maxBackoffMs, outageMs: retry.outageMs ?? 0 };
}

/**
 * The milliseconds between the failed try with the number `attempt` and the next one. Jitter never makes a long delay
 * local, because only a suspended task can move away from a broken worker.
 */
export function delayAfter(
  attempt: number,
  { backoffMs, maxBackoffMs }: RetryPolicy,
  random01: number,
): number {
  const longest = clampMs(backoff(attempt, { initialMs: backoffMs, maxMs: maxBackoffMs }, 0));
  const shortest = Math.max(longest / 2, longest > MAX_LOCAL_DELAY_MS ? MAX_LOCAL_DELAY_MS + 1 : 0);
  return clampMs(longest - (longest - shortest) * random01);
}

/** Checks a timeout. The time until a recorded deadline is negative in later runs, and counts as 0. */
export function timeoutOf(ms: number | undefined, field = 'timeoutMs'): number {
  if (ms === undefined) return Infinity;
  if (typeof ms !== 'number' || Number.isNaN(ms))
    throw invalidField(field, `must be milliseconds, not ${messageOf(ms)}`);
  return Math.max(0, ms);
}

/** Validates the option `steps`, and completes it with outer defaults. @throws HubError `invalid`, naming the field. */
export function stepDefaultsOf(given: StepDefaults = {}, outer: StepDefaults = {}): StepDefaults {
  checkOptionNames(given, DEFAULT_NAMES, 'steps');
  retryPolicyOf(given.retry, 'steps.retry');
  checkTimeout(given.timeoutMs, 'steps.timeoutMs');
  return { retry: given.retry ?? outer.retry, timeoutMs: given.timeoutMs ?? outer.timeoutMs };
}
