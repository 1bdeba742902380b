package agenthub

import (
	"context"
	"errors"
	"log"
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
