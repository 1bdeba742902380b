package agenthub

import (
	"context"
	"fmt"
	"testing"

	pb "agenthub/agenthubv1"
)

func TestReplayWithAHigherBudgetContinuesAtTheRefusedStep(t *testing.T) {
	r := newTrial(t)
	r.publish(TaskInput{To: r.name, ID: "task", Budget: 50})
	startWorker(t, r.client, r.name, func(ctx context.Context, task *Task) (any, error) {
		return nil, do(ctx, task, "agent", retrying(3), func(ctx context.Context) error {
			for _, name := range []string{"find", "read"} {
				pay := func(context.Context) error { r.record(fmt.Sprint(name, ":", task.Budget)); return nil }
				if err := do(ctx, task, name, &StepOptions{Cost: 40}, pay); err != nil {
					return err
				}
			}
			return nil
		})
	}, nil)
	r.until(EventEnd)
	request := &pb.ReplayDeadLettersRequest{Mailbox: r.name, Budget: 80}
	if err := errorOf(pb.NewAdminClient(r.client).ReplayDeadLetters(t.Context(), request)); err != nil {
		t.Fatal(err)
	}
	r.expectEvents("find:50 read:80")
	r.expect("")
}

func TestReplayWithAHigherBudgetContinuesSubtasksWhoseFailuresWereHandled(t *testing.T) {
	r := newTrial(t)
	r.publish(TaskInput{To: r.name, ID: "task", Budget: 10})
	startWorker(t, r.client, r.name, func(ctx context.Context, task *Task) (any, error) {
		search := func(ctx context.Context) error { return errorOf(task.Request(ctx, TaskInput{To: r.name}, nil)) }
		text := "found"
		if task.Parent == nil {
			text = fmt.Sprint(do(ctx, task, "one", noRetry, search) == nil, ",", do(ctx, task, "two", noRetry, search) == nil)
		}
		return nil, do(ctx, task, "model", &StepOptions{Cost: 40}, func(context.Context) error { r.record(text); return nil })
	}, nil)
	r.until(EventEnd)
	request := &pb.ReplayDeadLettersRequest{Mailbox: r.name, Budget: 120, Confirm: true}
	if err := errorOf(pb.NewAdminClient(r.client).ReplayDeadLetters(t.Context(), request)); err != nil {
		t.Fatal(err)
	}
	r.expectEvents("found found true,true")
}
