package agenthub

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

const (
	// The batch size above which throughput no longer improves.
	batchBytes = 256 << 10
	// Bytes of unacknowledged tasks above which publishing blocks.
	maxUnacknowledged = 16 << 20
)

// Duplicate says whether the broker dropped a published task because its ID was already in use.
type Duplicate int

const (
	// DuplicateUnknown means that the broker could not check, or that the task was sent again after a failure.
	DuplicateUnknown Duplicate = iota
	// DuplicateNo means that the task is new. A task with a generated ID always is.
	DuplicateNo
	// DuplicateYes means that the publish had no effect.
	DuplicateYes
)

func (d Duplicate) String() string {
	switch d {
	case DuplicateNo:
		return "no"
	case DuplicateYes:
		return "yes"
	}
	return "unknown"
}

// Receipt is the outcome of publishing a task.
type Receipt struct {
	ID string
	// Recipients is how many agents got a copy of a broadcast.
	Recipients int
	// Err is why the task was not accepted, or nil.
	Err error
	// Duplicate says whether the ID of an accepted task was already in use.
	Duplicate Duplicate
}

// Publish returns when the broker has stored the task. Temporary refusals, as by a full mailbox, are retried until ctx
// is done.
//
// After a ctx error, the task may still have been accepted. With an ID of your own, it is safe to publish it again.
func (c *Client) Publish(ctx context.Context, task TaskInput) (Receipt, error) {
	receipts, err := c.publish(ctx, []TaskInput{task})
	if err != nil {
		return Receipt{}, err
	}
	return receipts[0], receipts[0].Err
}

// PublishBatch publishes many tasks at once, which is much faster. It returns a receipt for each task, even if some
// were refused; the error is that of the first refused task.
func (c *Client) PublishBatch(ctx context.Context, tasks []TaskInput) ([]Receipt, error) {
	receipts, err := c.publish(ctx, tasks)
	for i, each := range receipts {
		if each.Err != nil {
			return receipts, fmt.Errorf("task %d: %w", i, each.Err)
		}
	}
	return receipts, err
}

// Cancel cancels a task or a schedule, and aborts a running handler. It returns false if the task has already ended or
// is unknown.
func (c *Client) Cancel(ctx context.Context, mailbox, id string) (bool, error) {
	response, err := pb.NewBrokerClient(c).CancelTask(ctx, &pb.CancelTaskRequest{Mailbox: mailbox, TaskId: id})
	return response.GetOutcome() == pb.CancelOutcome_CANCEL_OUTCOME_CANCELLED, err
}

func (c *Client) publish(ctx context.Context, tasks []TaskInput) ([]Receipt, error) {
	defer func() {
		for i := range tasks {
			closeUnsent(tasks[i].Payload)
		}
	}()
	messages, chosen := make([]*pb.Task, len(tasks)), make([]bool, len(tasks))
	for i, each := range tasks {
		message, err := c.taskMessage(each)
		if err != nil {
			return nil, errorOfTask(err, i, len(tasks))
		}
		messages[i], chosen[i] = message, each.ID != ""
	}
	for i, each := range messages {
		if err := c.session.uploadPayload(ctx, tasks[i].Payload, each); err != nil {
			return nil, errorOfTask(err, i, len(tasks))
		}
	}
	return c.publishWithRetry(ctx, ctx, messages, chosen, nil), nil
}

// errorOfTask names the task that has caused an error, if there are several.
func errorOfTask(err error, index, count int) error {
	if count > 1 {
		return fmt.Errorf("task %d: %w", index, err)
	}
	return err
}

// A publish that has been refused for this long causes a warning.
const warnOfRefusalAfter = 5 * time.Second

