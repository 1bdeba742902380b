package agenthub

import (
	"context"
	"crypto/rand"
	"log/slog"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "agenthub/agenthubv1"
)

func TestPublishThatOutlastsItsHandlerIsALooseEndOnlyIfItFails(t *testing.T) {
	for name, refused := range map[string][]*pb.Refusal{"accepted": nil, "refused": {{Code: uint32(codes.PermissionDenied)}}} {
		t.Run(name, func(t *testing.T) {
			b, client := startScripted(t)
			handler := b.deliver(client, 1)[0]
			go handler.Publish(t.Context(), TaskInput{To: "child"}, nil)
			publish := b.nextPublish()
			handler.end <- nil
			untilSession(t, client, "the handler has returned", func(*session) bool { return handler.job.handler.closed })
			b.acknowledge(&pb.PublishAck{Batch: publish.Batch, Refused: refused})
			if got := b.nextSettlement(); strings.Contains(got.GetFailed().GetError(), `publish("child") has failed`) != (refused != nil) {
				t.Error(got)
			}
		})
	}
}

func TestCallBetweenTheReturnAndTheSettlementFailsTheTask(t *testing.T) {
	b, client := startScripted(t)
	handler := b.deliver(client, 1)[0]
	handler.mustEmit(t, "last")
	write := b.nextWrite()
	handler.end <- nil
	untilSession(t, client, "the handler has returned", func(*session) bool { return handler.job.output.ended })
	do(t.Context(), handler.Task, "pay", nil, context.Cause)
	b.answerWrite(write)
	if got := b.nextSettlement().GetFailed(); !strings.Contains(got.GetError(), `step("pay") is too late`) || got.Retryable {
		t.Error(got)
	}
}

func TestListenerBesideStepsIsNoLooseEndButAQuestionIs(t *testing.T) {
	for _, call := range []string{"Receive", "Sleep", "Ask"} {
		t.Run(call, func(t *testing.T) {
			r := newTrial(t)
			r.start(func(ctx context.Context, task *Task) (any, error) {
				startPending(ctx, task, handlerCalls[call], "")
				return "paid", r.say(ctx, task, "pay")
			})
			if call == "Ask" {
				r.expectMistake("the handler has returned while ask() was pending")
			} else {
				r.expect("paid")
			}
		})
	}
}

func TestStepThatOutlastsItsHandlerAndSucceedsIsNoLooseEnd(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		go do(ctx, task, "audit", nil, func(context.Context) error {
			pollJob(task, func(j *job) bool { return j.handler.closed })
			return nil
		})
		pollJob(task, func(j *job) bool { return len(j.handler.running) == 1 })
		return "done", nil
	})
	r.expect("done")
}

func TestStepInItsRetryDelayIsALooseEnd(t *testing.T) {
	r := newTrial(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		slowly, tried := &StepOptions{Retry: &RetryPolicy{Backoff: time.Hour}}, make(chan struct{})
		go do(ctx, task, "pay", slowly, func(context.Context) error {
			close(tried)
			return errOutage
		})
		<-tried
		return "done", nil
	})
	r.expectMistake(`step("pay") was pending`)
}

func expectLines(t *testing.T, logged <-chan string, parts ...string) {
	t.Helper()
	if len(logged) != len(parts) {
		t.Errorf("got %d lines, want %q", len(logged), parts)
	}
	for i := 0; len(logged) > 0; i++ {
		if line := <-logged; i >= len(parts) || !strings.Contains(line, parts[i]) {
			t.Errorf("line %d is %s", i+1, line)
		}
	}
}

func TestOptionsWithoutEffectAreLogged(t *testing.T) {
	t.Parallel()
	logged, mailbox := make(lines, 100), rand.Text()
	client, err := Connect(t.Context(), address, &Options{
		Logger: slog.New(slog.NewTextHandler(logged, nil)), Token: "a", TokenSource: fixedToken(""),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	startWorker(t, client, mailbox, func(ctx context.Context, task *Task) (any, error) {
		return nil, errorOf(task.Publish(ctx, TaskInput{To: unservedMailbox}, &SubtaskOptions{Detached: true, OnProgress: func(Progress) {}}))
	}, nil)
	mustRequest(t, client, TaskInput{To: mailbox, Requester: "other", MaxAttempts: -1})
	_, _ = client.GetTask(t.Context(), "", "task", &GetTaskOptions{IncludeHistory: true})
	expectLines(t, logged, "TokenSource", "Requester=other", "MaxAttempts=-1", "OnProgress", "IncludeHistory")
}

func TestPanicOfALimitedBodyInAUnitTestIsAStepError(t *testing.T) {
	err := do(t.Context(), &Task{}, "a", &StepOptions{Timeout: time.Hour}, func(context.Context) error { panic("broken") })
	if failure, _ := err.(*StepError); failure == nil || failure.Type != "panic" {
		t.Error(err)
	}
}
