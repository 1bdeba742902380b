package agenthub

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestGetTaskDescribesWaitingAndFinishedTasks(t *testing.T) {
	mailbox := rand.Text()
	client := connectAgent(t, address, mailbox)
	if _, err := client.Publish(t.Context(), TaskInput{To: mailbox, ID: "waiting", Payload: "text", Priority: PriorityHigh}); err != nil {
		t.Fatal(err)
	}
	info, err := client.GetTask(t.Context(), mailbox, "waiting", &GetTaskOptions{IncludeTask: true})
	if err != nil || info.State != StateQueued || info.WaitsFor != "no-worker" || info.Priority != PriorityHigh ||
		string(info.Task.Payload) != "text" || info.AcceptedAt.IsZero() || !info.DeadAt.IsZero() {
		t.Errorf("%+v, %v", info, err)
	}
	startWorker(t, client, mailbox, echo, nil)
	mustRequest(t, client, TaskInput{To: mailbox, ID: "kept", Payload: "answer", KeepResult: true})
	info, err = client.GetTask(t.Context(), mailbox, "kept", &GetTaskOptions{IncludeResult: true})
	if err != nil || info.State != StateSucceeded || string(info.Result.Payload) != "answer" {
		t.Errorf("%+v, %v", info, err)
	}
	if _, err := client.GetTask(t.Context(), mailbox, "unknown", nil); status.Code(err) != codes.NotFound {
		t.Error(err)
	}
}

func TestListTasksPagesFiltersStopsAndReportsErrors(t *testing.T) {
	mailbox := rand.Text()
	client := connectAgent(t, address, mailbox)
	tasks := []TaskInput{{To: mailbox, ID: "a"}, {To: mailbox, ID: "b", Delay: time.Hour}, {To: mailbox, ID: "c"}, {To: mailbox, ID: "d"}}
	if _, err := client.PublishBatch(t.Context(), tasks); err != nil {
		t.Fatal(err)
	}
	queued := client.ListTasks(t.Context(), TaskQuery{Mailbox: mailbox, States: []TaskState{StateQueued}, PageSize: 2})
	for _, want := range [][]string{{"a"}, {"a", "c", "d"}} {
		var got []string
		for info, err := range queued {
			if err != nil {
				t.Fatal(err)
			}
			if got = append(got, info.ID); len(want) == 1 {
				break
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var errs []error
	for _, err := range client.ListTasks(ctx, TaskQuery{}) {
		errs = append(errs, err)
	}
	if len(errs) != 1 || errs[0] == nil {
		t.Error(errs)
	}
}

func TestListTasksFiltersForHeldTasks(t *testing.T) {
	mailbox := rand.Text()
	client := connectAgent(t, address, mailbox)
	tasks := []TaskInput{{To: mailbox, ID: "later", Delay: time.Hour}, {To: mailbox, ID: "held"}}
	if _, err := client.PublishBatch(t.Context(), tasks); err != nil {
		t.Fatal(err)
	}
	go client.Work(t.Context(), mailbox, func(ctx context.Context, task *Task) (any, error) {
		return Ask[string](ctx, task, rand.Text(), nil)
	}, nil)
	first := func(query TaskQuery) (found *TaskInfo) {
		until(t, "a task is listed", func() bool {
			for found = range client.ListTasks(t.Context(), query) {
				break
			}
			return found != nil
		})
		return found
	}
	first(TaskQuery{Mailbox: mailbox, States: []TaskState{StateSuspended}})
	if _, err := client.Answer(t.Context(), mailbox, "held", "yes", nil); err != nil {
		t.Fatal(err)
	}
	if info := first(TaskQuery{Mailbox: mailbox, Held: true}); info.ID != "held" || !strings.Contains(info.Hold.Reason, "ask") {
		t.Errorf("%+v", info)
	}
}
