package agenthub

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	pb "agenthub/agenthubv1"
)

// The most IDs that a broker accepts in a replay plan.
const maxPlannedDiscards = 1000

// scopeErrors tracks the errors that a scope has got, and the calls that have followed them.
type scopeErrors struct {
	failures []callFailure
	// The calls so far, without those that were cancelled from their beginning.
	calls int
	// The values of calls at the last step and at the last wait, and at the first call of each goroutine.
	lastStep, lastWait int
	firstCalls         map[branch]int
	// The last step or sub-task of each goroutine, since the first failure.
	lastSteps map[branch]laterStep
	// The last error that later runs don't get, or nil.
	unrecorded *callFailure
}

type laterStep struct {
	name  string
	calls int
}

// callFailure is a recorded error or cancellation.
type callFailure struct {
	*scopeCall
	// The value of scopeErrors.calls at the hand-over.
	calls int
	// An earlier execution of the scope has continued with another step or wait.
	wasHandled bool
}

func (s *scope) noteCall(c *scopeCall) {
	e := &s.errors
	if c.ctx.Err() != nil {
		return
	}
	if e.calls++; e.firstCalls[c.branch] == 0 {
		put(&e.firstCalls, c.branch, e.calls)
	}
	switch c.kind {
	case callStep:
		e.lastStep = e.calls
	case callWait:
		e.lastWait = e.calls
	}
	if c.kind != callWait && len(e.failures) > 0 {
		put(&e.lastSteps, c.branch, laterStep{c.label(), e.calls})
	}
	if last := e.unrecorded; last != nil && (c.branch == last.branch || c.branch == mainBranch) {
		s.job.warn(warningOfUnrecorded(last.label()))
	}
}

func (s *scope) noteOutcome(c *scopeCall) {
	switch e := &s.errors; {
	case c.cancellation != nil && (c.entry != nil || c.isOrdered()):
		e.failures = append(e.failures, callFailure{c, e.calls, c.entry != nil && c.entry.number < s.lastRecorded})
	case c.cancellation == nil && c.failure != nil:
		e.failures = append(e.failures, callFailure{c, e.calls, c.isRecorded && c.number < s.lastRecorded})
	}
}

// checkReaction warns if a scope continues after a recorded error in another way than an earlier run. next is its next call, or
// nil if it has succeeded without one.
func (s *scope) checkReaction(next *scopeCall) {
	failed, journal := s.replayedError, s.job.journal
	if s.replayedError = nil; failed == nil || !journal.has(failed.next) {
		return
	}
	// The records of concurrent calls are not in the order of the calls.
	step, wait := journal.steps[failed.next], journal.opened[failed.next]
	wasSequential := (step != nil && !step.Concurrent) || (wait != nil && !wait.Concurrent)
	if next == nil || (wasSequential && !next.isConcurrent && !next.isSubtask() && journal.numbers[next.id] == 0) {
		s.job.warn(warningOfReaction(failed.Name))
	}
}

func (e *scopeErrors) noteUnrecorded(c *scopeCall) { e.unrecorded = &callFailure{scopeCall: c} }

func (c *scopeCall) label() string {
	switch {
	case c.isSubtask():
		return "a sub-task"
	case c.kind == callWait:
		return "a wait"
	}
	return c.name.String()
}

func (f callFailure) isFinal() bool {
	step, ok := f.failure.(*StepError)
	return ok && step.Final
}

// isHandled reports whether a later call may depend on an error.
func (e *scopeErrors) isHandled(f callFailure) bool {
	if f.isSubtask() || f.cancellation != nil || f.isFinal() {
		return f.wasHandled || f.calls < e.calls
	}
	return f.wasHandled || f.calls < max(e.lastStep, e.lastWait)
}

// hasLaterSteps leaves out the goroutines that have merely run beside the failed call.
func (e *scopeErrors) hasLaterSteps(f callFailure) bool {
	if e.calls == f.calls {
		return false
	}
	for each, step := range e.lastSteps {
		isNew := e.firstCalls[each] > f.calls && (step.name != f.label() || f.isSubtask())
		if step.calls > f.calls && (each == f.branch || each == mainBranch || isNew) {
			return true
		}
	}
	return false
}

