package agenthub

import (
	"context"
	"fmt"
	"math"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	pb "agenthub/agenthubv1"
)

var errJournalBehind = &Error{Code: codes.Unavailable, Message: "the broker does not have the rest of the journal yet"}

// resume prepares the run of a task that has steps. It does nothing for other tasks.
func (j *job) resume(ctx context.Context, task *Task) error {
	start := j.delivery.Task.GetContinuation().GetJournal()
	if start == nil {
		return nil
	}
	events, err := j.readJournal(ctx, start)
	var folded *journal
	if err == nil {
		folded, err = foldJournal(events, start)
	}
	if err != nil {
		return fmt.Errorf("the journal of the task can't be read: %w", err)
	}
	for _, each := range folded.inputs {
		task.Inputs = append(task.Inputs, inputOf(each))
	}
	if folded.hasOwnState = task.State != nil || len(task.Inputs) > 0; folded.hasOwnState {
		folded.makeOptional("")
	}
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	j.journal, j.open.cursor = folded, start.EventCount
	j.recorder = recorder{header: start.Header, hasJournal: true}
	if j.handler.loadJournal(); folded.target > 0 && j.isVersion1() {
		j.handler.mute.chunks = math.MaxInt
	}
	if j.journal.hasCost {
		// Without a report, the broker would count the estimate of the task again.
		j.lease.cost = plusCost(nil, 0)
	}
	return nil
}

// readJournal returns the events that the task had at its delivery.
func (j *job) readJournal(ctx context.Context, start *pb.JournalStart) ([]*pb.StreamEvent, error) {
	events := make([]*pb.StreamEvent, len(start.Events))
	for i, serialized := range start.Events {
		events[i] = &pb.StreamEvent{}
		if err := proto.Unmarshal(serialized, events[i]); err != nil {
			return nil, &Error{Code: codes.DataLoss, Message: fmt.Sprintf("event %d is damaged: %v", i+1, err)}
		}
	}
	for len(events) < int(start.EventCount) {
		page, err := j.readPage(ctx, uint32(len(events)))
		if err != nil {
			return nil, err
		}
		events = append(events, page...)
	}
	return events[:start.EventCount], nil
}

// readPage returns at least one of the events after a number.
func (j *job) readPage(ctx context.Context, after uint32) ([]*pb.StreamEvent, error) {
	return retry(ctx, j.client, func(ctx context.Context) ([]*pb.StreamEvent, error) {
		request := &pb.ReadJournalRequest{Mailbox: j.lease.attachment.spec.Mailbox, TaskId: j.lease.taskID, After: after, Lease: j.heldLease()}
		page, err := pb.NewBrokerClient(j.client).ReadJournal(ctx, request)
		if err == nil && len(page.Events) == 0 {
			return nil, errJournalBehind
		}
		return page.GetEvents(), err
	})
}
