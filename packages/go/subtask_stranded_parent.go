package agenthub

import (
	"context"
	"slices"

	pb "agenthub/agenthubv1"
)

// watchShutdown requeues a parent whose sub-task can't end, because this client has stopped taking such tasks. Otherwise its
// worker would wait for the whole grace period. The watch ends with ctx.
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
	for lookups := 0; ctx.Err() == nil; {
		requests := j.awaitedSubtasks()
		for range min(len(requests), strandedLookups) {
			request := requests[lookups%len(requests)]
			lookups++
			if j.isStranded(ctx, request) && ctx.Err() == nil && slices.Contains(j.awaitedSubtasks(), request) {
				j.log().Info("a task is requeued, because its sub-task has no worker after this shutdown", "to", request.name.mailbox)
				j.session.settle(j.lease, release(0))
				return
			}
		}
		j.unlocked(func() { sleep(ctx, strandedCheckInterval) })
	}
}

// isStranded releases the lock of the session while it asks the broker.
func (j *job) isStranded(ctx context.Context, request *scopeCall) bool {
	wait := j.explainSubtask(ctx, request)
	mailbox, cause := request.name.mailbox, wait.GetCause()
	if chain := wait.GetChain(); len(chain) > 0 {
		mailbox, cause = chain[len(chain)-1].Mailbox, chain[len(chain)-1].Cause
	}
	return cause == pb.WaitCause_WAIT_CAUSE_NO_WORKER && j.session.stoppedMailboxes[mailbox]
}
