package agenthub

import (
	"slices"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	pb "agenthub/agenthubv1"
)

// traceWait records the span of a wait whose outcome the call has got, unless an earlier run or try may have got it. The
// caller holds the lock of the session.
func (c *scopeCall) traceWait() {
	j := c.scope.job
	wait := j.journal.opened[c.id]
	if wait == nil || wait.end == nil || wait.isTraced || wait.Kind == pb.WaitKind_WAIT_KIND_TAKE ||
		c.cancellation != nil || c.interruption != nil || !j.span.IsRecording() {
		return
	}
	wait.isTraced = true
	// Only the first run after a suspension knows how far the previous run has come.
	mark := j.journal.muting.last
	position, isListed := mark.positions[c.scope.id]
	isFirstRun := j.journal.continuesAttempt && j.journal.lastAction == mark.number
	isPastSuspension := isFirstRun && isListed && (c.handed > position || wait.endNumber > mark.number || slices.Contains(mark.endedWaits, c.id))
	if wait.endNumber > 0 && !isPastSuspension {
		return
	}
	start, end := c.calledAt, time.Now()
	if wait.AtMs > 0 {
		start, end = time.UnixMilli(wait.AtMs), time.UnixMilli(wait.end.AtMs)
	}
	attributes := []attribute.KeyValue{
		attribute.String("agenthub.wait.id", c.id),
		attribute.String("agenthub.wait.end", strings.ToLower(strings.TrimPrefix(wait.end.End.String(), "WAIT_END_"))),
	}
	if wait.InputName != "" {
		attributes = append(attributes, attribute.String("agenthub.wait.name", wait.InputName))
	}
	ctx, name := c.ctx, "wait "+strings.ToLower(strings.TrimPrefix(wait.Kind.String(), "WAIT_KIND_"))
	if !trace.SpanContextFromContext(ctx).IsValid() {
		ctx = trace.ContextWithSpan(ctx, j.span)
	}
	j.unlocked(func() {
		_, span := otel.Tracer("agenthub").Start(ctx, name, trace.WithTimestamp(start), trace.WithAttributes(attributes...))
		span.End(trace.WithTimestamp(end))
	})
}
