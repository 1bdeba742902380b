package agenthub

import (
	"context"
	"time"

	pb "agenthub/agenthubv1"
)

const (
	// The feature level from which a handler may be suspended for sub-tasks alone.
	suspendedParentLevel = 7
	maxQuietDoublings    = 16
)

// parentSuspension decides when a handler that awaits only sub-tasks gives up its worker. The handler has not asked for that,
// so it stays unless its options and its calls show that a replay repeats no work, and finds the same sub-tasks. The caller of
// a function in this file holds the lock of the session.
type parentSuspension struct {
	// Only a handler with steps or waits is bound to keep its effects inside steps.
	hasOwnCalls bool
	// A sub-task has no key, a state was saved, or a cost was reported outside steps.
	mustStay bool
	timer    *time.Timer
	activeAt time.Time
}

func (p *parentSuspension) called(c *scopeCall) {
	if c.scope.outer == nil {
		p.hasOwnCalls = p.hasOwnCalls || !c.isSubtask()
		p.mustStay = p.mustStay || (c.isSubtask() && c.name.subtaskKey == "")
	}
}

// maySuspendParent reports whether the handler may be suspended once it is idle.
func (j *job) maySuspendParent() bool {
	p, task := &j.idle.suspension, j.changes.task
	if !p.hasOwnCalls || p.mustStay || j.waits.pending == 0 || j.waits.ctx.Err() != nil || j.mistake != nil {
		return false
	}
	// The time limit would no longer cover the wait.
	if task.State != nil || len(task.Inputs) > 0 || j.beganInVersion1() || j.delivery.Task.MaxRunMs > 0 {
		return false
	}
	return j.options.onChange == Hold && j.session.clusterLevel >= suspendedParentLevel && !j.client.hooks.KeepsParents
}

// touchParent restarts the quiet period of a handler with pending requests.
func (j *job) touchParent() {
	p := &j.idle.suspension
	if !j.maySuspendParent() {
		return
	}
	p.activeAt = time.Now()
	if p.timer == nil {
		p.timer = time.AfterFunc(j.parentQuiet(), j.checkParent)
		context.AfterFunc(j.waits.ctx, func() { p.timer.Stop() })
	} else {
		p.timer.Reset(j.parentQuiet())
	}
}

func (j *job) parentQuiet() time.Duration {
	if j.isStopping() {
		return max(asideQuiet, j.learnedQuiet())
	}
	return max(parentQuiet<<min(len(j.journal.idlePositions), maxQuietDoublings), j.learnedQuiet())
}

func (j *job) isStopping() bool { return j.stopping != nil && j.stopping.Err() != nil }

// checkParent takes the lock.
func (j *job) checkParent() {
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	p, s := &j.idle.suspension, &j.handler
	if !j.maySuspendParent() {
		return
	}
	found := idleness{scopes: []*scope{s}, requests: j.passiveRequests(), quiet: j.parentQuiet()}
	if remaining := found.quiet - time.Since(p.activeAt); remaining > 0 {
		p.timer.Reset(remaining)
	} else if len(found.requests) == 0 {
		p.timer.Reset(found.quiet)
	} else {
		position := &pb.HandOver{Id: markerPrefix, Position: uint32(s.order.handed), Calls: uint32(s.order.calls)}
		j.output.addEntry(&pb.JournalEntry{Entry: &pb.JournalEntry_HandOver{HandOver: position}})
		// The handler may wait for a goroutine that drops the error of its request.
		j.idle.hasConcurrentWait = true
		j.suspend(&found)
	}
}

// passiveRequests returns the pending calls if all are requests that need no worker. The body of a step would run again.
func (j *job) passiveRequests() []*scopeCall {
	s, requests := &j.handler, j.awaitedSubtasks()
	// A suspension at an earlier position would make the next run repeat output.
	if s.replay.waiting > 0 || s.postponement != nil || s.order.handed < s.mute.position || j.publishes > 0 {
		return nil
	}
	for _, c := range requests {
		if c.scope != s || c.hasDeadline || c.hasCallbacks {
			return nil
		}
	}
	return requests
}
