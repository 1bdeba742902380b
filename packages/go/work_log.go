package agenthub

import (
	"context"
	"log/slog"
)

// jobKey is the context key of a handler's job.
type jobKey struct{}

// LogFields returns the mailbox, task, attempt and step that ctx belongs to. The step is the name of the innermost one, and
// is absent outside steps. Outside a handler, the result is nil.
func LogFields(ctx context.Context) []slog.Attr {
	j, ok := ctx.Value(jobKey{}).(*job)
	if !ok {
		return nil
	}
	if step := j.scopeOf(ctx).step; step != nil {
		return append(j.logFields(), slog.String("step", step.name.parts[1]))
	}
	return j.logFields()
}

// IsReplaying reports whether the journal shows that an earlier run of the handler has passed this point. It is always false
// inside a step. Use it only for logs: code for which it is false may still run twice.
func IsReplaying(ctx context.Context) bool {
	j, ok := ctx.Value(jobKey{}).(*job)
	return ok && j.isReplaying.Load()
}

// LogOptions configure [LogHandler].
type LogOptions struct {
	// KeepReplayed also writes the lines that a replay repeats.
	KeepReplayed bool
}

// LogHandler adds [LogFields] to each line, and leaves out the lines below [slog.LevelWarn] that a replay repeats. Both need
// a call that takes the ctx, such as [slog.InfoContext]. options may be nil.
func LogHandler(next slog.Handler, options *LogOptions) slog.Handler {
	return logHandler{next, options != nil && options.KeepReplayed}
}

type logHandler struct {
	next         slog.Handler
	keepReplayed bool
}

func (h logHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level)
}

func (h logHandler) Handle(ctx context.Context, record slog.Record) error {
	if !h.keepReplayed && record.Level < slog.LevelWarn && IsReplaying(ctx) {
		return nil
	}
	record = record.Clone()
	record.AddAttrs(LogFields(ctx)...)
	return h.next.Handle(ctx, record)
}

func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return logHandler{h.next.WithAttrs(attrs), h.keepReplayed}
}

func (h logHandler) WithGroup(name string) slog.Handler {
	return logHandler{h.next.WithGroup(name), h.keepReplayed}
}

// hasContinuedAfter reports whether the journal shows that an earlier run has got this outcome, and has continued.
func (s *scope) hasContinuedAfter(c *scopeCall) bool {
	switch last := s.job.journal.lastAction; {
	case c.isSubtask() && len(s.replay.due.all) > 0:
		return true
	case c.entry != nil:
		return c.entry.number < last
	default:
		return !c.isConcurrent && c.isRecorded && c.number < min(last, s.lastRecorded)
	}
}
