package agenthub

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
)

func TestDefaultLoggerPrintsNoEscapeCodes(t *testing.T) {
	logged := make(lines, 10)
	defer log.SetOutput(log.Writer())
	log.SetOutput(logged)
	client, err := Connect(t.Context(), address, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	const hostile = "\x1b[2J\u009b31m\r\a"
	startWorker(t, client, "type:hostile", func(_ context.Context, task *Task) (any, error) {
		if task.Attempt == 1 {
			panic(hostile)
		}
		return nil, Permanent(errors.New(hostile))
	}, nil)
	client.Request(t.Context(), TaskInput{To: "type:hostile", Backoff: time.Millisecond}, nil)
	for range 2 {
		if line := strings.TrimSuffix(<-logged, "\n"); strings.ContainsFunc(line, unicode.IsControl) || !strings.Contains(line, `\x1b[2J`) {
			t.Errorf("%q", line)
		}
	}
}

func TestOptionsWithoutTheirEffectAreLoggedOnce(t *testing.T) {
	client, output := connectWithLog(t, address, "hopeful")
	publish := func(task TaskInput) {
		t.Helper()
		if _, err := client.Publish(t.Context(), task); err != nil {
			t.Fatal(err)
		}
	}
	if publish(TaskInput{To: "type:hope", KeepResult: true, Requester: "hopeful", MaxAttempts: 255}); len(output) > 0 {
		t.Error(<-output)
	}
	for warning, task := range map[string]TaskInput{
		"KeepResult needs a Requester": {To: "type:hope", KeepResult: true},
		"MaxAttempts=256":              {To: "type:hope", MaxAttempts: 256},
	} {
		publish(task)
		publish(task)
		if len(output) != 1 || !strings.Contains(<-output, warning) {
			t.Errorf("not logged exactly once: %s", warning)
		}
	}
}

// captureLog returns a logger, and a function that takes its lines, each as attempt/step/message.
func captureLog(t *testing.T) (*slog.Logger, func() []string) {
	output := make(lines, 100)
	return slog.New(LogHandler(slog.NewJSONHandler(output, nil), nil)).With("app", "test"), func() (taken []string) {
		for len(output) > 0 {
			var line struct {
				Task, Step, Msg string
				Attempt         int
			}
			if err := json.Unmarshal([]byte(<-output), &line); err != nil || line.Task != "task" {
				t.Error(line, err)
			}
			taken = append(taken, fmt.Sprintf("%d/%s/%s", line.Attempt, line.Step, line.Msg))
		}
		return taken
	}
}

func TestConcurrentBranchesLogEachLineOnceAcrossSuspensions(t *testing.T) {
	r := newTrial(t)
	logger, take := captureLog(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		branch := func(name string) func(context.Context) error {
			return func(ctx context.Context) error {
				do(ctx, task, name, nil, func(ctx context.Context) error { logger.InfoContext(ctx, "working"); return nil })
				_, err := Ask[string](ctx, task, name, nil)
				if err == nil {
					logger.InfoContext(ctx, "answered "+name)
				}
				return err
			}
		}
		logger.InfoContext(ctx, "begun")
		if err := concurrently(ctx, branch("a"), branch("b")); err != nil {
			return nil, err
		}
		return askClerk(ctx, task)
	})
	for event := range r.client.Events(r.name, "task", 0).All(t.Context()) {
		if event.Kind == EventQuestion {
			r.send("", "yes")
		}
	}
	got := slices.Sorted(slices.Values(take()))
	if strings.Join(got, ",") != "1//answered a,1//answered b,1//begun,1/a/working,1/b/working" {
		t.Error(got)
	}
}

func TestRetryAndReplayOfDeadLetterLogNewLinesAndWarnings(t *testing.T) {
	r := newTrial(t)
	logger, take := captureLog(t)
	r.start(func(ctx context.Context, task *Task) (any, error) {
		logger.WarnContext(ctx, "careful")
		r.effect(ctx, task, "read")
		logger.InfoContext(ctx, "read")
		return "paid", do(ctx, task, "pay", noRetry, func(ctx context.Context) error {
			if logger.InfoContext(ctx, "paying"); r.runs.Load() < 3 {
				return io.EOF
			}
			return nil
		})
	})
	r.until(EventEnd)
	if err := r.replayDeadLetter(false); err != nil {
		t.Fatal(err)
	}
	r.expect("paid")
	if got := strings.Join(take(), ","); got != "1//careful,1//read,1/pay/paying,2//careful,2/pay/paying,1//careful,1/pay/paying" {
		t.Error(got)
	}
}

func TestOnlyAFinalFailureIsLoggedAsAnError(t *testing.T) {
	for name, each := range map[string]struct {
		warnings int
		handler  Handler
	}{
		"permanent": {0, func(context.Context, *Task) (any, error) { return nil, Permanent(io.EOF) }},
		"attempts":  {5, func(context.Context, *Task) (any, error) { return nil, io.EOF }},
		"panic":     {5, func(context.Context, *Task) (any, error) { panic(io.EOF) }},
		"tries": {linesPerWindow, func(ctx context.Context, task *Task) (any, error) {
			options := &StepOptions{Retry: &RetryPolicy{MaxAttempts: 13, Backoff: time.Millisecond, MaxBackoff: time.Millisecond}}
			return nil, do(ctx, task, "pay", options, func(context.Context) error { return io.EOF })
		}},
	} {
		client, output := connectWithLog(t, address, "loud")
		go client.Work(t.Context(), "type:loud-"+name, each.handler, nil)
		client.Request(t.Context(), TaskInput{To: "type:loud-" + name, Backoff: time.Millisecond}, nil)
		client.Close()
		var text string
		for len(output) > 0 {
			text += <-output
		}
		if parts := strings.Split(text, "level=ERROR"); len(parts) != 2 || !strings.Contains(parts[1], "EOF") || strings.Count(text, "level=WARN") != each.warnings {
			t.Error(name, text)
		}
	}
}
