package agenthub

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

type callKind int

const (
	callStep callKind = iota
	callWait
	callRequest
	callPublish
)

// scopeCall is a step, a wait or a sub-task, from its call to its return. The caller of a method holds the lock of the session.
type scopeCall struct {
	orderedCall
	scope    *scope
	ctx      context.Context
	kind     callKind
	name     stepName
	branch   branch
	calledAt time.Time
	// The number of sleeps without a key that the scope had called before.
	sleepsBefore int
	// No cancellation replaces the recorded outcome: an earlier run may have acted on it, or only the replay is late.
	isFixed bool
	// An earlier run or try has made the call.
	isKnown bool
	// How many outcomes the scope had got with this one.
	handed int

	// The recorded error that the call returns, or nil.
	failure error
	// The error of its context, if that is the outcome.
	cancellation error
	// Why the call has ended without an outcome.
	interruption error
	hasEnded     bool
	turn         *turn
	wake         chan struct{}

	// The running try of a step.
	body *scope
	// The step waits for its next try, for which it needs no worker.
	isDelayed bool
	// The ID of the call's wait at the broker, or empty.
	waitID string
	// For a sub-task: its ctx has a deadline; it has callbacks; it may start; the broker has accepted it; its result has arrived.
	hasDeadline, hasCallbacks, isAdmitted, isPublished, hasResult bool
	// The callback that has made the call, or nil; and for a request, the pending calls of its callbacks.
	callback      *callback
	callbackCalls int
}

type namesake struct {
	call, name string
}

// call admits a call, and runs it with the lock of the session, which the caller does not hold.
func (j *job) call(ctx context.Context, kind callKind, name stepName, run func(*scopeCall) error) error {
	c := &scopeCall{scope: j.scopeOf(ctx), ctx: ctx, kind: kind, name: name, branch: currentBranch(), calledAt: time.Now()}
	defer func() {
		if c.turn != nil {
			now := time.Now()
			c.turn.returnedAt.Store(&now)
		}
	}()
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	if err := c.admit(); err != nil {
		return err
	}
	defer c.leave()
	if err := c.checkNamesake(); err != nil {
		return err
	}
	if c.entry.isCancellation() {
		return c.cancel()
	}
	return run(c)
}

// unlocked runs I/O or the program's code without the lock of the session.
func (j *job) unlocked(run func()) {
	j.session.mu.Unlock()
	defer j.session.mu.Lock()
	run()
}

func (c *scopeCall) isSubtask() bool { return c.kind == callRequest || c.kind == callPublish }

func (c *scopeCall) isOrdered() bool { return c.callback == nil && c.scope.isOrdered() }

func (c *scopeCall) admit() (err error) {
	s, j := c.scope, c.scope.job
	if j.suspended {
		return s.refuseCall(c)
	}
	if err := s.refuseIfPostponed(); err != nil {
		return err
	}
	if err := c.checkAllowed(); err != nil {
		return err
	}
	c.callback = s.callbacks[c.branch]
	// The IDs of replay version 1 lack the question.
	if c.callback != nil && c.callback.question != "" && c.name.key == "" && !j.beganInVersion1() {
		c.name.parts = append(c.name.parts, "question", c.callback.question)
	}
	c.sleepsBefore = s.stepIDs.sleeps
	if c.id, err = s.stepIDs.next(s.id, c.name); err != nil {
		return misuse(err)
	}
	if j.journal == nil {
		j.journal = &journal{}
	}
	// An older SDK may have recorded such a call, whose outcome is still valid.
	if c.isKnown = j.journal.calls.known[c.id]; len(s.running) > 0 && !c.isKnown {
		if err := s.checkContext(describeCall(c.name)); err != nil {
			return err
		}
	}
	c.isRecorded = j.journal.has(c.id)
	if c.isRecorded {
		c.number = j.journal.numbers[c.id]
	} else if !c.isSubtask() && j.journal.opened[c.id] == nil {
		j.isReplaying.Store(false)
	}
	put(&s.calls, c.id, c)
	j.idle.suspension.called(c)
	if len(s.replay.due.all) > 0 && s.replay.due.called(c.id, c.name.label()) {
		s.noteReplayed()
	}
	if c.kind == callStep {
		put(&s.running, c.id, c)
	}
	if !c.isSubtask() || j.recorder.needsJournal {
		j.beginJournal()
	}
	// A step has no record until it ends, so the journal would lack its name and its key.
	if s.step != nil && s.step.name.key != "" && s.order.calls == 0 {
		s.step.mark()
	}
	if c.callback != nil {
		c.isConcurrent = true
		c.callback.request.callbackCalls++
		return nil
	}
	s.noteCall(c)
	if s.isOrdered() {
		c.enterOrder()
	}
	return nil
}

