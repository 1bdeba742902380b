package agenthub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	pb "agenthub/agenthubv1"
)

// changeGuard lets a scope make a new call, or return, only after it has repeated its recorded calls. Otherwise the option
// OnChange applies. The caller of a function in this file holds the lock of the session.
type changeGuard struct {
	task     *Task
	once     sync.Once
	onChange OnChange
	// The number of calls and returns that wait for recorded calls.
	waiting  int
	children earlierChildren
}

// scopeReplay is how far one execution of a scope has repeated the earlier ones.
type scopeReplay struct {
	due dueCalls
	// The IDs of the recorded waits that have an answer, in the order of the answers.
	answered []string
	// See changeGuard.waiting.
	waiting int
	// When the scope last came closer to repeating its calls while something waited for that.
	advancedAt time.Time
	// The call that was due when the recorded order was given up, or nil.
	skipped *recordedCall
}

// holdsOnChange reports whether a change holds the task. It releases the lock meanwhile.
func (j *job) holdsOnChange() bool {
	g := &j.changes
	decide := func() {
		defer func() {
			if recovered := recover(); !g.onChange.isValid() {
				j.log().Error("OnChange has failed, so it counts as Hold", "result", g.onChange, "panic", recovered, "stack", string(debug.Stack()))
			}
		}()
		g.onChange = j.options.onChange.onChangeFor(g.task)
	}
	j.unlocked(func() { g.once.Do(decide) })
	return g.onChange != Continue
}

func (s *scope) loadDueCalls() {
	journal := s.job.journal
	recorded := journal.calls.byScope[s.id]
	if journal.hasOwnState || len(recorded) == 0 {
		return
	}
	s.replay.due = newDueCalls(recorded)
	for id := range recorded {
		if wait := journal.opened[id]; wait != nil && wait.Question != nil && wait.end.GetEnd() == pb.WaitEnd_WAIT_END_INPUT {
			s.replay.answered = append(s.replay.answered, id)
		}
	}
	slices.SortFunc(s.replay.answered, func(a, b string) int { return journal.numbers[a] - journal.numbers[b] })
}

// noteReplayed restarts the patience of what waits in the scope.
func (s *scope) noteReplayed() {
	if r := &s.replay; r.waiting > 0 {
		if r.advancedAt = time.Now(); len(r.due.all) == 0 {
			s.job.output.notify()
		}
	}
}

// patience is how long the goroutines of the scope may work outside steps before they make a recorded call.
func (s *scope) patience() time.Duration {
	j, patience := s.job, stallDelay
	for _, each := range j.journal.premature {
		patience = max(patience, time.Duration(each.QuietMs)*time.Millisecond)
	}
	if s.replay.due.concurrent > 0 {
		lasted := j.journal.latestAtMs - cmp.Or(j.delivery.Task.GetContinuation().GetFirstAcceptedAtMs(), j.delivery.AcceptedAtMs)
		patience = max(patience, min(maxPatience, 2*time.Duration(max(lasted, 0))*time.Millisecond))
	}
	return patience
}

// isWorking reports whether a recorded call may still follow: the body of a step runs, and may hold a semaphore, or a result that
// an earlier run has got is on its way.
func (s *scope) isWorking() bool {
	for _, c := range s.calls {
		if (c.body != nil && !c.body.hasPendingCalls() && !c.body.isCancelled()) || (c.isSubtask() && c.entry != nil && !c.isReady) {
			return true
		}
	}
	return false
}

// awaitDue waits until no call blocks, or the run ends. It returns the oldest call that still blocks when the patience has ended.
func (s *scope) awaitDue(blocking func() callSet) *recordedCall {
	j, r := s.job, &s.replay
	isOver := func() bool {
		return len(blocking()) == 0 || j.isHeld() || j.suspended || j.mistake != nil || s.postponement != nil || j.output.ctx.Err() != nil
	}
	if isOver() {
		return nil
	}
	r.waiting++
	j.changes.waiting++
	defer func() {
		r.waiting--
		j.changes.waiting--
		j.touch()
		j.output.notify()
	}()
	for start, patience := time.Now(), s.patience(); !isOver(); {
		if min(time.Since(start), time.Since(r.advancedAt)) > patience && (s.stall != nil || s.isWorking()) {
			s.noteReplayed()
		}
		// The timeout of a step must not replace the hold.
		if min(time.Since(start), time.Since(r.advancedAt)) > patience || (s.isCancelled() && s.ctx.Err() == context.DeadlineExceeded) {
			if j.holdsOnChange(); !isOver() {
				return blocking().oldest()
			}
		}
		pause, cancel := context.WithTimeout(context.Background(), dueCheckInterval)
		_ = j.output.await(pause, isOver)
		cancel()
	}
	return nil
}

// isExempt is true for a body whose waits were cancelled or abandoned. It takes another path, which has no record.
func (s *scope) isExempt() bool { return s.isCancelled() || s.fault != nil }

// blocking returns the calls that the scope must repeat before this one may start.
func (c *scopeCall) blocking() callSet {
	s := c.scope
	if c.callback != nil || s.job.journal.calls.known[c.id] {
		return nil
	}
	if due := s.replay.due.blocking(c.name.label()); len(due) > 0 {
		return due
	}
	return c.blockingChildren()
}

