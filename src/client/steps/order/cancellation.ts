import type { Entry } from '../journal/hand-overs.ts';
import type { Outcome } from './call.ts';

/** The outcome of a call whose signal was aborted. */
export function cancellationBy(signal: AbortSignal, error: unknown, afterMs: number): Outcome {
  const timedOut = (signal.reason as Partial<Error> | null)?.name === 'TimeoutError';
  return { kind: 'cancelled', error, afterMs, timedOut };
}

/** If an earlier run has cancelled the call: an aborted signal with a reason of the same kind. */
export function recordedSignalOf(entry: Entry | undefined): AbortSignal | undefined {
  if (entry?.cancelledAfterMs === undefined) return undefined;
  const timeout = entry.timedOut
    ? new DOMException('The operation was aborted due to timeout', 'TimeoutError')
    : undefined;
  return AbortSignal.abort(timeout);
}

/** Whether the signal comes from `AbortSignal.timeout`. Node has no public property for that, so this is best effort. */
export function hasTimer(signal: AbortSignal): boolean {
  return Object.getOwnPropertySymbols(signal).some(
    (key) => key.description === 'kTimeout' && Reflect.get(signal, key) === true,
  );
}
