package agenthub

import (
	"context"
	"log/slog"
	"sync"
	"time"

	pb "agenthub/agenthubv1"
)

const (
	logWindow      = time.Minute
	linesPerWindow = 10
)

// limitedLog logs the failures that are not final, of which an outage may cause thousands. Each message has its own limit.
type limitedLog struct {
	mu      sync.Mutex
	windows map[string]lineWindow
}

type lineWindow struct {
	start time.Time
	count int
}

// log gives a line above the limit the level debug. The first line of the next window has the number of those.
func (l *limitedLog) log(logger *slog.Logger, level slog.Level, message string, args ...any) {
	l.mu.Lock()
	window := l.windows[message]
	if time.Since(window.start) >= logWindow {
		if omitted := window.count - linesPerWindow; omitted > 0 {
			args = append(args, "omitted", omitted)
		}
		window = lineWindow{start: time.Now()}
	}
	if window.count++; window.count > linesPerWindow {
		level = slog.LevelDebug
	}
	put(&l.windows, message, window)
	l.mu.Unlock()
	logger.Log(context.Background(), level, message, args...)
}

// logFailure logs a failed attempt, before its settlement. Only the broker's ack tells whether it was the last one.
func (j *job) logFailure(failed *pb.Failed, err error) {
	if !failed.Retryable {
		j.log().Error("a task has failed permanently", errorFields(err, failed.Stack)...)
		return
	}
	j.limitedLog.log(j.log(), slog.LevelWarn, "a task has failed", errorFields(err, failed.Stack)...)
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	j.lease.onExhausted = func() { j.log().Error("a task has failed in its last attempt", errorFields(err, failed.Stack)...) }
}

// logFailure logs a failed try. The caller holds no lock.
func (r *stepRun) logFailure(record *pb.Step, failure *StepError) {
	level, message := slog.LevelInfo, "a step has failed, and its caller gets the error"
	args := append(errorFields(failure, failure.stack), "step", r.spec.name, "try", r.try)
	switch {
	case failure.stack != "":
		level, message = slog.LevelWarn, "a step has panicked"
	case isPostponed(record):
		level, message = slog.LevelWarn, "a step has met an outage"
	case record.RetryAfterMs != nil:
		level, message = slog.LevelWarn, "a step has failed, and is tried again"
	}
	r.job.limitedLog.log(r.job.log(), level, message, args...)
}

func errorFields(err error, stack string) []any {
	if stack == "" {
		return []any{"error", err}
	}
	return []any{"error", err, "stack", stack}
}
