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
