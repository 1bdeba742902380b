package agenthub

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

// The type in the record of a request whose sub-task has not succeeded. Other SDKs also record the timeout of a request.
const taskFailedType = "TaskFailedError"

// runSubtask publishes or requests a sub-task with send, and hands the outcome over. The caller holds the lock of the session,
// which send does not get.
func (c *scopeCall) runSubtask(child *pb.Task, send func(context.Context) error) (err error) {
	j := c.scope.job
	if recorded := j.journal.steps[c.id]; recorded != nil {
		return c.deliver(j.session.requestErrorOf(recorded))
	}
	ctx := c.ctx
	if _, c.hasDeadline = ctx.Deadline(); c.entry != nil {
		// An earlier run has got the outcome.
		ctx = context.WithoutCancel(ctx)
	}
	if !j.isVersion1() && (j.awaitBarrier() != nil || ctx.Err() != nil) {
		return c.cancel()
	}
	j.unlocked(func() { err = send(ctx) })
	failed, hasFailed := err.(*TaskFailedError)
	switch {
	case c.hasEnded || !c.isOrdered() || j.output.ctx.Err() != nil:
		return c.interrupt(err)
	case err == nil || err == ErrLargePayload:
		if interruption := c.deliver(nil); interruption != nil {
			return interruption
		}
		return err
	case hasFailed:
		return c.deliver(c.recordFailure(child, failed))
	case ctx.Err() != nil:
		// The error of this run also says why the time has passed.
		if outcome := c.cancel(); outcome != context.Cause(ctx) {
			return outcome
		}
		return err
	}
	return c.pass(err)
}

// recordFailure returns the error as later runs get it.
func (c *scopeCall) recordFailure(child *pb.Task, failed *TaskFailedError) error {
	j := c.scope.job
	// The texts have arrived in a protobuf message, so they are valid.
	data, _ := proto.Marshal(failed.Result.message())
	result, _ := proto.Marshal(&pb.Content{Value: &pb.Content_Data{Data: data}})
	record := &recordedStep{result: result, Step: &pb.Step{
		Id: c.id, Name: "request", Key: child.Id, State: pb.StepState_STEP_STATE_FAILED, Subtask: true,
		Concurrent: c.isConcurrent, SleepsBefore: uint32(c.sleepsBefore),
		Error: &pb.StepError{
			Type: taskFailedType, Message: truncate(failed.Error(), maxErrorBytes), Permanent: classify(failed).kind == kindPermanent,
		},
	}}
	j.journal.extend().addStep(record)
	j.recordOutcome(bufferedRecord{failure: record}, true)
	return j.session.requestErrorOf(record)
}

func (s *session) requestErrorOf(record *recordedStep) error {
	if record.Error.GetType() != taskFailedType {
		return fmt.Errorf("agenthub: %s: %w", record.Error.GetMessage(), context.DeadlineExceeded)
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
		Payload: r.Payload, ContentType: r.ContentType, Error: r.Error, Attempts: uint32(r.Attempts),
		FinishedAtMs: r.FinishedAt.UnixMilli(), Headers: r.Headers, ContextId: r.ContextID,
	}
	if r.uploaded != nil {
		message.PayloadRef = r.uploaded.ref
	}
	return message
}
