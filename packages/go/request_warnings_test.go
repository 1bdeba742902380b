package agenthub

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

func TestRequestWithAnUnansweredQuestionIsLogged(t *testing.T) {
	firstLookupDelay = 10 * time.Millisecond
	t.Cleanup(func() { firstLookupDelay = 5 * time.Second })
	startWorker(t, connectAgent(t, address, "clerk"), "type:ask-back", func(context.Context, *Task) (any, error) {
		return nil, Suspend("Refund?", nil)
	}, nil)
	client, output := connectWithLog(t, address, "deaf")
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		// The worker may not be attached at the first lookup.
		for !strings.Contains(<-output, "has asked a question") {
		}
	}()
	if _, err := client.Request(ctx, TaskInput{To: "type:ask-back"}, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("the request has ended without an answer: %v", err)
	}
}

func TestUnansweredQuestionOfASubtaskIsLoggedOnlyForTheRoot(t *testing.T) {
	firstLookupDelay = 10 * time.Millisecond
	t.Cleanup(func() { firstLookupDelay = 5 * time.Second })
	worker, workerOutput := connectWithLog(t, address, "delegator")
	startWorker(t, worker, "type:ask-below", func(context.Context, *Task) (any, error) { return nil, Suspend("Refund?", nil) }, nil)
	startWorker(t, worker, "type:ask-above", func(ctx context.Context, task *Task) (any, error) {
		return nil, errorOf(task.Request(ctx, TaskInput{To: "type:ask-below"}, nil))
	}, nil)
	client, output := connectWithLog(t, address, "deaf-root")
	go client.Request(t.Context(), TaskInput{To: "type:ask-above"}, nil)
	for !strings.Contains(<-output, "has asked a question") {
	}
	for len(workerOutput) > 0 {
		if line := <-workerOutput; strings.Contains(line, "has asked a question") {
			t.Error(line)
		}
	}
}

func TestStreamWithoutWorkerIsLogged(t *testing.T) {
	client, output := connectWithLog(t, address, "reader")
	stream, err := client.Stream(t.Context(), TaskInput{To: "type:silent", ID: "chat"})
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for range stream.All(t.Context()) {
		}
	}()
	if line := <-output; !strings.Contains(line, "a stream is waiting") || !strings.Contains(line, "task=chat") {
		t.Error(line)
	}
}
