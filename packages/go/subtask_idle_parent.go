package agenthub

import (
	"context"
	"slices"
	"time"

	pb "agenthub/agenthubv1"
)

// idleParent begins the journal of a parent whose sub-task waits for an answer or sleeps, which stores the markers of its sub-tasks.
// Such a parent is not suspended, because its effects may be outside steps, but a deployment can change it just as well. The
// caller of a function in this file holds the lock of the session.
type idleParent struct {
	timer   *time.Timer
	round   time.Duration
	lookups int
}

// watchSubtasks follows each request that the broker has accepted. The lookups end with ctx.
func (j *job) watchSubtasks(ctx context.Context) {
	if j.options.onChange == Continue || j.recorder.hasJournal {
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
	p, requests := &j.idle.parent, j.awaitedSubtasks()
	p.round = min(2*p.round, maxLookupRound)
	if len(requests) > 0 && !j.recorder.hasJournal {
		request := requests[p.lookups%len(requests)]
		p.lookups++
		if j.explainTask(ctx, request.name.mailbox, request.name.parts[1]).GetHandlerWaits() && ctx.Err() == nil {
			j.beginJournal()
		}
	}
	if ctx.Err() == nil && !j.recorder.hasJournal {
		p.timer.Reset(max(firstLookupRound, p.round/time.Duration(max(len(requests), 1))))
	}
}

// explainTask asks the broker, and releases the lock meanwhile. It returns nil after a failure, and the next round asks again.
func (j *job) explainTask(ctx context.Context, mailbox, id string) *pb.TaskWait {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	query := &pb.GetTaskRequest{Mailbox: mailbox, TaskId: id, Explain: true}
	var found *pb.GetTaskResponse
	j.unlocked(func() { found, _ = pb.NewBrokerClient(j.client).GetTask(ctx, query) })
	return found.GetWait()
}

// awaitedSubtasks returns nil unless the handler only awaits sub-tasks.
func (j *job) awaitedSubtasks() (requests []*scopeCall) {
	var awaits func(*scope) bool
	awaits = func(s *scope) bool {
		if move, _ := s.order.next(); move != moveNone || s.closed || len(s.calls) == 0 {
			return false
		}
		for _, c := range s.calls {
			switch {
			case c.hasEnded || c.isQueued || c.ctx.Err() != nil:
				return false
			case c.kind == callRequest && c.isPublished && !c.hasResult:
				requests = append(requests, c)
			case c.body == nil || !awaits(c.body):
				return false
			}
		}
		return true
	}
	if j.suspended || j.isHeld() || j.uploads > 0 || len(j.output.writes) > 0 || !awaits(&j.handler) {
		return nil
	}
	slices.SortFunc(requests, func(a, b *scopeCall) int { return a.calledAt.Compare(b.calledAt) })
	return requests
}
