package agenthub

import (
	"context"
	"fmt"
	"slices"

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
	folded, events, err := j.loadJournal(ctx, start)
	if err != nil {
		return fmt.Errorf("the journal of the task can't be read: %w", err)
	}
	for _, each := range folded.inputs {
		task.Inputs = append(task.Inputs, inputOf(each))
	}
	folded.hasOwnState = task.State != nil || len(task.Inputs) > 0
	if folded.hasOwnState {
		folded.makeOptional("")
	}
	match := &outputMatch{}
	if start.MayKeepOutput {
		match = newOutputMatch(events)
	}
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	j.journal, j.open.cursor = folded, start.EventCount
	j.recorder = recorder{header: start.Header, hasJournal: true}
	if start.Header == nil {
		j.continueVersion1()
	}
	j.output.keep(match)
	j.isReplaying.Store(folded.lastAction > 0 && !folded.hasOwnState)
	j.handler.loadJournal()
	if j.journal.hasCost {
		// Without a report, the broker would count the estimate of the task again.
		j.lease.cost = plusCost(nil, 0)
	}
	return nil
}

// loadJournal reads and folds the events, with only those chunks that the run needs.
func (j *job) loadJournal(ctx context.Context, start *pb.JournalStart) (folded *journal, events []*pb.StreamEvent, err error) {
	if events, err = j.readJournal(ctx, start); err != nil {
		return nil, nil, err
	}
	if folded, err = foldJournal(events, start); err != nil {
		return nil, nil, err
	}
	if needed := neededOutput(events, folded, start); len(needed) > 0 {
		if events, err = j.withOutput(ctx, events, needed); err == nil {
			folded, err = foldJournal(events, start)
		}
	}
	return folded, events, err
}

// neededOutput returns the omitted chunks that the run repeats, or compares with its own.
func neededOutput(events []*pb.StreamEvent, folded *journal, start *pb.JournalStart) (needed map[*pb.OmittedOutput]bool) {
	missing := map[string]bool{}
	for _, step := range folded.steps {
		for _, chunk := range folded.reader.missing(step) {
			missing[chunk.Step] = true
		}
	}
	isMissing := func(each *pb.ChunkCount) bool { return missing[each.Step] }
	comparedFrom := len(events)
	if start.MayKeepOutput {
		comparedFrom = tentativeStart(events)
	}
	for index, event := range events {
		if omitted := event.GetOmittedOutput(); omitted != nil && (index >= comparedFrom || slices.ContainsFunc(omitted.Steps, isMissing)) {
			put(&needed, omitted, true)
		}
	}
	return needed
}

func (j *job) withOutput(ctx context.Context, events []*pb.StreamEvent, needed map[*pb.OmittedOutput]bool) (result []*pb.StreamEvent, err error) {
	var page []*pb.StreamEvent
	var first uint32
	for _, event := range events {
		omitted := event.GetOmittedOutput()
		if !needed[omitted] {
			result = append(result, event)
			continue
		}
		for number := omitted.FirstNumber; number <= omitted.LastNumber; number++ {
			if number >= first+uint32(len(page)) {
				if page, err = j.readPage(ctx, number-1, false); err != nil {
					return nil, err
				}
				first = number
			}
			result = append(result, page[number-first])
		}
	}
	return result, nil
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
	for count := uint32(len(events)); count < start.EventCount; {
		page, err := j.readPage(ctx, count, true)
		if err != nil {
			return nil, err
		}
		for _, event := range page {
			if count < start.EventCount {
				events = append(events, event)
			}
			count = max(count+1, event.GetOmittedOutput().GetLastNumber())
		}
	}
	return events, nil
}

// readPage returns at least one of the events after a number.
func (j *job) readPage(ctx context.Context, after uint32, omitOutput bool) ([]*pb.StreamEvent, error) {
	return retry(ctx, j.client, func(ctx context.Context) ([]*pb.StreamEvent, error) {
		request := &pb.ReadJournalRequest{Mailbox: j.lease.attachment.spec.Mailbox, TaskId: j.lease.taskID, After: after, Lease: j.heldLease(), OmitOutput: omitOutput}
		page, err := pb.NewBrokerClient(j.client).ReadJournal(ctx, request)
		if err == nil && len(page.Events) == 0 {
			return nil, errJournalBehind
		}
		return page.GetEvents(), err
	})
}
