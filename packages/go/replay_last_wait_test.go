package agenthub

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	pb "agenthub/agenthubv1"
)

var scopesOfCalls = map[string]func(Handler) Handler{
	"handler": func(handler Handler) Handler { return handler },
	"step": func(handler Handler) Handler {
		return func(ctx context.Context, task *Task) (any, error) {
			return Step(ctx, task, "tool", func(ctx context.Context) (any, error) { return handler(ctx, task) }, nil)
		}
	},
}

func TestEarlyReturnHoldsAHandlerAndFailsAStep(t *testing.T) {
	for name, in := range scopesOfCalls {
		t.Run(name, func(t *testing.T) {
			d := newDeployment(t)
			d.change(in(d.stepsAndQuestion("mark")), WorkOptions{}, in(func(context.Context, *Task) (any, error) { return "handled", nil }))
			if name == "handler" {
				d.expectHold(`the handler has returned without repeating step("mark")`)
				d.deploy(WorkOptions{}, in(d.stepsAndQuestion("mark")))
				d.expect("no", "held")
			} else {
				d.expectMistake(`step("tool") has returned without repeating step("mark"); replay the task`)
			}
		})
	}
}

func TestADelayBetweenTriesIsNoWait(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		saveError := errOutage
		if isFixed := r.runs.Load() > 1; isFixed {
			saveError = r.effect(ctx, task, "convert")
		}
		slowly := &StepOptions{Retry: &RetryPolicy{Backoff: time.Hour}}
		return "saved", do(ctx, task, "save", slowly, func(context.Context) error { return saveError })
	})
	r.until(EventWait)
	if err := r.client.Wake(t.Context(), r.name, "task"); err != nil {
		t.Fatal(err)
	}
	r.expect("saved")
}

// runUntilIdle returns when a parent has stored its markers, because its child asks.
func (d *deployment) runUntilIdle(handler Handler) {
	startWorker(d.t, d.client, d.name+"-review", askClerk, nil)
	startWorker(d.t, d.client, d.name+"-billing", func(context.Context, *Task) (any, error) { d.record("charge"); return nil, nil }, nil)
	d.deploy(WorkOptions{Grace: time.Millisecond}, handler)
	until(d.t, "the parent stores its markers", func() bool {
		page, _ := pb.NewBrokerClient(d.client).ReadJournal(d.t.Context(), &pb.ReadJournalRequest{Mailbox: d.name, TaskId: "task"})
		return slices.ContainsFunc(page.GetEvents(), func(event *pb.StreamEvent) bool { return strings.Contains(event.GetHandOver().GetId(), "-review") })
	})
}

func TestAParentWhoseChildAsksIsHeldAfterAChange(t *testing.T) {
	parent := func(charge, review string) Handler {
		return func(ctx context.Context, task *Task) (any, error) {
			if _, err := task.Request(ctx, TaskInput{To: task.To + "-billing", Payload: charge}, nil); err != nil {
				return nil, err
			}
			return "shipped", errorOf(task.Request(ctx, TaskInput{To: task.To + "-review", Payload: review}, nil))
		}
	}
	for name, in := range scopesOfCalls {
		for child, changed := range map[string]Handler{"-billing": parent("40 EUR", "order"), "-review": parent("40", "the order")} {
			t.Run(name+child, func(t *testing.T) {
				d := newDeployment(t)
				d.runUntilIdle(in(parent("40", "order")))
				d.deploy(WorkOptions{}, in(changed))
				d.expectHold(`request("` + d.name + child)
				d.deploy(WorkOptions{}, in(parent("40", "order")))
				d.send("", "yes")
				d.expect("shipped", "held")
				d.expectEvents("charge")
			})
		}
	}
}

func TestAParentContinuesAfterItsOwnWorkBesideAWaitingChild(t *testing.T) {
	for name, steps := range map[string][]string{"a new call": {"notify"}, "a return": nil} {
		t.Run(name, func(t *testing.T) {
			d := newDeployment(t)
			parent := func(ctx context.Context, task *Task) (any, error) {
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				go task.Request(ctx, TaskInput{To: task.To + "-review"}, nil)
				awaitJob(task, func(j *job) bool { return d.runs.Load() > 1 && j.handler.order.calls == 1 })
				for _, step := range steps {
					d.effect(ctx, task, step)
				}
				return "done", ctx.Err()
			}
			d.runUntilIdle(parent)
			d.deploy(WorkOptions{}, parent)
			d.expect("done")
		})
	}
}
