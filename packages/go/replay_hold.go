package agenthub

import (
	"cmp"
	"math/rand/v2"
	"time"

	pb "agenthub/agenthubv1"
)

// isHeld needs the lock of the session, like every function in this file that does not take it.
func (j *job) isHeld() bool { return j.heldReason != "" }

// hold ends the run without another call or outcome.
func (j *job) hold(warning *pb.ReplayWarning) { j.holdWithReason(warning, "") }

// holdWithReason is like hold, with a reason that says more than the warning, unless it is empty.
func (j *job) holdWithReason(warning *pb.ReplayWarning, reason string) {
	if !j.isHeld() {
		j.heldReason = cmp.Or(reason, warning.Message)
		j.warn(warning)
		go j.unwindHeld()
	}
}

// unwindHeld ends all pending calls. Running bodies finish first, because an error may make the handler cancel them. It takes
// the lock.
func (j *job) unwindHeld() {
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	for j.gate.hasBodyThatCanEnd() && j.output.ctx.Err() == nil {
		j.unlocked(func() { time.Sleep(gateCheckInterval) })
	}
	j.suspended = true
	j.handler.interruptCalls()
	if j.waits.cancel != nil {
		j.waits.cancel(errSuspended)
	}
	j.output.notify()
	go j.awaitUnwinding(unwindingTimeout)
}

func (s *scope) interruptCalls() {
	for _, c := range s.calls {
		if c.interrupt(errSuspended); c.body != nil {
			c.body.interruptCalls()
		}
	}
}

// awaitHold returns nil unless the task is held. Otherwise it blocks until the pending calls have ended, and returns their error.
func (j *job) awaitHold() error {
	if !j.isHeld() {
		return nil
	}
	return cmp.Or(j.output.await(j.output.ctx, func() bool { return j.suspended }), errSuspended)
}

// awaitHoldBeforeClose keeps a scope from ending as if a held call had run or timed out.
func (s *scope) awaitHoldBeforeClose() {
	j := s.job
	if s.hasTimedOut() && j.changes.waiting > 0 {
		_ = j.output.await(j.output.ctx, func() bool { return j.changes.waiting == 0 })
	}
	if s.hasTimedOut() && j.isHeld() {
		s.fault = errSuspended
	}
	if s.hasPendingCalls() {
		_ = j.awaitHold()
	}
}

// heldSettlement is nil unless the task is held.
func (j *job) heldSettlement() *pb.Settlement {
	if !j.isHeld() {
		return nil
	}
	settlement := release(holdDelay + rand.N(holdDelay))
	settlement.GetReleased().Held = j.heldReason
	return settlement
}

// holdsForVersion sets the version of the task. It holds a task of a higher version, and reports whether the task is
// held, so that the handler must not run. It takes the lock.
func (j *job) holdsForVersion(task *Task) bool {
	r, own := &j.recorder, j.options.version
	task.Version = own
	if r.hasJournal || task.State != nil || len(task.Inputs) > 0 {
		task.Version = int(r.header.HandlerVersion)
	}
	if task.Version == 0 && !r.hasJournal {
		return false
	}
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	switch {
	case task.Version > own:
		j.hold(warningOfVersion(task.Version, own))
	case !r.hasJournal:
		r.header = &pb.JournalHeader{ReplayVersion: replayVersion, KeyNamespace: r.header.KeyNamespace, HandlerVersion: uint32(own)}
		r.needsJournal = true
	}
	return j.isHeld()
}
