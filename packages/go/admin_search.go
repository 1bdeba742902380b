package agenthub

import (
	"context"
	"iter"
	"slices"
	"time"

	pb "agenthub/agenthubv1"
)

// Search iterates over ended tasks. It is not safe for concurrent use.
type Search struct {
	client         *Client
	query          SearchQuery
	gaps           []HistoryGap
	partlySearched int
}

// SearchQuery selects ended tasks. A task must match all fields that are set.
type SearchQuery struct {
	// Mailbox is the mailbox that the task was sent to.
	Mailbox string
	Type    string
	// States are any of succeeded, failed, cancelled, expired and delivered.
	States []TaskState
	// The task has ended at or after Since, and before Until.
	Since, Until time.Time
	Requester    string
	Executor     string
	ContextID    string
	// Headers must all be present, with these values.
	Headers  map[string]string
	IDPrefix string
	// Text occurs in the error, or in the first 16 KiB of the payload or the result. JSON escapes are decoded.
	Text string
	// IgnoreCase matches Text in upper and lower case.
	IgnoreCase bool
	// PageSize is the number of tasks that one call loads, at most 1000. Default: 100.
	PageSize int
}

// TaskRecord is an ended task in the history.
type TaskRecord struct {
	// Task has a truncated payload if its Size is less than PayloadBytes.
	Task *Task
	// Result has a truncated payload if its Size is less than ResultBytes.
	Result *Result
	// StartedAt is when the last worker received the task. It is zero if the task was not leased when it ended.
	StartedAt time.Time
	// PayloadBytes and ResultBytes are the full sizes of the two payloads.
	PayloadBytes, ResultBytes int
	// EventCount is the number of events before the end.
	EventCount int
	// ReportedCost is what its attempts have reported, without its sub-tasks. HasReportedCost is false without a report.
	// [Task.Cost] is the estimate.
	ReportedCost    int64
	HasReportedCost bool

	replayWarnings *[]ReplayWarning
}

// HistoryGap is a period in which the search index lacks tasks.
type HistoryGap struct{ Since, Until time.Time }

// Search prepares a search in the history of ended tasks. [Search.All] runs it.
func (c *Client) Search(query SearchQuery) *Search { return &Search{client: c, query: query} }

// All iterates over the matching tasks, newest first, loading one page at a time. Payloads are truncated to 16 KiB. An
// error ends the iteration.
func (s *Search) All(ctx context.Context) iter.Seq2[*TaskRecord, error] {
	return paginate(s.client.session.recordOf, func(token string) ([]*pb.TaskRecord, string, error) {
		page, err := pb.NewBrokerClient(s.client).SearchTasks(ctx, s.query.message(token))
		if err != nil {
			return nil, "", err
		}
		if token == "" {
			s.partlySearched = 0
		}
		s.partlySearched += int(page.GetPartlySearched())
		for _, each := range page.GetGaps() {
			// Several pages may report the same gap, and a gap that is still open grows.
			gap := HistoryGap{time.UnixMilli(each.SinceMs), time.UnixMilli(each.UntilMs)}
			s.gaps = slices.DeleteFunc(s.gaps, func(known HistoryGap) bool { return known.Since.Equal(gap.Since) })
			s.gaps = append(s.gaps, gap)
		}
		return page.GetRecords(), page.GetNextPageToken(), nil
	})
}

// Gaps returns the periods in which matching tasks may be missing, as reported with the pages that were loaded so far.
func (s *Search) Gaps() []HistoryGap { return slices.Clone(s.gaps) }

// PartlySearched returns how many tasks the pages so far left out although they may contain Text, because their payload
// or result is longer than 16 KiB, uploaded, or not stored.
func (s *Search) PartlySearched() int { return s.partlySearched }

func (q SearchQuery) message(token string) *pb.SearchTasksRequest {
	return &pb.SearchTasksRequest{
		Mailbox:    q.Mailbox,
		Type:       q.Type,
		States:     stateMessages(q.States),
		SinceMs:    optionalMilliseconds(q.Since),
		UntilMs:    optionalMilliseconds(q.Until),
		Requester:  q.Requester,
		Executor:   q.Executor,
		ContextId:  q.ContextID,
		Headers:    q.Headers,
		IdPrefix:   q.IDPrefix,
		Text:       q.Text,
		IgnoreCase: q.IgnoreCase,
		PageSize:   uint32(min(max(q.PageSize, 0), maxPageSize)),
		PageToken:  token,
	}
}

func (s *session) recordOf(record *pb.TaskRecord) *TaskRecord {
	return &TaskRecord{
		Task:         s.taskOf(record.Task, record.Result.GetAttempts(), record.AcceptedAtMs),
		Result:       s.resultOf(record.Result),
		StartedAt:    optionalTime(record.StartedAtMs),
		PayloadBytes: int(record.PayloadBytes),
		ResultBytes:  int(record.ResultBytes),
		EventCount:   int(record.EventCount),

		ReportedCost:    amountOf(record.GetReportedCost()),
		HasReportedCost: record.ReportedCost != nil,

		replayWarnings: replayWarningsOf(record.ReplayWarnings),
	}
}

// optionalMilliseconds is the inverse of [optionalTime].
func optionalMilliseconds(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}