// raisedBy returns the failures that are a part of the error that has ended the scope, and the cancellations that this error
// has caused.
func (e *scopeErrors) raisedBy(err error) map[*scopeCall]bool {
	parts, raised := map[error]bool{}, map[*scopeCall]bool{}
	walk(err, func(part error) {
		if reflect.ValueOf(part).Comparable() {
			parts[part] = true
		}
	})
	// A timeout and a cancellation have no identity, so the last one counts, with the others of its context.
	contexts := map[<-chan struct{}]bool{}
	for _, f := range slices.Backward(e.failures) {
		if f.cancellation == nil {
			raised[f.scopeCall] = parts[f.failure]
			if f.kind == callWait {
				delete(parts, f.failure)
			}
			continue
		}
		cause := context.Cause(f.ctx)
		isCaused := cause != nil && cause != f.ctx.Err() && reflect.ValueOf(cause).Comparable() && parts[cause]
		if isCaused || parts[f.cancellation] || contexts[f.ctx.Done()] {
			raised[f.scopeCall], contexts[f.ctx.Done()] = true, true
			delete(parts, f.cancellation)
		}
	}
	return raised
}

// errorVerdict is what follows from the error that has ended a scope.
type errorVerdict struct {
	// The calls that start again in the next attempt, and those that start again in the replay of a dead letter.
	discarded, planned []callFailure
}

func (e *scopeErrors) judge(err error, isPermanent bool) (verdict errorVerdict) {
	raised, isBlamed := e.raisedBy(err), false
	isSpent := isPermanent && namesBudget(err)
	var lastKept *callFailure
	for _, f := range e.failures {
		isError := f.cancellation == nil && f.kind != callWait
		// Sub-tasks that have failed for the same budget must continue once it is raised, even if their errors were handled.
		if isSpent && isError && namesBudget(f.failure) {
			raised[f.scopeCall] = true
		}
		switch {
		case !raised[f.scopeCall] && e.isHandled(f):
			if isError {
				lastKept = &f
			}
			continue
		// A sub-task has used its own attempts, so later calls may have undone earlier work, as after a final error.
		case f.isFinal(), isError && f.isSubtask() && isPermanent && e.isHandled(f):
			verdict.planned = append(verdict.planned, f)
		// After the timeout of a question, a replay of the dead letter asks again, but a retry does not.
		case f.kind != callWait || f.cancellation != nil || isPermanent:
			verdict.discarded = append(verdict.discarded, f)
		}
		isBlamed = isBlamed || isError || (raised[f.scopeCall] && f.cancellation != context.Canceled)
	}
	if !isBlamed && lastKept != nil && e.lastWait <= lastKept.calls {
		verdict.planned = append(verdict.planned, *lastKept)
	}
	return verdict
}

// namesBudget reads the text, because only the text of a sub-task's error reaches its parent.
func namesBudget(err error) bool { return strings.Contains(fmt.Sprint(err), "(task.budget)") }

// settleErrors records which calls start again after the scope has ended with err.
func (s *scope) settleErrors(err error) {
	j := s.job
	if err == nil || len(s.errors.failures) == 0 || (!j.isVersion1() && !j.recorder.hasJournal) {
		return
	}
	kind := classify(err).kind
	if kind == kindSuspend {
		return
	}
	verdict := s.errors.judge(err, kind == kindPermanent)
	var causes []string
	// A discard also drops the cancellations after its error, so these need no events of their own.
	isAfterDiscard := false
	for _, f := range verdict.discarded {
		if f.cancellation != nil && isAfterDiscard {
			continue
		}
		isAfterDiscard = true
		if (f.kind == callStep || f.cancellation == context.DeadlineExceeded) && f.cancellation != context.Canceled && s.errors.hasLaterSteps(f) {
			j.warn(warningOfDiscard(f.label()))
		}
		record := &pb.Step{Id: f.id, State: pb.StepState_STEP_STATE_DISCARDED, Subtask: f.isSubtask()}
		if f.kind == callStep {
			record.Name = f.name.parts[1]
		}
		causes = append(causes, j.journal.withCauses(f.id)[1:]...)
		j.output.addStep(record)
		j.journal.extend().discard(f.id)
	}
	if s.outer == nil && !j.isVersion1() && kind != kindRetryLater {
		s.planReplay(verdict, causes)
	}
}

// planReplay tells the broker what to discard if this attempt makes the task a dead letter. causes are the final errors
// inside the discarded steps.
func (s *scope) planReplay(verdict errorVerdict, causes []string) {
	plan := &pb.ReplayPlan{Discard: causes}
	for _, f := range verdict.planned {
		plan.Discard = append(plan.Discard, s.job.journal.withCauses(f.id)...)
		switch {
		case !s.errors.hasLaterSteps(f):
		case f.isFinal() || f.isSubtask():
			plan.Confirmation = fmt.Sprintf("%s would run again, but the calls after its error may have undone earlier work", f.label())
		default:
			plan.Warning = warningOfDiscard(f.label())
		}
	}
	if plan.Discard = plan.Discard[:min(len(plan.Discard), maxPlannedDiscards)]; len(plan.Discard) > 0 {
		s.job.output.addEntry(&pb.JournalEntry{Entry: &pb.JournalEntry_ReplayPlan{ReplayPlan: plan}})
	}
}
