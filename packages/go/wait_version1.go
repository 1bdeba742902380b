package agenthub

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"

	pb "agenthub/agenthubv1"
)

// In a journal of replay version 1, waits take place one after the other, and each one suspends the task. The caller of
// these functions holds the lock of the session.

func (c *scopeCall) admitInVersion1() error {
	s, j := c.scope, c.scope.job
	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	if !c.isRecorded {
		if s.outer == nil && j.wait != nil {
			return j.awaitSuspension(c.ctx)
		}
		if refusal := j.session.checkStepsSupported(); refusal != nil {
			return misuse(refusal)
		}
	}
	if !j.journal.precedesTarget(c.id) {
		j.handler.mute = mute{}
	}
	return nil
}

// waitInVersion1 returns the outcome if an earlier run has ended the wait. Otherwise it suspends the task.
func (c *scopeCall) waitInVersion1(wait *pb.WaitOpened, accept acceptInputs) error {
	j := c.scope.job
	isOutdated := c.number >= c.scope.lastRecorded && answerersHaveChanged(j.journal.answerers[c.id], wait.Answerers)
	switch input := j.journal.waits[c.id]; {
	case wait.Kind == pb.WaitKind_WAIT_KIND_TAKE:
		return errNeedsVersion2("TakeInputs")
	case c.scope.outer != nil:
		return errNeedsVersion2("a wait inside a step")
	case input.GetTimedOut():
		return c.deliver(ErrAnswerTimeout)
	case c.isRecorded && !isOutdated && j.accepts(accept, []*pb.Input{input}):
		return c.deliver(nil)
	case len(wait.Answerers) > 0 && j.session.clusterLevel < replayLevel:
		return misuse(errNeedsLevel5("answerers"))
	case len(wait.Answerers) > 0 && wait.InputName != "":
		// Such a journal does not record the answerers of a wait that takes an early input.
		return errNeedsVersion2("Receive with Answerers")
	}
	if j.wait == nil {
		j.wait = &pb.Suspension{Step: c.id, Question: wait.Question, Schema: wait.Schema, InputName: wait.InputName, Answerers: wait.Answerers}
		if wait.Kind == pb.WaitKind_WAIT_KIND_SLEEP {
			j.wait.SleepMs = wait.DurationMs
		} else if wait.DurationMs != nil {
			j.wait.TimeoutMs = max(*wait.DurationMs, 1)
		}
	}
	return j.awaitSuspension(c.ctx)
}

// awaitSuspension returns errSuspended after the running steps, because an error may make the caller cancel them, as an
// errgroup does.
func (j *job) awaitSuspension(ctx context.Context) error {
	j.handler.awaitSteps(ctx)
	j.suspended = j.suspended || ctx.Err() == nil
	return errSuspended
}

func errNeedsVersion2(what string) error {
	return misuse(&Error{
		Code: codes.FailedPrecondition,
		Message: fmt.Sprintf("%s is not possible, because this task has begun with a broker or a worker of release 0.3.0, "+
			"or while cluster.featureLevel was 4: update them or raise that setting, and run it as a new task", what),
	})
}
