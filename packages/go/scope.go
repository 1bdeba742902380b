package agenthub

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	pb "agenthub/agenthubv1"
)

// How many steps may be nested.
const maxStepDepth = 16

var (
	errStepEnded = &Error{
		Code:    codes.FailedPrecondition,
		Message: "this ctx belongs to a step that has ended: use the ctx of the handler or of a running step",
	}
	errWaitAbandoned error = unrecordedError{errors.New("agenthub: the handler or the step that has begun this wait has returned")}
)

// scopeKey is the context key of the innermost step.
type scopeKey struct{}

// scope is one execution of a handler, or of the body of a step. It is guarded by the lock of the session, which the
// caller of a method holds unless the method says otherwise.
type scope struct {
	job *job
	// The enclosing scope, the call, the ID, the nesting level and the body's context of a step. All are zero for the handler.
	outer *scope
	step  *scopeCall
	id    string
	depth int
	ctx   context.Context
	// This step or an enclosing one has retry on, so this run may replay the scope.
	mayRepeat bool

	stepIDs              stepIDs
	childIDs, cleanupIDs childIDs
	// By ID: the calls that have not returned, and the steps among them.
	calls, running map[string]*scopeCall
	// The pending steps without a key, and the pending receives, by name.
	namesakes map[namesake]*scopeCall
	// The pending waits for inputs, by name.
	namedWaits map[string][]*scopeCall
	// The goroutines that run a callback of a request, and whether any request has had callbacks.
	callbacks    map[branch]*callback
	hasCallbacks bool

	order       order
	turn        *turn
	silentTurns int
	isGathering bool
	stall       *time.Timer
	replay      scopeReplay
	// Of a failed body: whether a handler that had failed in the same way would need a confirmation for its replay.
	needsConfirmation bool
	// Of a failed scope: later steps may have undone earlier work, so no try or attempt may follow.
	mayBeCompensated bool
	// Of a body that has timed out: an inner step may have had an effect that has no record.
	hasLateEffect bool
	// The number of calls at the last outcome that was no cancellation.
	callsAtOutcome int
	// The number of the scope's last event from an earlier execution.
	lastRecorded int

	mute      mute
	failures  scopeFailures
	unwinding unwinding
	looseEnds looseEnds
	// The RetryLater that one of its steps has passed on, and how many calls it has refused or cut off. No call starts after it.
	postponement error
	refusals     int
	// The body has read the number of its try, so the next try may make other calls. It needs no lock.
	knowsTry atomic.Bool
	// Replaces whatever the body returns.
	fault error
	// closed: the body has returned, so no step may begin. ended: the running steps have returned, too.
	closed, ended bool

	// The chunks and the cost of a step, including those of the steps inside it.
	chunks uint32
	cost   *uint32
}

// scopeOf returns the innermost step of ctx, or else the scope of the handler. It needs no lock.
func (j *job) scopeOf(ctx context.Context) *scope {
	if step, ok := ctx.Value(scopeKey{}).(*scope); ok && step.job == j {
		return step
	}
	return &j.handler
}

// newBody returns the scope of a step's next try.
func (c *scopeCall) newBody(ctx context.Context, hasRetry bool) *scope {
	outer := c.scope
	c.body = &scope{
		job: outer.job, outer: outer, step: c, id: c.id, depth: outer.depth + 1, ctx: ctx, mayRepeat: hasRetry || outer.mayRepeat,
		childIDs: childIDs{step: c.id}, cleanupIDs: childIDs{step: c.id},
	}
	c.body.loadJournal()
	return c.body
}

func (s *scope) loadJournal() {
	journal := s.job.journal
	if recorded := journal.scopes[s.id]; recorded != nil {
		s.order, s.lastRecorded = newOrder(recorded.entries), recorded.last
	}
	s.mute = journal.muting.of(s.id, &journal.reader)
	s.loadDueCalls()
}

func (s *scope) name() string {
	if s.step == nil {
		return "the handler"
	}
	return describeCall(s.step.name)
}

// isOrdered is false if calls start and get their outcomes at once.
func (s *scope) isOrdered() bool { return !s.closed }

// within reports whether this scope or an enclosing one matches.
func (s *scope) within(matches func(*scope) bool) bool {
	return s != nil && (matches(s) || s.outer.within(matches))
}

func (s *scope) isClosed() bool { return s.closed }

func (s *scope) hasPendingCalls() bool {
	for _, c := range s.calls {
		if !c.hasEnded {
			return true
		}
	}
	return false
}

func (s *scope) isCancelled() bool { return s.ctx != nil && s.ctx.Err() != nil }

// hasTimedOut reports whether the timeout has ended this try.
func (s *scope) hasTimedOut() bool {
	if !s.isCancelled() {
		return false
	}
	timeout, ok := context.Cause(s.ctx).(*stepTimeoutError)
	return ok && timeout.step == s.id
}

// refuseIfPostponed precedes a call, or a write of the state. It ends the run of a loop that ignores the error.
func (s *scope) refuseIfPostponed() error {
	if s.postponement != nil && !s.closed {
		s.refusals++
	}
	if s.refusals > maxRefusedCalls && len(s.running) == 0 && !s.job.suspended {
		s.job.suspend(&idleness{scopes: []*scope{s}})
	}
	return s.postponement
}

