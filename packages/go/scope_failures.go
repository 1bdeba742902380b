package agenthub

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// scopeFailures collects the facts for the failure table: the errors that a scope has got, and the calls that have followed them.
type scopeFailures struct {
	recorded []callFailure
	// The calls so far, without those that were cancelled from their beginning.
	calls int
	// The values of calls at the last step and at the last wait.
	lastStep, lastWait int
	firstCalls         map[branch]firstCall
	// The last step or sub-task of each goroutine, since the first failure.
	lastSteps map[branch]laterStep
	// The scope has got an error that later runs don't get.
	hasUnrecorded bool
}

type firstCall struct {
	ctx   context.Context
	calls int
}

type laterStep struct {
	name  string
	calls int
	// Its goroutine was cancelled after a failure, as by an errgroup, so the step may be a compensation.
	followsCancellation bool
}

// callFailure is a recorded error or cancellation.
type callFailure struct {
	*scopeCall
	// The value of scopeFailures.calls at the hand-over.
	calls int
	// An earlier execution of the scope has continued with another step or wait.
	wasHandled bool
}

func (s *scope) noteCall(c *scopeCall) {
	e := &s.failures
	if c.ctx.Err() != nil {
		return
	}
	e.calls++
	if e.firstCalls[c.branch].calls == 0 {
		put(&e.firstCalls, c.branch, firstCall{c.ctx, e.calls})
	}
	switch c.kind {
	case callStep:
		e.lastStep = e.calls
	case callWait:
		e.lastWait = e.calls
	}
	if c.kind != callWait && len(e.recorded) > 0 {
		put(&e.lastSteps, c.branch, laterStep{describeCall(c.name), e.calls, e.wasCancelled(c.branch)})
	}
}

// wasCancelled reports whether the goroutine's context has ended, and a failed or cancelled call has shared it.
func (e *scopeFailures) wasCancelled(goroutine branch) bool {
	ctx := e.firstCalls[goroutine].ctx
	return ctx.Err() == context.Canceled && slices.ContainsFunc(e.recorded, func(f callFailure) bool {
		return f.ctx.Done() == ctx.Done() || f.branch == goroutine && f.cancellation == context.Canceled
	})
}

func (s *scope) noteOutcome(c *scopeCall) {
	switch e := &s.failures; {
	case c.cancellation != nil && (c.entry != nil || c.isOrdered()):
		e.recorded = append(e.recorded, callFailure{c, e.calls, c.entry != nil && c.entry.number < s.lastRecorded})
	case c.cancellation == nil && c.failure != nil:
		e.recorded = append(e.recorded, callFailure{c, e.calls, c.isRecorded && c.number < s.lastRecorded})
	}
}

// failureKind counts the deadline of a step or a sub-task as its error.
func (f callFailure) failureKind() failureKind {
	switch step, _ := f.failure.(*StepError); {
	case f.cancellation == context.Canceled, f.cancellation != nil && f.kind == callWait:
		return failureCancellation
	case f.kind == callWait:
		return failureTimeout
	case f.isSubtask():
		return failureSubtask
	case step != nil && step.Final:
		return failureFinal
	}
	return failureStep
}

// hasLaterSteps leaves out the goroutines that have merely run beside the failed call.
func (e *scopeFailures) hasLaterSteps(f callFailure) bool {
	if e.calls == f.calls {
		return false
	}
	for each, step := range e.lastSteps {
		isNew := e.firstCalls[each].calls > f.calls && (step.name != describeCall(f.name) || f.isSubtask())
		if step.calls > f.calls && (each == f.branch || each == mainBranch || isNew || step.followsCancellation) {
			return true
		}
	}
	return false
}

// thrownWith returns the failures that are a part of the error that has ended the scope, and the cancellations that this error
// has caused.
func (e *scopeFailures) thrownWith(err error) map[*scopeCall]bool {
	parts, thrown := map[error]bool{}, map[*scopeCall]bool{}
	walk(err, func(part error) {
		if reflect.ValueOf(part).Comparable() {
			parts[part] = true
		}
	})
	// A timeout and a cancellation have no identity, so the last one counts, with the others of its context.
	contexts := map[<-chan struct{}]bool{}
	for _, f := range slices.Backward(e.recorded) {
		if f.cancellation == nil {
			thrown[f.scopeCall] = parts[f.failure]
			if f.kind == callWait {
				delete(parts, f.failure)
			}
			continue
		}
		cause := context.Cause(f.ctx)
		isCaused := cause != nil && cause != f.ctx.Err() && reflect.ValueOf(cause).Comparable() && parts[cause]
		if isCaused || parts[f.cancellation] || contexts[f.ctx.Done()] {
			thrown[f.scopeCall], contexts[f.ctx.Done()] = true, true
			delete(parts, f.cancellation)
		}
	}
	return thrown
}

// decidedCall is a failed call with what happens to it.
type decidedCall struct {
	*scopeCall
	failureDecision
	// False for a cancellation that the discard of an earlier error drops.
	needsDiscard bool
	// It has ended the scope and is not final, but must not run in a retry.
	endsRetries bool
}

// decide applies the failure table to a scope that has ended with err.
func (e *scopeFailures) decide(err error, canPlan bool) (calls []decidedCall) {
	end := scopeEnd{isPermanent: classify(err).kind == kindPermanent, canPlan: canPlan}
	end.isOverBudget = end.isPermanent && lacksBudget(err)
	hasDiscard := map[runsAgain]bool{}
	facts := e.factsOf(err, end)
	for i, decision := range decideFailures(facts, end) {
		f, endsRetries := e.recorded[i], isCause(facts[i], end) && facts[i].mayBeCompensated && facts[i].kind != failureFinal
		calls = append(calls, decidedCall{f.scopeCall, decision, f.cancellation == nil || !hasDiscard[decision.runsAgain], endsRetries})
		hasDiscard[decision.runsAgain] = true
	}
	return calls
}

func (e *scopeFailures) factsOf(err error, end scopeEnd) (all []failureFacts) {
	thrown, endsWithCancellation := e.thrownWith(err), classify(err).kind == kindCancellation
	// Sub-tasks that have failed for the same budget must continue once it is raised, even if their errors were handled.
	for _, f := range e.recorded {
		facts := failureFacts{
			kind:             f.failureKind(),
			isThrown:         thrown[f.scopeCall] || (end.isOverBudget && lacksBudget(f.failure)),
			isHandled:        f.wasHandled || f.calls < e.calls,
			hasLaterWait:     f.calls < e.lastWait,
			mayBeCompensated: e.hasLaterSteps(f),
		}
		// An errgroup cancels the other calls with the scope's error. They run again, but have not caused that error.
		if f.cancellation == context.Canceled && !endsWithCancellation {
			facts.isThrown, facts.isHandled = false, facts.isHandled && !facts.isThrown
			facts.mayBeCompensated = facts.mayBeCompensated && end.isPermanent && end.canPlan
		}
		all = append(all, facts)
	}
	return all
}

// lacksBudget reports whether a budget has refused the call, or a call inside the failed step or sub-task.
func lacksBudget(err error) bool {
	if refusal, _ := err.(*Error); refusal != nil && refusal.Limit != "" {
		return refusal.Limit == "task.budget"
	}
	// A result has the limit of a refusal only in its text.
	return strings.Contains(fmt.Sprint(err), "(task.budget)")
}
