package agenthub

import (
	"context"
	"runtime/debug"
	"sync"
	"time"
)

// The field in the refusal of a sub-task that the task does not have.
const onlyIfExistsField = "task.parent.only_if_exists"

// changeGuard applies the option OnChange to the calls of one run. The caller of a function in this file holds the lock of the
// session.
type changeGuard struct {
	task     *Task
	once     sync.Once
	onChange OnChange
	// The number of calls that may be about to hold the task.
	undecided int
}

// holdsOnChange reports whether an unexpected call holds the task. It releases the lock meanwhile.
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

// isUnexpected reports whether the journal lacks the call, although its scope has not caught up. Only the broker knows all
// sub-tasks.
func (c *scopeCall) isUnexpected() bool {
	s := c.scope
	if s.catchUp.isDone() || c.callback != nil || s.job.journal.progress.hasCall(c.id) {
		return false
	}
	// A body whose waits were cancelled or abandoned takes another path, which has no record.
	return !s.isCancelled() && s.fault == nil
}

// checkChange returns an error if a call must not start, because the task is held.
func (c *scopeCall) checkChange() error {
	if c.isUnexpected() {
		c.decideChange()
	}
	return c.scope.job.awaitHold()
}

func (c *scopeCall) decideChange() {
	s, j := c.scope, c.scope.job
	j.changes.undecided++
	defer j.endDecision()
	// The goroutine that has got an answer may have overtaken one that does its own I/O.
	mayBeEarly := s.catchUp.hasNewOutcome
	if mayBeEarly && c.awaitReplay(func() bool { return s.catchUp.isDone() || c.hasLostRace() }) {
		return
	}
	defer s.pauseOutcomes()()
	switch {
	case c.isSubtask():
		c.expectsExisting, c.onlyIfExists = true, j.holdsOnChange()
	case mayBeEarly || c.branch == mainBranch || !c.awaitReplay(c.hasLostRace):
		c.diverged(j.holdsOnChange())
	}
}

// overtakesAnswer reports whether the outcome of a wait would be recorded before an earlier answer, whose question the scope has
// not asked yet. Example: a veto races with a sleep, and the new code only sleeps. After a rollback, the veto must still win.
func (c *scopeCall) overtakesAnswer() bool {
	if c.entry != nil || !c.isConcurrent || !c.isRecorded {
		return false
	}
	for id := range c.scope.catchUp.unasked {
		if c.scope.job.journal.numbers[id] < c.number {
			return true
		}
	}
	return false
}

// awaitQuestions waits until the scope asks those questions. If it does not, the task is held, and the result is an error.
func (c *scopeCall) awaitQuestions() error {
	j := c.scope.job
	for start := time.Now(); c.overtakesAnswer() && !c.hasEnded && !j.isHeld() && j.holdsOnChange(); {
		if time.Since(start) > stallDelay {
			j.hold(warningOfIgnoredAnswer())
		}
		j.unlocked(func() { time.Sleep(answerCheckInterval) })
	}
	return j.awaitHold()
}

// hasLostRace reports whether the handler has repeated its recorded calls, and has cancelled this one. Such a call has no
// record if its body or its goroutine was still running at the suspension.
func (c *scopeCall) hasLostRace() bool {
	return c.branch != mainBranch && c.ctx.Err() == context.Canceled && c.scope.order.head() == nil
}

// awaitReplay waits for a condition as long as the scope keeps getting outcomes, and returns it.
func (c *scopeCall) awaitReplay(ready func() bool) bool {
	s, j := c.scope, c.scope.job
	for handed := -1; handed < s.order.handed && !ready(); {
		handed = s.order.handed
		limit, cancel := context.WithTimeout(context.Background(), catchUpDelay)
		stop := context.AfterFunc(c.ctx, func() { j.update(j.output.notify) })
		_ = j.output.await(limit, ready)
		stop()
		cancel()
	}
	return ready()
}

// pauseOutcomes lets the scope get only the outcomes whose order is recorded, until resume is called.
func (s *scope) pauseOutcomes() (resume func()) {
	s.pauses++
	return func() {
		s.pauses--
		s.advance()
	}
}

func (j *job) endDecision() {
	j.changes.undecided--
	j.output.notify()
}

// expectExisting precedes the publish of a sub-task. It returns the function that takes the broker's answer.
func (c *scopeCall) expectExisting() func(Receipt) {
	if !c.onlyIfExists {
		return func(answer Receipt) {
			if c.expectsExisting && answer.Duplicate == DuplicateNo {
				c.diverged(false)
			}
		}
	}
	j, resume := c.scope.job, c.scope.pauseOutcomes()
	j.changes.undecided++
	return func(answer Receipt) {
		if refusal, ok := answer.Err.(*Error); ok && refusal.Field == onlyIfExistsField {
			c.diverged(true)
		}
		resume()
		j.endDecision()
	}
}

// diverged holds the task or warns, because the task does not have the call.
func (c *scopeCall) diverged(holds bool) {
	switch s, j := c.scope, c.scope.job; {
	case j.suspended || j.output.ctx.Err() != nil:
	case holds:
		j.holdWithReason(warningOfHold(describeKeyedCall(c.name)), c.reasonOfHold())
	case !s.catchUp.hasDiverged:
		s.catchUp.hasDiverged = true
		j.warn(warningOfDivergence(describeKeyedCall(c.name)))
	}
}

// checkReturn warns if the scope has returned before it has caught up, if the handler has omitted all recorded calls, or if
// the scope has run a new step and left out a finished one. That holds no task, because a handler may leave a cancelled order.
func (s *scope) checkReturn(wasReplaying bool) {
	j := s.job
	if s.isCancelled() || s.fault != nil || j.isHeld() || j.badResult != nil {
		return
	}
	omitsAllCalls := wasReplaying && s.outer == nil && s.order.calls == 0
	if omitsAllCalls || s.catchUp.isBehind(s.order.calls) {
		j.warn(warningOfEarlyReturn(s.name()))
	} else if j.journal != nil && !j.journal.hasOwnState && !j.recorder.hasDiverged {
		_, hasCaughtUp := j.journal.progress.positions[s.id]
		if added, omitted, ok := j.journal.unreached.find(s.id, hasCaughtUp); ok {
			j.warn(warningOfUnreached(added, omitted))
		}
	}
}