// postponementAt returns the postponement if it replaces the end of the scope, which may still give up, or choose another delay.
// After a refused call it may not, because that call may have been a compensation.
func (s *scope) postponementAt(err error) error {
	if s.postponement == nil || s.hasTimedOut() {
		return nil
	}
	if err != nil && s.refusals == 0 && (classify(err).kind == kindPermanent || classify(err).kind == kindRetryLater) {
		return nil
	}
	return s.postponement
}

// emit appends a chunk to the output of the task, unless readers already have it.
func (s *scope) emit(ctx context.Context, chunk *pb.Content) error {
	j := s.job
	if s.within((*scope).hasTimedOut) {
		return nil
	}
	if j.suspended {
		return s.refuseOutput(ctx)
	}
	if err := j.output.awaitRoom(ctx); err != nil || s.within((*scope).hasTimedOut) {
		return err
	}
	for step := s; step.outer != nil; step = step.outer {
		if step.ended {
			s = step.outer
		}
	}
	if j.idle.hasConcurrentWait {
		j.touch()
	}
	if !chunk.Repeated {
		chunk.Step = s.id
		if s.mute.drops() {
			return nil
		}
	}
	for step := s; step.outer != nil; step = step.outer {
		step.chunks++
	}
	j.output.addChunk(chunk)
	return nil
}

// addCost adds to the cost of the step, the enclosing steps and the delivery.
func (s *scope) addCost(cost int64) {
	for step := s; step.outer != nil; step = step.outer {
		step.cost = plusCost(step.cost, cost)
	}
	s.job.session.addCost(s.job.lease, cost)
}

// awaitSteps blocks until the running steps of the scope have returned or were cancelled, or the task is aborted.
func (s *scope) awaitSteps() {
	o := &s.job.output
	for step := s.uncancelledStep(); step != nil && o.ctx.Err() == nil; step = s.uncancelledStep() {
		waiting, cancel := context.WithCancel(o.ctx)
		stop := func() bool { return false }
		if !step.isRecorded {
			stop = context.AfterFunc(step.ctx, cancel)
		}
		_ = o.await(waiting, func() bool { return s.running[step.id] == nil })
		stop()
		cancel()
	}
}

// uncancelledStep returns any running step whose context has not ended, or nil. A recorded step can't be cancelled, because
// readers must get all its repeated chunks or none.
func (s *scope) uncancelledStep() *scopeCall {
	for _, step := range s.running {
		if step.isRecorded || step.ctx.Err() == nil {
			return step
		}
	}
	return nil
}

// close ends the scope after its body has returned with err. It waits for the running steps, and discards the failures
// that must run again.
func (s *scope) close(err error) {
	if s.closed {
		return
	}
	j := s.job
	hasReturned := err == nil
	if hasReturned {
		s.checkReturn()
	}
	err = cmp.Or(s.postponementAt(err), err)
	s.awaitHoldBeforeClose()
	s.closed = true
	unawaited := s.unawaitedCalls(err)
	j.isReplaying.Store(false)
	if j.suspended {
		s.noteReturn(err)
	} else {
		s.abandonWaits(s.outer != nil)
		for _, c := range s.calls {
			c.signal()
		}
	}
	if !s.hasTimedOut() {
		s.awaitSteps()
	}
	s.ended = true
	// A sub-task may have begun while the steps were ending.
	s.refuseUnawaited(append(unawaited, s.unawaitedCalls(err)...))
	// Code that has returned has handled its errors, also if it is postponed.
	if hasReturned || j.isHeld() && s.outer == nil {
		return
	}
	if !j.suspended && s.fault != errWaitAbandoned && j.output.ctx.Err() == nil && !j.output.ended && !s.outer.within((*scope).hasTimedOut) {
		s.settleFailures(err)
	}
}

// settleFailures records which calls start again after the scope has ended with err.
func (s *scope) settleFailures(err error) {
	j := s.job
	if len(s.failures.recorded) == 0 || !j.recorder.hasJournal {
		return
	}
	kind := classify(err).kind
	if kind == kindSuspend {
		return
	}
	canPlan := s.outer == nil && kind != kindRetryLater
	calls := s.failures.decide(err, canPlan)
	if s.outer != nil {
		for _, call := range s.failures.decide(err, true) {
			s.needsConfirmation = s.needsConfirmation || call.needsConfirmation
		}
	}
	if plan := planOf(calls, j.journal); canPlan && plan != nil {
		j.output.addEntry(&pb.JournalEntry{Entry: &pb.JournalEntry_ReplayPlan{ReplayPlan: plan}})
	}
	for _, call := range calls {
		s.mayBeCompensated = s.mayBeCompensated || call.endsRetries
		if call.runsAgain == runsInRetry && call.needsDiscard {
			// An earlier run has got further after it has cancelled the call, so its later calls stay due.
			if call.cancellation == context.Canceled && len(s.replay.due.blocking(callLabel{})) > 0 {
				j.writeMarker(call.id, keptMethod)
			}
			j.discard(call.scopeCall)
		}
	}
}

// abandonWaits ends the waits in the scope and in its steps, because nothing awaits their outcomes any longer.
func (s *scope) abandonWaits(withdraws bool) {
	for _, c := range s.calls {
		switch {
		case c.hasEnded:
		case c.body != nil:
			c.body.abandonWaits(withdraws)
		case c.kind == callWait || c.isDelayed:
			c.abandon()
			if withdraws && c.entry == nil && !c.isFixed {
				c.withdraw()
			}
		}
	}
}
