package agenthub

import (
	"cmp"
	"context"
	"fmt"
	"slices"
)

// errLateCall ends with the text of context.Canceled, by which the stand-in for a recorded error matches it.
var errLateCall = fmt.Errorf("its handler has returned; wait for the goroutine before the handler returns: %w", context.Canceled)

// looseEnds has what a scope needs to find the calls that it leaves behind. It is guarded by the lock of the session, which the
// caller of a function in this file holds.
type looseEnds struct {
	// Whether any call has returned to the scope, and whether one has returned to another goroutine of it.
	hasOutcome, mayHaveRaced bool
	// The number of calls when a goroutine last got the outcome of a call other than a receive.
	callsAtRace int
	// The scope has returned its result.
	hasSucceeded bool
}

func (c *scopeCall) noteReturn() {
	if l := &c.scope.looseEnds; !c.scope.closed && c.callback == nil {
		l.hasOutcome, l.mayHaveRaced = true, l.mayHaveRaced || c.branch != mainBranch
	}
}

// mayBeLeft reports whether a right scope may return without the outcome of a call. Go does not show who reads an outcome, so
// this holds for any call that may have lost a race, and for a timer or a listener beside the scope's other calls.
func (l *looseEnds) mayBeLeft(c *scopeCall) bool {
	kind := c.name.parts[0]
	return l.mayHaveRaced || c.callback != nil || (l.hasOutcome && (kind == "sleep" || kind == "receive"))
}

// unawaitedCalls returns the pending calls of a scope that has returned with err, in the order of the calls.
func (s *scope) unawaitedCalls(err error) (calls []*scopeCall) {
	j := s.job
	if err != nil || j.suspended || j.isHeld() || j.idle.isRestarting || j.output.ctx.Err() != nil || s.isCancelled() || s.fault != nil {
		return nil
	}
	s.looseEnds.hasSucceeded = true
	for _, c := range s.calls {
		if c.ctx.Err() == nil && !s.looseEnds.mayBeLeft(c) {
			calls = append(calls, c)
		}
	}
	slices.SortFunc(calls, func(a, b *scopeCall) int { return a.calledAt.Compare(b.calledAt) })
	return calls
}

// refuseUnawaited lets steps and publishes end first, because one that succeeds has lost nothing. A body holds no task, because
// each trial run would repeat its effects.
func (s *scope) refuseUnawaited(calls []*scopeCall) {
	j := s.job
	for _, c := range calls {
		if c.kind == callPublish {
			_ = j.output.await(j.output.ctx, func() bool { return c.hasEnded })
		}
		isCutOff := c.kind == callWait || c.kind == callRequest || c.interruption == errWaitAbandoned
		switch call := describeCall(c.name); {
		case j.output.ctx.Err() != nil || j.isHeld() || s.fault != nil:
		case !isCutOff && c.failure == nil && c.interruption == nil:
		case s.outer != nil && c.isKnown && !j.holdsOnChange():
			j.warn(warningOfAcceptance(s.name() + " has returned without the outcome of " + call))
		case isCutOff:
			s.fault = j.refuse(s.outer == nil && c.isKnown, fmt.Sprintf("%s has returned while %s was pending in a goroutine, "+
				"so nothing gets its outcome; wait for that goroutine, or cancel the ctx of the call", s.name(), call))
		default:
			s.fault = j.refuse(s.outer == nil && c.isRecorded, fmt.Sprintf("%s has failed in a goroutine after %s had returned; "+
				"wait for that goroutine, and return its error", call, s.name()))
		}
	}
}

// refuseLate returns the error of a call after the handler's return, which fails the task unless that has been settled. It also
// logs the error, because a goroutine that nobody waits for has no place for it.
func (c *scopeCall) refuseLate() error {
	j := c.scope.job
	err := j.lateError(describeCall(c.name))
	if l := &j.handler.looseEnds; l.hasSucceeded && !l.mayBeLeft(c) && !j.recorder.warned[errLateCall.Error()] {
		put(&j.recorder.warned, errLateCall.Error(), true)
		j.log().Warn("a call has not started", "kind", "unawaited", "error", err)
		if c.ctx.Err() == nil {
			j.fail(misuse(err))
		}
	}
	return err
}

// lateError keeps the cause with which the broker has aborted the task.
func (j *job) lateError(call string) error {
	err := fmt.Errorf("agenthub: %s is too late for task %q: %w", call, j.lease.taskID, errLateCall)
	if cause := cmp.Or(context.Cause(j.output.ctx), context.Canceled); cause != context.Canceled {
		return fmt.Errorf("%w: %w", err, cause)
	}
	return err
}

// explainLate names the task and the call in the refusal of late output or state.
func (j *job) explainLate(call string, err error) error {
	if err == errHandlerEnded {
		return j.lateError(call)
	}
	return err
}

// stepEndedError is the error of a call with the ctx of a step that has ended.
func (j *job) stepEndedError(call string) error {
	return misuse(fmt.Errorf("%s is too late for task %q: %w", call, j.lease.taskID, errStepEnded))
}
