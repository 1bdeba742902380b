package agenthub

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	pb "agenthub/agenthubv1"
)

func TestEachSearchFilterSelectsEndedTasks(t *testing.T) {
	client := connectAgent(t, address, "archivist")
	handler := func(_ context.Context, task *Task) (any, error) {
		if task.Type == "bad" {
			return nil, Permanent(errors.New("unreadable"))
		}
		return "filed", nil
	}
	startWorker(t, client, "archive", handler, &WorkOptions{Agent: "clerk"})
	first := mustRequest(t, client, TaskInput{To: "archive", ID: "a-1", Payload: "a letter", ContextID: "c", Headers: map[string]string{"k": "v"}})
	// Tasks that end in the same millisecond have no defined order.
	later := first.FinishedAt.Add(time.Millisecond)
	until(t, "the clock has advanced", func() bool { return time.Now().After(later) })
	client.Publish(t.Context(), TaskInput{To: "archive", ID: "b-1", Type: "bad"})
	search := func(query SearchQuery) (ids []string) {
		query.Mailbox, query.PageSize = "archive", 1
		for record, err := range client.Search(query).All(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, record.Task.ID)
		}
		return ids
	}
	until(t, "both tasks are indexed", func() bool { return len(search(SearchQuery{})) == 2 })
	for _, each := range []struct {
		query SearchQuery
		want  []string
	}{
		{SearchQuery{Executor: "clerk"}, []string{"b-1", "a-1"}},
		{SearchQuery{Executor: "nobody"}, nil},
		{SearchQuery{Type: "bad"}, []string{"b-1"}},
		{SearchQuery{States: []TaskState{StateFailed}}, []string{"b-1"}},
		{SearchQuery{Since: later}, []string{"b-1"}},
		{SearchQuery{Until: later}, []string{"a-1"}},
		{SearchQuery{Requester: "archivist"}, []string{"a-1"}},
		{SearchQuery{ContextID: "c"}, []string{"a-1"}},
		{SearchQuery{Headers: map[string]string{"k": "v"}}, []string{"a-1"}},
		{SearchQuery{IDPrefix: "b-"}, []string{"b-1"}},
		{SearchQuery{Text: "letter"}, []string{"a-1"}},
		{SearchQuery{Text: "LETTER"}, nil},
		{SearchQuery{Text: "LETTER", IgnoreCase: true}, []string{"a-1"}},
	} {
		if got := search(each.query); !slices.Equal(got, each.want) {
			t.Errorf("%+v: got %q, want %q", each.query, got, each.want)
		}
	}
	info, err := client.GetTask(t.Context(), "archive", "a-1", &GetTaskOptions{IncludeHistory: true})
	if err != nil || info.Record == nil {
		t.Fatalf("%+v, %v", info, err)
	}
	if r := info.Record; string(r.Task.Payload) != "a letter" || string(r.Result.Payload) != "filed" || r.ResultBytes != 5 || r.StartedAt.IsZero() {
		t.Errorf("%+v", r)
	}
}

func TestSearchContinuesAfterAnEmptyPageAndReportsEachGapOnce(t *testing.T) {
	b, client := startScripted(t)
	b.pages <- &pb.SearchTasksResponse{NextPageToken: "2", Gaps: []*pb.HistoryGap{{SinceMs: 1, UntilMs: 2}}}
	b.pages <- &pb.SearchTasksResponse{Gaps: []*pb.HistoryGap{{SinceMs: 1, UntilMs: 3}}}
	search := client.Search(SearchQuery{})
	for record, err := range search.All(t.Context()) {
		t.Error(record, err)
	}
	if gaps := search.Gaps(); !slices.Equal(gaps, []HistoryGap{{time.UnixMilli(1), time.UnixMilli(3)}}) {
		t.Error(gaps)
	}
}

func TestSearchAddsUpThePartlySearchedTasksOfItsPages(t *testing.T) {
	b, client := startScripted(t)
	count := uint32(2)
	b.pages <- &pb.SearchTasksResponse{NextPageToken: "2", PartlySearched: &count}
	b.pages <- &pb.SearchTasksResponse{PartlySearched: &count}
	search := client.Search(SearchQuery{Text: "a", IgnoreCase: true})
	for record, err := range search.All(t.Context()) {
		t.Error(record, err)
	}
	if got := search.PartlySearched(); got != 4 {
		t.Error(got)
	}
}