func (c *scopeCall) checkAllowed() error {
	s, j := c.scope, c.scope.job
	switch {
	case s.within(func(s *scope) bool { return s.outer != nil && (s.ended || s.hasTimedOut()) }):
		return j.stepEndedError(describeCall(c.name))
	case j.output.ended, s.closed && s.outer == nil && !c.isSubtask():
		return c.refuseLate()
	case j.mistake != nil:
		return j.mistake
	case c.isSubtask():
		return j.checkRunning()
	case c.kind == callStep && s.depth == maxStepDepth:
		return misuse(fmt.Errorf("agenthub: %s is inside %d other steps, which is the limit", c.name, maxStepDepth))
	case j.output.ctx.Err() != nil:
		return context.Cause(j.output.ctx)
	case s.fault != nil:
		return s.fault
	case s.closed:
		return j.stepEndedError(describeCall(c.name))
	}
	return nil
}

func (c *scopeCall) enterOrder() {
	s, j := c.scope, c.scope.job
	var record interface {
		GetConcurrent() bool
		GetSleepsBefore() uint32
	}
	if step := j.journal.steps[c.id]; step != nil {
		record = step
	} else if wait := j.journal.opened[c.id]; wait != nil {
		record = wait
	}
	isSequential := record != nil && !record.GetConcurrent()
	c.isConcurrent = c.branch != mainBranch || (record != nil && !isSequential)
	c.isFixed = isSequential && c.isRecorded
	c.maybeSequential, c.isStarted = !c.isConcurrent || c.isFixed, c.isSubtask()
	c.isFixed = c.isFixed || (c.isRecorded && c.ctx.Err() == context.DeadlineExceeded)
	if !c.isRecorded && !c.isSubtask() && !s.order.entryOf[c.id].isCancellation() {
		s.order.reset(&c.orderedCall)
	}
	s.order.add(&c.orderedCall)
	// The records of replay version 1 don't count sleeps.
	if isSequential && !c.isConcurrent && int(record.GetSleepsBefore()) != c.sleepsBefore && !j.beganInVersion1() {
		// After the removal of a sleep, the next one must not take its record.
		s.stepIDs.sleeps = max(s.stepIDs.sleeps, int(record.GetSleepsBefore()))
	}
	s.endTurn(c.branch)
	s.advance()
}

// checkNamesake refuses a call that only its number tells from a pending one, if the two may swap their outcomes. An outcome
// between the two calls has a recorded position, which may keep them in order.
func (c *scopeCall) checkNamesake() error {
	s, call := c.scope, c.name.label()
	if call.key != "" || (c.kind != callStep && call.method != "receive" && call.method != "ask") || c.ctx.Err() != nil || c.callback != nil {
		return nil
	}
	key := namesake{call.method, c.name.parts[len(c.name.parts)-1]}
	other, mistake := s.namesakes[key], ""
	switch {
	case other == nil || other.hasEnded || other.ctx.Err() != nil || other.entry.isCancellation() || c.entry.isCancellation():
	case other.index > s.callsAtOutcome && c.kind == callStep:
		mistake = "several goroutines run %s without a key, so they may get each other's results; set StepOptions.Key"
	case other.index > s.callsAtOutcome:
		mistake = "several goroutines make equal calls of %s, so they may get each other's answers; " +
			"put the item into the question, or into the name of the input"
	case call.method == "receive" && other.index <= s.looseEnds.callsAtRace:
		mistake = "an earlier %s has lost a race, but is still pending, and would take the next input; " +
			"cancel its ctx, or use AskOptions.Timeout instead of a race"
	}
	if put(&s.namesakes, key, c); mistake == "" {
		return nil
	}
	return c.refuse(c.isKnown, fmt.Sprintf(mistake, call))
}

// refuse is [job.refuse] for a pending call, which ends unless OnChange accepts the mistake.
func (c *scopeCall) refuse(wasMade bool, mistake string) error {
	j := c.scope.job
	if err := j.refuse(wasMade, mistake); err != nil {
		return c.interrupt(cmp.Or(j.awaitHold(), err))
	}
	return nil
}

func (c *scopeCall) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// await blocks until ready returns true. It returns false if the call ends, the task is aborted or ctx is done first.
func (c *scopeCall) await(ctx context.Context, ready func() bool) bool {
	j := c.scope.job
	for !c.hasEnded && j.output.ctx.Err() == nil {
		if ready() {
			return true
		}
		if ctx.Err() != nil {
			break
		}
		if c.wake == nil {
			c.wake = make(chan struct{}, 1)
		}
		j.unlocked(func() {
			select {
			case <-c.wake:
			case <-ctx.Done():
			case <-j.output.ctx.Done():
			}
		})
	}
	return false
}

