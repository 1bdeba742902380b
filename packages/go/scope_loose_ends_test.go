package agenthub

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestPublishedSubtaskIsOrphanedOnlyIfItIsCancelled(t *testing.T) {
	for name, test := range map[string]struct {
		run     func(ctx context.Context, task *Task, own, unserved TaskInput) error
		warning string
	}{
		"unfinished": {warning: "orphaned", run: func(ctx context.Context, task *Task, _, unserved TaskInput) error {
			return errorOf(task.Publish(ctx, unserved, nil))
		}},
		"before a suspension and a retry": {warning: "orphaned", run: func(ctx context.Context, task *Task, _, unserved TaskInput) error {
			if err := errors.Join(errorOf(task.Publish(ctx, unserved, nil)), task.Sleep(ctx, brief, nil)); err != nil || task.Attempt > 1 {
				return err
			}
			return errOutage
		}},
		"in a step": {warning: "orphaned", run: func(ctx context.Context, task *Task, _, unserved TaskInput) error {
			return do(ctx, task, "send", nil, func(ctx context.Context) error { return errorOf(task.Publish(ctx, unserved, nil)) })
		}},
		"detached": {run: func(ctx context.Context, task *Task, _, unserved TaskInput) error {
			return errorOf(task.Publish(ctx, unserved, &SubtaskOptions{Detached: true}))
		}},
		"ended": {run: func(ctx context.Context, task *Task, own, _ TaskInput) error {
			own.Retain = true
			receipt, err := task.Publish(ctx, own, nil)
			if err != nil {
				return err
			}
			return task.job.client.Events(own.To, receipt.ID, 0).readAll(ctx, func(Event) bool { return true })
		}},
		"requested, and given up": {run: func(ctx context.Context, task *Task, _, unserved TaskInput) error {
			unserved.KeepResult = true
			if _, err := task.Publish(ctx, unserved, &SubtaskOptions{Key: "a"}); err != nil {
				return err
			}
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			go task.Request(ctx, unserved, &SubtaskOptions{Key: "a"})
			pollJob(task, func(j *job) bool { return len(j.awaitedSubtasks()) == 1 })
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newTrial(t)
			r.start(func(ctx context.Context, task *Task) (any, error) {
				return "done", test.run(ctx, task, TaskInput{To: r.name, Type: "echo"}, TaskInput{To: unservedMailbox})
			})
			r.until(EventEnd)
			expectLooseEnd(t, r.client, r.name, "task", test.warning, `its sub-task in "type:misuse-unserved"`)
		})
	}
}

func TestListenerBesideStepsIsNoLooseEndButAQuestionIs(t *testing.T) {
	for call, warnings := range map[string][]string{"Receive": nil, "Sleep": nil, "Ask": {"unawaited"}} {
		t.Run(call, func(t *testing.T) {
			r := newTrial(t)
			r.start(func(ctx context.Context, task *Task) (any, error) {
				startPending(ctx, task, handlerCalls[call], "")
				return "paid", r.say(ctx, task, "pay")
			})
			r.expect("paid", warnings...)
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
	r.expect("done", "unawaited")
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
