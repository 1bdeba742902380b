package agenthub

import (
	"context"
	"io"
	"strings"
	"testing"
)

func TestReturnedResultPassesItsUploadOn(t *testing.T) {
	client, err := Connect(t.Context(), address, &Options{LargePayloads: true, Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	startWorker(t, client, "type:draw", func(context.Context, *Task) (any, error) {
		return Upload(strings.NewReader("image"), "image/png"), nil
	}, nil)
	startWorker(t, client, "type:route", func(ctx context.Context, task *Task) (any, error) {
		return task.Request(ctx, TaskInput{To: "type:draw"}, nil)
	}, nil)
	result := mustRequest(t, client, TaskInput{To: "type:route"})
	reader := result.Open(t.Context())
	defer reader.Close()
	if payload, err := io.ReadAll(reader); err != nil || string(payload) != "image" || result.ContentType != "image/png" {
		t.Errorf("got %q as %s, and the error %v", payload, result.ContentType, err)
	}
}

func TestResultsThatWouldLoseContentAreRefusedWithAdvice(t *testing.T) {
	for advice, answer := range map[string]any{
		"which has not succeeded: no such page": &Result{Outcome: OutcomeFailed, Error: "no such page"},
		"result[0] has an uploaded payload":     []*Result{{uploaded: &uploaded{}}},
		"wrap it in agenthub.Upload":            strings.NewReader("image"),
	} {
		if _, _, _, err := encodeResult(t.Context(), answer); err == nil || !strings.Contains(err.Error(), advice) {
			t.Errorf("got %v, want %q", err, advice)
		}
	}
}

func TestResultIsRefusedAsPayload(t *testing.T) {
	if _, err := (TaskInput{To: "next", Payload: &Result{}}).message(); err == nil || !strings.Contains(err.Error(), "send its Payload") {
		t.Error(err)
	}
}
