package agenthub

import (
	"context"
	"slices"
	"time"

	pb "agenthub/agenthubv1"
)

// watchShutdown requeues a parent that would use up the grace period: a sub-task waits for an answer, sleeps, or has no worker
// because this client has stopped taking tasks. The watch ends with ctx.
func (j *job) watchShutdown(ctx context.Context) {
	if j.stopping != nil {
		stop := context.AfterFunc(j.stopping, func() { j.requeueWhenStranded(ctx) })
		context.AfterFunc(ctx, func() { stop() })
	}
}

// requeueWhenStranded takes the lock.
func (j *job) requeueWhenStranded(ctx context.Context) {
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	// The quiet periods are shorter from now on.
	if j.touch(); j.maySuspendParent() {
		j.unlocked(func() { sleep(ctx, strandedCheckInterval) })
	}
	for lookups := 0; ctx.Err() == nil; {
		requests := j.awaitedSubtasks()
		for range min(len(requests), strandedLookups) {
			request := requests[lookups%len(requests)]
			lookups++
			if obstacle := j.obstacleOf(ctx, request); obstacle != "" && ctx.Err() == nil && slices.Contains(j.awaitedSubtasks(), request) {
				j.log().Info("a task is requeued, because its sub-task "+obstacle, "to", request.name.mailbox)
				j.session.settle(j.lease, release(0))
				return
			}
		}
		j.unlocked(func() { sleep(ctx, strandedCheckInterval) })
	}
}

// obstacleOf says why a sub-task can't end in time, or returns "". It releases the lock of the session while it asks the broker.
func (j *job) obstacleOf(ctx context.Context, request *scopeCall) string {
	wait := j.explainTask(ctx, request.name.mailbox, request.name.parts[1])
	last, chain := &pb.WaitStep{Mailbox: request.name.mailbox, Cause: wait.GetCause()}, wait.GetChain()
	if len(chain) > 0 {
		last = chain[len(chain)-1]
	}
	switch grace := j.gate.grace; {
	case last.Cause == pb.WaitCause_WAIT_CAUSE_NO_WORKER && j.session.stoppedMailboxes[last.Mailbox]:
		return "has no worker after this shutdown"
	case request.hasDeadline || request.hasCallbacks:
	case last.Cause == pb.WaitCause_WAIT_CAUSE_INPUT:
		return "waits for an answer"
	case last.Cause == pb.WaitCause_WAIT_CAUSE_SLEEP && !grace.start.IsZero():
		if len(chain) > 0 {
			wait = j.explainTask(ctx, last.Mailbox, last.TaskId)
		}
		if time.UnixMilli(wait.GetUntilMs()).After(grace.start.Add(grace.length)) {
			return "sleeps beyond the grace period"
		}
	}
	return ""
}
