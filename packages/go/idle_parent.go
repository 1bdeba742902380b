package agenthub

import (
	"context"
	"maps"
	"slices"
	"time"

	pb "agenthub/agenthubv1"
)

// The interval between the lookups of a run doubles, so that slow sub-tasks cost the broker few calls.
const firstSubtaskCheck, maxSubtaskCheck = time.Second, 30 * time.Second

// watchSubtasks records the position of a parent whose sub-task waits for an answer or sleeps, until ctx ends. Such a parent is
// not suspended, but a deployment can change it just as well. A sub-task that is only slow does not count: its parent may
// request in any order. The caller of a function in this file holds the lock of the session.
func (j *job) watchSubtasks(ctx context.Context) {
	if j.idle.watchesSubtasks || j.isVersion1() || j.options.onChange == Continue {
		return
	}
	j.idle.watchesSubtasks = true
	go func() {
		var recorded map[string]scopePosition
		for turn, delay := 0, firstSubtaskCheck; ; turn, delay = turn+1, min(2*delay, maxSubtaskCheck) {
			select {
			case <-ctx.Done():
				return
			case <-time.After(delay):
			}
			j.session.mu.Lock()
			if found := j.awaiting(); len(found.requests) > 0 && !maps.Equal(found.positions, recorded) &&
				j.subtaskWaits(ctx, found.requests[turn%len(found.requests)]) && maps.Equal(found.positions, j.awaiting().positions) {
				recorded = found.positions
				j.recordIdlePositions(recorded)
			}
			j.session.mu.Unlock()
		}
	}()
}

// subtaskWaits asks the broker, and releases the lock meanwhile. The next check repeats a failed lookup.
func (j *job) subtaskWaits(ctx context.Context, request *scopeCall) bool {
	ctx, cancel := context.WithTimeout(ctx, maxSubtaskCheck)
	defer cancel()
	query := &pb.GetTaskRequest{Mailbox: request.name.mailbox, TaskId: request.name.parts[1], Explain: true}
	var found *pb.GetTaskResponse
	j.unlocked(func() { found, _ = pb.NewBrokerClient(j.client).GetTask(ctx, query) })
	return found.GetWait().GetHandlerWaits()
}

func (j *job) recordIdlePositions(positions map[string]scopePosition) {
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
	if j.suspended || j.isHeld() || j.output.ctx.Err() != nil || !found.survey(&j.handler) || !found.isNew {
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
			// A step that awaits a sub-task keeps a deadline beside it from suspending the task.
		case c.body == nil || !a.survey(c.body):
			return false
		}
	}
	put(&a.positions, s.id, scopePosition{handed: s.order.handed, calls: s.order.calls})
	a.isNew = a.isNew || s.catchUp.isDone()
	return true
}