// checkChange returns an error if a call must not start. The caller must also check the context of the call.
func (c *scopeCall) checkChange() error {
	s, j := c.scope, c.scope.job
	if !s.isExempt() {
		due := s.awaitDue(func() callSet {
			// The loser of a race has no record if its body or its goroutine was still running at the suspension.
			if s.closed || (c.ctx.Err() == context.Canceled && s.order.head() == nil) {
				return nil
			}
			return c.blocking()
		})
		switch {
		case due != nil:
			return c.diverge(due)
		case j.mistake != nil:
			return c.interrupt(j.mistake)
		case s.postponement != nil && len(c.blocking()) > 0:
			return c.interrupt(s.refuseIfPostponed())
		// A record of the cancellation would let the call start in the next run.
		case c.ctx.Err() == context.Canceled && len(c.blocking()) > 0:
			return c.interrupt(withCause(c.ctx, context.Canceled))
		case s.closed && c.ctx.Err() == nil && len(c.blocking()) > 0:
			return c.abandon()
		}
	}
	return j.awaitHold()
}

// diverge applies OnChange to a new call that a due one blocks. It returns an error if the call has ended.
func (c *scopeCall) diverge(due *recordedCall) error {
	s, j, call, replaced := c.scope, c.scope.job, c.name.label(), c.replacedQuestion()
	change := fmt.Sprintf("%s is new to this task, but the handler has not repeated %s", call, due)
	switch {
	case call.isSubtask() && call.key == "" && due.group() == call.group():
		s.diverge(fmt.Sprint(call, " has another payload than in an earlier run"), "; give it a key if its payload can vary", "")
	case replaced == nil || replaced.Question == nil:
		s.diverge(change, "", "")
	// A body that makes up another question in each of its runs would ask for ever.
	case s.outer != nil && replaced.end.GetEnd() == pb.WaitEnd_WAIT_END_INPUT && replaced.endNumber > j.journal.numbers[s.id] && !j.holdsOnChange():
		s.fault = Permanent(errors.New("the step asks a different question than the one that was answered, because its body runs " +
			"again after a wait: compute the question in an inner step"))
		return c.interrupt(s.fault)
	default:
		s.diverge(change, "", changedQuestion(nameOfAsk(replaced.Question), c.name))
	}
	return j.awaitHold()
}

// diverge holds the task, or records that OnChange has accepted the change.
func (s *scope) diverge(change, advice, reason string) {
	j := s.job
	if j.holdsOnChange() {
		j.holdWithReason(newWarning("held", "%s%s; %s", change, advice, toContinue), reason)
		return
	}
	j.warn(warningOfAcceptance(change))
	j.writeMarker(s.id, changedMethod)
	delete(j.journal.calls.byScope, s.id)
	s.replay.due, s.replay.skipped, j.changes.children.left = dueCalls{}, nil, nil
}

// checkReturn precedes the end of a scope that has succeeded. If that omits a recorded call, the scope gets a fault.
func (s *scope) checkReturn() {
	j := s.job
	if len(s.replay.due.all) == 0 || s.isExempt() || j.idle.isRestarting {
		return
	}
	blocking := func() callSet { return s.replay.due.blocking(callLabel{}) }
	if due := s.awaitDue(blocking); due != nil {
		change := fmt.Sprintf("%s has returned without repeating %s", s.name(), due)
		// Each trial run of a held task would repeat the effects of a body.
		if s.outer != nil && j.holdsOnChange() {
			j.fail(misuse(errors.New(change + "; replay the task with a worker that makes the recorded calls")))
		} else {
			s.diverge(change, "", "")
		}
	}
	if len(blocking()) > 0 && s.postponement == nil {
		s.fault = cmp.Or(j.mistake, errSuspended)
	}
}

// awaitEarlierAnswers keeps the outcome of a wait from being recorded before an earlier answer, whose question the scope has not
// asked yet. Example: a veto races with a sleep, and the new code only sleeps. After a rollback, the veto must still win.
func (c *scopeCall) awaitEarlierAnswers() error {
	s, r := c.scope, &c.scope.replay
	if c.entry != nil || !c.isConcurrent || !c.isRecorded || c.callback != nil {
		return nil
	}
	due := s.awaitDue(func() callSet {
		for len(r.answered) > 0 && r.due.all[r.answered[0]] == nil {
			r.answered = r.answered[1:]
		}
		if len(r.answered) == 0 || c.hasEnded || s.job.journal.numbers[r.answered[0]] > c.number {
			return nil
		}
		return callSet{"": r.due.all[r.answered[0]]}
	})
	if due != nil {
		s.diverge("the task has an answer to a question that the handler does not ask", "", "")
	} else if s.postponement != nil {
		return c.interrupt(s.refuseIfPostponed())
	}
	return s.job.awaitHold()
}

// checkNumbering applies to a scope whose recorded order was given up, so that steps with one name and no keys may be numbered
// in another order.
func (c *scopeCall) checkNumbering() error {
	s, call := c.scope, c.name.label()
	if s.replay.skipped == nil || c.entry == nil || call.key != "" {
		return nil
	}
	isNamesake := func(other *recordedCall) bool { return other.callLabel == call && other.id != c.id }
	if slices.ContainsFunc(slices.Collect(maps.Values(s.job.journal.calls.byScope[s.id])), isNamesake) {
		s.diverge(fmt.Sprintf("%s may get the result of another call with that name, because the handler has not repeated %s", call, s.replay.skipped), "", "")
	}
	return s.job.awaitHold()
}
