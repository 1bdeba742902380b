package agenthub

import (
	"context"
	"crypto/rand"
	"errors"
	"iter"
	"strings"
	"testing"
	"time"

	pb "agenthub/agenthubv1"
)

func listedIDs(t *testing.T, tasks iter.Seq2[*TaskInfo, error]) string {
	t.Helper()
	var ids []string
	for task, err := range tasks {
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, task.ID)
	}
	return strings.Join(ids, " ")
}

func TestDeadLettersAreListedReplayedAndDeleted(t *testing.T) {
	client, mailbox, ctx := connectAgent(t, address, rand.Text()), rand.Text(), t.Context()
	startWorker(t, client, mailbox, func(context.Context, *Task) (any, error) { return nil, Permanent(errors.New("no")) }, nil)
	client.Request(ctx, TaskInput{To: mailbox, ID: "a"}, nil)
	client.Request(ctx, TaskInput{To: mailbox, ID: "b"}, nil)
	if _, err := client.Pause(ctx, mailbox); err != nil {
		t.Fatal(err)
	}
	if _, err := pb.NewBrokerClient(client).RerunTask(ctx, &pb.RerunTaskRequest{Mailbox: mailbox, TaskId: "b"}); err != nil {
		t.Fatal(err)
	}
	if got, err := client.DeleteDeadLetters(ctx, mailbox, DeadLetters{}); got != 0 || err != nil {
		t.Fatalf("deleted without IDs: %v, %v", got, err)
	}
	if got, err := client.ReplayDeadLetters(ctx, mailbox, DeadLetters{}, nil); got != (ReplayResult{}) || err != nil {
		t.Fatalf("replayed without IDs: %+v, %v", got, err)
	}
	got, err := client.ReplayDeadLetters(ctx, mailbox, DeadLetters{All: true}, nil)
	if got.Replayed != 1 || got.SkippedReruns != 1 || got.Warning == "" || err != nil {
		t.Fatalf("ReplayDeadLetters: %+v, %v", got, err)
	}
	if got := listedIDs(t, client.ListDeadLetters(ctx, mailbox)); got != "b" {
		t.Fatalf("ListDeadLetters: %q", got)
	}
	if got, err := client.DeleteDeadLetters(ctx, "dead:"+mailbox, DeadLetters{IDs: []string{"a", "b"}}); got != 1 || err != nil {
		t.Fatalf("DeleteDeadLetters: %v, %v", got, err)
	}
}

func TestTasksAreSelectedByTheirFairnessKey(t *testing.T) {
	client, mailbox, ctx := connectAgent(t, address, rand.Text()), rand.Text(), t.Context()
	startWorker(t, client, mailbox, func(context.Context, *Task) (any, error) { return nil, Permanent(errors.New("no")) }, nil)
	for _, key := range []string{"a", "b", "c"} {
		client.Request(ctx, TaskInput{To: mailbox, ID: key, FairnessKey: key}, nil)
	}
	if _, err := client.Pause(ctx, mailbox); err != nil {
		t.Fatal(err)
	}
	if _, err := client.CancelTasks(ctx, mailbox, CancelTasksOptions{}); err == nil {
		t.Fatal("cancelled without a key")
	}
	if got := listedIDs(t, client.ListTasks(ctx, TaskQuery{Mailbox: mailbox, FairnessKey: "b"})); got != "b" {
		t.Fatalf("ListTasks: %q", got)
	}
	if got, err := client.ReplayDeadLetters(ctx, mailbox, DeadLetters{FairnessKey: "a"}, nil); got.Replayed != 1 || err != nil {
		t.Fatalf("ReplayDeadLetters: %+v, %v", got, err)
	}
	if got, err := client.DeleteDeadLetters(ctx, mailbox, DeadLetters{FairnessKey: "b"}); got != 1 || err != nil {
		t.Fatalf("DeleteDeadLetters: %v, %v", got, err)
	}
	if got, err := client.CancelTasks(ctx, mailbox, CancelTasksOptions{FairnessKey: "a"}); got != 1 || err != nil {
		t.Fatalf("CancelTasks: %v, %v", got, err)
	}
	if got := listedIDs(t, client.ListTasks(ctx, TaskQuery{Mailbox: mailbox})); got != "c" {
		t.Fatalf("the remaining tasks: %q", got)
	}
}

func TestScheduleIsListedAndRun(t *testing.T) {
	client, mailbox, ctx := connectAgent(t, address, rand.Text()), rand.Text(), t.Context()
	if _, err := client.Publish(ctx, TaskInput{To: mailbox, ID: "digest", Repeat: &Repeat{Cron: "0 0 29 2 *"}}); err != nil {
		t.Fatal(err)
	}
	id, err := client.RunSchedule(ctx, mailbox, "digest")
	if !strings.HasPrefix(id, "digest@") || err != nil {
		t.Fatalf("RunSchedule: %q, %v", id, err)
	}
	var info *TaskInfo
	until(t, "the scheduled task", func() bool {
		info, err = client.GetTask(ctx, mailbox, id, &GetTaskOptions{IncludeTask: true})
		return err == nil
	})
	if got := "digest@" + info.Task.Occurrence().Format(time.RFC3339); got != id {
		t.Errorf("Occurrence: got %s, want %s", got, id)
	}
	for _, other := range []string{"plain", "2027-02-03T06:00:00Z", "a@2027-02-30T06:00:00Z", "a@2027-02-03T06:00:00.5Z"} {
		if got := (&Task{ID: other}).Occurrence(); !got.IsZero() {
			t.Errorf("Occurrence of %s: %v", other, got)
		}
	}
	if got := listedIDs(t, client.ListSchedules(ctx, mailbox)); got != "digest" {
		t.Fatalf("ListSchedules: %q", got)
	}
}