// awaitStart blocks until an unrecorded step or wait may start. If it returns false, the caller returns the result of cancel.
func (c *scopeCall) awaitStart() bool {
	return c.await(c.ctx, func() bool { return c.isStarted || !c.isOrdered() }) && c.ctx.Err() == nil
}

// deliver blocks until the scope may get the outcome, and returns the error of the call. failure is nil after a success.
func (c *scopeCall) deliver(failure error) error {
	s, j := c.scope, c.scope.job
	c.failure, c.isReady = failure, true
	if !c.hasEnded && c.isOrdered() {
		s.order.arrive(&c.orderedCall, j.journal.extend().count)
		s.advance()
	}
	if c.await(context.Background(), func() bool { return !c.isOrdered() }) {
		if c.cancellation != nil && c.callback != nil {
			c.withdraw()
		}
		c.complete()
	}
	switch {
	case c.interruption != nil:
		return c.interruption
	// A body has effects of its own, so what it learns must be durable first.
	case !c.hasEnded || (s.outer != nil && j.awaitBarrier() != nil):
		return context.Cause(j.output.ctx)
	// A later run does not wait for the deadline, so it would lack the cause.
	case c.cancellation == context.DeadlineExceeded:
		return c.cancellation
	case c.cancellation != nil:
		return withCause(c.ctx, c.cancellation)
	}
	return failure
}

// cancel makes the end of the call's context its outcome, or repeats a recorded cancellation.
func (c *scopeCall) cancel() error {
	j := c.scope.job
	switch {
	case c.interruption != nil:
		return c.interruption
	case j.output.ctx.Err() != nil:
		return context.Cause(j.output.ctx)
	case !c.entry.isCancellation():
		c.cancellation = c.ctx.Err()
		// Limits the entries of a loop that ignores the error.
		_ = j.output.awaitRoom(j.output.ctx)
	case c.entry.TimedOut:
		c.cancellation = context.DeadlineExceeded
	default:
		// The handler usually cancels again. Before that, the error could win the select that the call has lost.
		pending := time.Duration(c.entry.GetCancelledAfterMs()) * time.Millisecond
		cancelled, stop := context.WithTimeout(c.ctx, min(pending, maxCancellationDelay)+optionalCallDelay)
		defer stop()
		c.await(cancelled, func() bool { return !c.isOrdered() })
		c.cancellation = context.Canceled
	}
	return c.deliver(nil)
}

// complete ends the call with its outcome.
func (c *scopeCall) complete() {
	c.hasEnded = true
	if j := c.scope.job; j.isReplaying.Load() {
		j.isReplaying.Store(c.scope.hasContinuedAfter(c))
	}
	c.scope.noteOutcome(c)
	c.signal()
}

// interrupt ends the call without an outcome, unless it has ended. It returns the error of the call.
func (c *scopeCall) interrupt(err error) error {
	if !c.hasEnded {
		c.hasEnded, c.interruption = true, err
		c.scope.job.isReplaying.Store(false)
		c.scope.order.remove(&c.orderedCall)
		c.signal()
	}
	return c.interruption
}

// pass ends the call with an error that later runs don't get.
func (c *scopeCall) pass(err error) error {
	if s := c.scope; !c.hasEnded && !isMisuse(err) {
		s.failures.hasUnrecorded = true
		// The step runs again, so a later call would precede it, or undo what it needs.
		if c.kind == callStep && !s.closed && classify(err).kind == kindRetryLater {
			s.postponement = cmp.Or(s.postponement, err)
		}
	}
	return c.interrupt(err)
}

// abandon ends a wait inside a scope that has closed. The steps in between are cut off.
func (c *scopeCall) abandon() error {
	for s := c.scope; !s.closed; s = s.outer {
		s.fault = errWaitAbandoned
	}
	return c.interrupt(errWaitAbandoned)
}

func (c *scopeCall) leave() {
	s, j := c.scope, c.scope.job
	// The call is still pending after an abort, or after runtime.Goexit.
	c.interrupt(errHandlerReturned)
	if c.body != nil {
		c.body.closed, c.body.ended = true, true
	}
	c.noteReturn()
	delete(s.calls, c.id)
	delete(s.running, c.id)
	c.releaseWait()
	if c.callback != nil {
		c.callback.request.callbackCalls--
	}
	if j.suspended {
		s.unwinding.lastReturn = time.Now()
	}
	if c.interruption != nil {
		s.advance()
	}
	if j.touch(); !s.isOrdered() || c.kind == callWait {
		j.output.notify()
	}
}