// publishWithRetry publishes tasks, and retries temporary refusals until ctx is done. It waits for acknowledgements
// until ackCtx is done. chosen marks the tasks whose IDs the caller chose.
//
// onRetry, if not nil, is called before each pause.
func (c *Client) publishWithRetry(ctx, ackCtx context.Context, tasks []*pb.Task, chosen []bool, onRetry func()) []Receipt {
	start := time.Now()
	span := startPublishSpan(ctx, tasks)
	defer span.End()
	receipts := make([]Receipt, len(tasks))
	defer func() {
		for _, each := range receipts {
			if each.Err != nil {
				fail(span, each.Err)
				return
			}
		}
	}()
	remaining := make([]int, len(tasks))
	for i, each := range tasks {
		receipts[i].ID = each.Id
		remaining[i] = i
	}
	// A task that an earlier try may have stored is not checked, because it would be a duplicate of itself.
	check := slices.Clone(chosen)
	hasWarned := false
	for {
		batches := c.send(ackCtx, tasks, chosen, check, remaining)
		remaining = nil
		pause := defaultRetryDelay
		for _, batch := range batches {
			response := batch.answer(ackCtx)
			response.err = c.session.proxyCuts.explain(response.err, start)
			for _, at := range batch.tasks {
				receipts[at].setError(response.err)
			}
			for _, each := range response.ack.GetRefused() {
				refusal, at := refused(each), batch.tasks[each.Index]
				if refusal.Limit == "limits.taskBytes" {
					refusal.Message += "; " + uploadHint
				}
				receipts[at].Err = refusal
				if refusal.temporary() {
					remaining = append(remaining, at)
					pause = max(pause, refusal.RetryAfter)
					check[at] = check[at] && !response.resent && refusal.Code == codes.ResourceExhausted
				}
			}
			for _, each := range response.ack.GetRecipients() {
				receipts[batch.tasks[each.Index]].Recipients = int(each.Count)
			}
			for _, at := range batch.tasks {
				if !chosen[at] && receipts[at].Err == nil {
					receipts[at].Duplicate = DuplicateNo
				}
			}
			for _, index := range response.ack.GetCreated() {
				receipts[batch.tasks[index]].Duplicate = DuplicateNo
			}
			for _, index := range response.ack.GetDuplicates() {
				receipts[batch.tasks[index]].Duplicate = DuplicateYes
			}
		}
		if len(remaining) == 0 {
			return receipts
		}
		// Without a deadline, the caller would never see the reason.
		if !hasWarned && time.Since(start) > warnOfRefusalAfter {
			hasWarned = true
			c.log.Warn("published tasks are retried until their context ends, because the broker refuses them: " + receipts[remaining[0]].Err.Error())
		}
		if onRetry != nil {
			onRetry()
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			for _, at := range remaining {
				receipts[at].setError(ctx.Err())
			}
			return receipts
		}
	}
}

// setError records err. A non-nil err is combined with an earlier refusal, and nil clears that.
func (r *Receipt) setError(err error) {
	if err != nil && r.Err != nil {
		err = fmt.Errorf("%w: %w", r.Err, err)
	}
	r.Err = err
}

// batch is the part of a publish that goes into one call.
type batch struct {
	// The indexes of its tasks in the publish.
	tasks []int
	call  *call
	// Why it was not sent.
	err error
}

func (b batch) answer(ackCtx context.Context) answer {
	if b.err != nil {
		return answer{err: b.err}
	}
	select {
	case response := <-b.call.answer:
		return response
	case <-ackCtx.Done():
		return answer{err: ackCtx.Err()}
	}
}

// send publishes the tasks at the given indexes, in as few batches as the limits allow. It blocks while too many bytes
// are unacknowledged. chosen marks the IDs that the caller chose, and check those that the broker should report as
// duplicates.
func (c *Client) send(ackCtx context.Context, tasks []*pb.Task, chosen, check []bool, indexes []int) []batch {
	s := c.session
	s.mu.Lock()
	maxTasks, maxBytes := int(s.limits.GetBatchTasks()), s.maxBatchBytes()
	s.mu.Unlock()
	var batches []batch
	for len(indexes) > 0 {
		publish := &pb.Publish{Durability: c.durability}
		size := 0
		for _, at := range indexes {
			size += proto.Size(tasks[at])
			if n := len(publish.Tasks); n > 0 && (size > maxBytes || n >= maxTasks) {
				break
			}
			if check[at] {
				publish.CheckDuplicates = append(publish.CheckDuplicates, uint32(len(publish.Tasks)))
			} else if chosen[at] {
				publish.ChosenIds = append(publish.ChosenIds, uint32(len(publish.Tasks)))
			}
			publish.Tasks = append(publish.Tasks, tasks[at])
		}
		next := batch{tasks: indexes[:len(publish.Tasks)]}
		indexes = indexes[len(publish.Tasks):]
		s.mu.Lock()
		if next.err = s.await(ackCtx, func() bool { return s.unacknowledged < maxUnacknowledged }); next.err == nil {
			next.call = s.startCall(&call{publish: publish})
		}
		s.mu.Unlock()
		batches = append(batches, next)
	}
	return batches
}
