/**
 * Decides which failed calls run again after a scope has ended with an error. Pure.
 *
 * All SDKs have this table, and test it with test/conformance/sdk/failure-table.json.
 */

/** What is known about a recorded error when its scope ends. */
export interface FailureFacts {
  /** `step` has no retry policy, and `final` has had its last try. `timeout` is that of a question. */
  readonly kind: 'step' | 'final' | 'subtask' | 'timeout' | 'cancellation';
  /** The scope's error is this error, contains it, or comes from the same outage or budget. */
  readonly isThrown: boolean;
  /** Any call has followed the error, in this run or in an earlier one. */
  readonly isHandled: boolean;
  readonly hasLaterWait: boolean;
  /** A step or a sub-task has followed the error, and may have undone earlier work. */
  readonly mayBeCompensated: boolean;
}

/** How a scope has ended. */
export interface ScopeEnd {
  readonly isPermanent: boolean;
  /** Whether its error is the refusal by a budget. */
  readonly isOverBudget: boolean;
  /** Whether the scope can write a `ReplayPlan`, which only a handler can. */
  readonly canPlan: boolean;
}

/** What happens to a failed call. */
export interface FailureDecision {
  /** `retry`: in the next attempt or try. `replay`: only when the dead letter is replayed. */
  readonly runsAgain: 'never' | 'retry' | 'replay';
  /** A replay of the dead letter needs a confirmation. */
  readonly needsConfirmation: boolean;
}

/** Returns a decision for each failure. The failures are in the order in which the scope has got them. */
export function decideFailures(failures: readonly FailureFacts[], end: ScopeEnd): FailureDecision[] {
  const suspect = suspectOf(failures, end);
  return failures.map((failure) => {
    const wanted = failure === suspect ? 'replay' : whenToRunAgain(failure, end);
    const runsAgain = wanted === 'replay' && !end.canPlan ? 'never' : wanted;
    const needsConfirmation = failure.mayBeCompensated && runsAgain !== 'never';
    return { runsAgain, needsConfirmation };
  });
}

/** Whether the failure has ended the scope. A replay asks a question again after its timeout, but a retry does not. */
export function isCause({ kind, isThrown, isHandled }: FailureFacts, { isPermanent }: ScopeEnd): boolean {
  return (isThrown || !isHandled) && (kind !== 'timeout' || isPermanent);
}

function whenToRunAgain(failure: FailureFacts, end: ScopeEnd): FailureDecision['runsAgain'] {
  // Example: the first model fails, and a second one answers. Every run must take that fallback.
  if (!isCause(failure, end)) return 'never';
  // Example: reserve; charge fails; release. A later run skips `reserve`, so it would charge for a released seat.
  return failure.kind === 'final' || failure.mayBeCompensated ? 'replay' : 'retry';
}

/** Example: charge fails; a step reports that; the handler throws an error of its own. A replay must charge again. */
function suspectOf(failures: readonly FailureFacts[], end: ScopeEnd): FailureFacts | undefined {
  const errors = failures.filter(({ kind }) => kind !== 'cancellation');
  if (end.isOverBudget || errors.some((failure) => isCause(failure, end))) return undefined;
  if (failures.some(({ kind, isThrown }) => kind === 'cancellation' && isThrown)) return undefined;
  const last = errors.findLast(({ kind }) => kind !== 'timeout');
  return last?.hasLaterWait ? undefined : last;
}
