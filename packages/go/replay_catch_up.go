package agenthub

// catchUp is the progress of one execution of a scope that was running at the task's last suspension. The zero value has
// caught up.
type catchUp struct {
	// How many more outcomes the scope must get before it may make a new call.
	missing int
	// See scopePosition.calls.
	idleCalls int
	// Example: two people must approve. The new code asks only one, so it must not pay after the other has refused.
	unasked map[string]bool
	// The scope has got an outcome that it had not got at the suspension.
	hasNewOutcome bool
	// A new call has started under [Continue].
	hasDiverged bool
}

func newCatchUp(scope string, journal *journal) catchUp {
	if position, ok := journal.progress.positions[scope]; ok && !journal.hasOwnState {
		return catchUp{missing: position.handed + 1, idleCalls: position.calls, unasked: journal.progress.answeredIn(scope)}
	}
	return catchUp{}
}

func (u *catchUp) isDone() bool { return (u.missing <= 0 && len(u.unasked) == 0) || u.hasDiverged }

// isBehind reports whether a return after so many calls would omit a call, or the reaction to a wait.
func (u *catchUp) isBehind(calls int) bool {
	return !u.isDone() && (u.idleCalls == 0 || calls < u.idleCalls)
}

// called applies a call that follows so many others.
func (u *catchUp) called(id string, earlierCalls int) {
	delete(u.unasked, id)
	// Example: a parent requests A, downloads a file meanwhile, and then requests B. Its position may have been recorded
	// during the download. So an idle parent has caught up when it has repeated its calls, even without a new outcome.
	if u.idleCalls > 0 && earlierCalls >= u.idleCalls {
		u.missing = 0
	}
}

// handed applies an outcome that the scope gets.
func (u *catchUp) handed(c *scopeCall, journal *journal) {
	switch progress := &journal.progress; {
	case u.isDone():
	case c.isSubtask() && c.cancellation == nil:
		u.missing--
	case progress.hadCallAtSuspension(c.id):
		u.missing--
		isOld := c.entry.isCancellation() || (c.isRecorded && c.number < progress.suspensionNumber)
		u.hasNewOutcome = u.hasNewOutcome || !isOld
	default:
		// Example: a cancelled step was still running at the suspension, and has its outcome only now. If that outcome
		// counted, the scope would seem to have caught up without the answer that it was waiting for.
		u.hasNewOutcome = true
	}
}

// passed applies an error that later runs don't get. The position at the suspension omits such errors.
func (u *catchUp) passed() {
	if u.missing == 1 {
		u.missing = 0
	}
}
