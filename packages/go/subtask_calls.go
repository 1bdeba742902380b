package agenthub

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// The type in the record of a request whose sub-task has not succeeded. Any other type means that the request has timed out.
const taskFailedType = "TaskFailedError"

// runSubtask publishes or requests a sub-task with send, and hands the outcome over. The caller holds the lock of the session,
// which send does not get.
func (c *scopeCall) runSubtask(child *pb.Task, send func(context.Context) error) (err error) {
	j := c.scope.job
	if c.name.subtaskKey != "" && !child.Parent.DuplicateOnly && c.scope.childIDs.conflicts(child) {
		mistake := fmt.Sprintf("key %q is used by two different sub-tasks in %q; give each its own key", c.name.subtaskKey, child.To)
		if err := c.refuse(j.journal.calls.known[c.id] || len(c.scope.replay.due.blocking(callLabel{})) > 0, mistake); err != nil {
			return err
		}
	}
	if recorded := j.journal.steps[c.id]; recorded != nil {
		return c.deliver(j.session.requestErrorOf(recorded))
	}
	ctx := c.ctx
	_, c.hasDeadline = ctx.Deadline()
	if c.entry != nil {
		// An earlier run has got the outcome.
		ctx = context.WithoutCancel(ctx)
	}
	if j.awaitBarrier() != nil || j.awaitHold() != nil || ctx.Err() != nil {
		return c.cancelSubtask()
	}
	j.unlocked(func() { err = send(ctx) })
	failed, hasFailed := err.(*TaskFailedError)
	switch {
	case j.awaitHold() != nil || c.hasEnded || !c.isOrdered() || j.output.ctx.Err() != nil:
		return c.interrupt(err)
	case err == nil || err == ErrLargePayload:
		if interruption := c.deliver(nil); interruption != nil {
			return interruption
		}
		return err
	case hasFailed:
		return c.deliver(c.recordFailure(child, failed))
	case c.kind == callRequest && hasCause(ctx, context.DeadlineExceeded) && c.scope.recordsCancellations():
		// A later run does not wait for the deadline, so its context has no cause.
		cause := newStepError("", context.Cause(ctx))
		c.recordError(child, &pb.StepError{Type: cause.Type, Message: cause.Message, Fields: cause.fields}, nil)
		return c.deliver(withCause(ctx, context.DeadlineExceeded))
	case ctx.Err() != nil:
		// The error of this run also says why the time has passed.
		if outcome := c.cancelSubtask(); outcome != context.Cause(ctx) {
			return outcome
		}
		return err
	}
	return c.pass(err)
}

// cancelSubtask records no cancellation of a new sub-task that due calls block, because the next run would then send it.
func (c *scopeCall) cancelSubtask() error {
	if !c.isAdmitted && !c.scope.isExempt() && c.ctx.Err() == context.Canceled && len(c.blocking()) > 0 {
		return c.interrupt(withCause(c.ctx, context.Canceled))
	}
	return c.cancel()
}

// recordFailure returns the error as later runs get it.
func (c *scopeCall) recordFailure(child *pb.Task, failed *TaskFailedError) error {
	// The texts have arrived in a protobuf message, so they are valid.
	data, _ := proto.Marshal(failed.Result.message())
	result, _ := proto.Marshal(&pb.Content{Value: &pb.Content_Data{Data: data}})
	failure := &pb.StepError{
		Type: taskFailedType, Message: truncate(failed.Error(), maxErrorBytes), Permanent: classify(failed).kind == kindPermanent,
	}
	return c.scope.job.session.requestErrorOf(c.recordError(child, failure, result))
}

func (c *scopeCall) recordError(child *pb.Task, failure *pb.StepError, result []byte) *recordedStep {
	j := c.scope.job
	record := &recordedStep{result: result, Step: &pb.Step{
		Id: c.id, Name: "request", Key: child.Id, State: pb.StepState_STEP_STATE_FAILED, Subtask: true,
		Concurrent: c.isConcurrent, SleepsBefore: uint32(c.sleepsBefore), Error: failure,
	}}
	j.journal.extend().addStep(record)
	j.recordOutcome(bufferedRecord{failure: record}, true)
	return record
}

func (s *session) requestErrorOf(record *recordedStep) error {
	if record.Error.GetType() != taskFailedType {
		return newCancelledError(context.DeadlineExceeded, &recordedError{record.Error})
	}
	var message pb.Result
	if content, err := parseResult(record.result); err != nil || content == nil || proto.Unmarshal(content.GetData(), &message) != nil {
		return &Error{Code: codes.DataLoss, Message: "the journal lacks the result of sub-task " + record.Key}
	}
	result := s.resultOf(&message)
	result.fromEarlierAttempt = record.Error.Permanent
	return &TaskFailedError{Result: result}
}

func (r *Result) message() *pb.Result {
	message := &pb.Result{
		TaskId: r.TaskID, To: r.To, Type: r.Type, Requester: r.Requester, Outcome: pb.Outcome(r.Outcome), Executor: r.Executor,
		Payload: r.Payload, ContentType: r.ContentType, Error: r.Error, PublicError: r.PublicError, Attempts: uint32(r.Attempts),
		FinishedAtMs: r.FinishedAt.UnixMilli(), Headers: r.Headers, ContextId: r.ContextID,
	}
	if r.uploaded != nil {
		message.PayloadRef = r.uploaded.ref
	}
	return message
}
