package agenthub

import (
	"context"
	"maps"
	"slices"
	"time"

	pb "agenthub/agenthubv1"
)

// idleParent records the position of a parent whose sub-task waits for an answer or sleeps. Such a parent is not suspended, but a
// deployment can change it just as well. A sub-task that is only slow does not count: its parent may request in any order. The
// caller of a function in this file holds the lock of the session.
type idleParent struct {
	timer    *time.Timer
	round    time.Duration
	lookups  int
	recorded map[string]scopePosition
}

// watchSubtasks follows each request that the broker has accepted. The lookups end with ctx.
func (j *job) watchSubtasks(ctx context.Context) {
	if j.options.onChange == Continue {
		return
	}
	p := &j.idle.parent
	p.round = firstLookupRound
	if p.timer == nil {
		p.timer = time.AfterFunc(p.round, func() { j.checkSubtask(ctx) })
		context.AfterFunc(ctx, func() { p.timer.Stop() })
	}
	p.timer.Reset(p.round)
}

// checkSubtask takes the lock.
func (j *job) checkSubtask(ctx context.Context) {
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	p, requests := &j.idle.parent, j.awaiting().requests
	p.round = min(2*p.round, maxLookupRound)
	if len(requests) > 0 {
		request := requests[p.lookups%len(requests)]
		p.lookups++
		waits := j.explainSubtask(ctx, request).GetHandlerWaits()
		if found := j.awaiting(); waits && slices.Contains(found.requests, request) {
			j.recordIdlePositions(found.positions)
		}
	}
	if ctx.Err() == nil {
		p.timer.Reset(max(firstLookupRound, p.round/time.Duration(max(len(requests), 1))))
	}
}

// explainSubtask asks the broker, and releases the lock meanwhile. It returns nil after a failure, and the next round asks again.
func (j *job) explainSubtask(ctx context.Context, request *scopeCall) *pb.TaskWait {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	query := &pb.GetTaskRequest{Mailbox: request.name.mailbox, TaskId: request.name.parts[1], Explain: true}
	var found *pb.GetTaskResponse
	j.unlocked(func() { found, _ = pb.NewBrokerClient(j.client).GetTask(ctx, query) })
	return found.GetWait()
}

func (j *job) recordIdlePositions(positions map[string]scopePosition) {
	j.idle.parent.recorded = positions
	j.beginJournal()
	// The position of the handler, whose ID is empty, must be last.
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(positions))) {
		entry := &pb.HandOver{Id: idlePrefix + id, Position: uint32(positions[id].handed), Calls: uint32(positions[id].calls)}
		j.recordOutcome(bufferedRecord{entry: entry}, true)
	}
}

// awaiting describes a handler that only awaits sub-tasks and open waits.
type awaiting struct {
	requests  []*scopeCall
	positions map[string]scopePosition
	// A scope has passed the position that the journal has.
	isNew bool
}

// awaiting returns the zero value if the handler does anything else, or if its position is not new.
func (j *job) awaiting() (found awaiting) {
	if j.suspended || j.isHeld() || j.output.ctx.Err() != nil || !found.survey(&j.handler) {
		return awaiting{}
	}
	if !found.isNew || maps.Equal(found.positions, j.idle.parent.recorded) {
		return awaiting{}
	}
	slices.SortFunc(found.requests, func(a, b *scopeCall) int { return a.calledAt.Compare(b.calledAt) })
	return found
}

func (a *awaiting) survey(s *scope) bool {
	if move, _ := s.order.next(); move != moveNone || s.closed || len(s.calls) == 0 {
		return false
	}
	for _, c := range s.calls {
		wait := s.job.journal.opened[c.waitID]
		switch {
		case c.hasEnded || c.isQueued || c.ctx.Err() != nil:
			return false
		case c.kind == callRequest && c.isPublished && !c.hasResult:
			a.requests = append(a.requests, c)
		case wait != nil && wait.end == nil:
			// An open wait counts as idle. Example: a sleep races with a step that awaits a sub-task. That step keeps the task
			// from being suspended, so no suspension records the position.
		case c.body == nil || !a.survey(c.body):
			return false
		}
	}
	put(&a.positions, s.id, scopePosition{handed: s.order.handed, calls: s.order.calls})
	a.isNew = a.isNew || s.catchUp.isDone()
	return true
}
