package agenthub

// The failure table decides which failed calls run again after a scope has ended with an error. All SDKs have this table, and
// test it with test/conformance/sdk/failure-table.json.

type failureKind string

const (
	// A step whose retry is off.
	failureStep failureKind = "step"
	// A step that has had its last try.
	failureFinal   failureKind = "final"
	failureSubtask failureKind = "subtask"
	// The timeout of a question.
	failureTimeout      failureKind = "timeout"
	failureCancellation failureKind = "cancellation"
)

// failureFacts is what is known about a recorded error when its scope ends.
type failureFacts struct {
	kind failureKind
	// The scope's error is this error, contains it, or comes from the same budget.
	isThrown bool
	// Any call has followed the error, in this run or in an earlier one.
	isHandled    bool
	hasLaterWait bool
	// A step or a sub-task has followed the error, and may have undone earlier work.
	mayBeCompensated bool
}

// scopeEnd is how a scope has ended.
type scopeEnd struct {
	isPermanent bool
	// Whether the scope can write a replay plan, which only a handler can.
	canPlan bool
	// Whether its error is the refusal by a budget.
	isOverBudget bool
}

type runsAgain string

const (
	runsNever runsAgain = "never"
	// In the next attempt or try.
	runsInRetry runsAgain = "retry"
	// Only when the dead letter is replayed.
	runsInReplay runsAgain = "replay"
)

// failureDecision is what happens to a failed call.
type failureDecision struct {
	runsAgain runsAgain
	// A replay of the dead letter needs a confirmation.
	needsConfirmation bool
}

// decideFailures returns a decision for each failure. The failures are in the order in which the scope has got them.
func decideFailures(failures []failureFacts, end scopeEnd) []failureDecision {
	suspect, decisions := suspectOf(failures, end), make([]failureDecision, len(failures))
	for i, failure := range failures {
		when := whenToRunAgain(failure, end)
		if i == suspect {
			when = runsInReplay
		}
		if when == runsInReplay && !end.canPlan {
			when = runsNever
		}
		decisions[i] = failureDecision{when, failure.mayBeCompensated && when != runsNever && end.canPlan}
	}
	return decisions
}

// isCause reports whether the failure has ended the scope. A replay asks a question again after its timeout, but a retry does not.
func isCause(failure failureFacts, end scopeEnd) bool {
	return (failure.isThrown || !failure.isHandled) && (failure.kind != failureTimeout || end.isPermanent)
}

func whenToRunAgain(failure failureFacts, end scopeEnd) runsAgain {
	switch {
	// Example: the first model fails, and a second one answers. Every run must take that fallback.
	case !isCause(failure, end):
		return runsNever
	// Example: reserve; charge fails; release. A retry would skip reserve, and charge for a released seat.
	case failure.kind == failureFinal, failure.mayBeCompensated:
		return runsInReplay
	}
	return runsInRetry
}

// suspectOf returns the index of the handled failure that a replay repeats, or -1.
//
// Example: charge fails; a step reports that; the handler returns an error of its own. A replay must charge again.
func suspectOf(failures []failureFacts, end scopeEnd) int {
	last := -1
	for i, failure := range failures {
		if isCause(failure, end) && (failure.kind != failureCancellation || failure.isThrown) {
			return -1
		}
		if failure.kind != failureCancellation && failure.kind != failureTimeout {
			last = i
		}
	}
	if end.isOverBudget || (last >= 0 && failures[last].hasLaterWait) {
		return -1
	}
	return last
}
