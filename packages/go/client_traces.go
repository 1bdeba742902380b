package agenthub

import (
	"context"
	"maps"
	"strings"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	pb "agenthub/agenthubv1"
)

// startSpan starts a span for an operation on a task, with the global provider. Without a provider, the span is a
// no-op.
func startSpan(ctx context.Context, what string, kind trace.SpanKind, task *pb.Task) (context.Context, trace.Span) {
	name := strings.TrimSuffix(what+" task:"+task.Type, ":")
	ctx, span := otel.Tracer("agenthub").Start(ctx, name, trace.WithSpanKind(kind))
	// Most programs don't trace, and should not pay for this.
	if span.IsRecording() {
		span.SetAttributes(
			attribute.String("messaging.system", "agenthub"),
			attribute.String("messaging.operation.name", what),
			attribute.String("messaging.destination.name", task.To),
			attribute.String("messaging.message.id", task.Id),
			attribute.String("agenthub.task.type", task.Type),
		)
	}
	return ctx, span
}

// startStepSpan starts the span of a step whose body runs.
func startStepSpan(ctx context.Context, id, name, key string) (context.Context, trace.Span) {
	ctx, span := otel.Tracer("agenthub").Start(ctx, "step "+name)
	if span.IsRecording() {
		span.SetAttributes(attribute.String("agenthub.step.id", id), attribute.String("agenthub.step.name", name))
		if key != "" {
			span.SetAttributes(attribute.String("agenthub.step.key", key))
		}
	}
	return ctx, span
}

func fail(span trace.Span, err error) {
	if !span.IsRecording() {
		return
	}
	span.RecordError(err)
	span.SetStatus(codes.Error, err.Error())
}

// headersOf returns the trace context headers for the span of ctx, if there is one.
func headersOf(ctx context.Context) map[string]string {
	headers := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, headers)
	return headers
}

// spanOf returns the span context in the headers.
func spanOf(headers map[string]string) trace.SpanContext {
	ctx := propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier(headers))
	return trace.SpanContextFromContext(ctx)
}

// startPublishSpan starts the span of a publish, and injects its context into the headers of the tasks.
func startPublishSpan(ctx context.Context, tasks []*pb.Task) trace.Span {
	about := &pb.Task{}
	if len(tasks) == 1 {
		about = tasks[0]
	}
	ctx, span := startSpan(ctx, "publish", trace.SpanKindProducer, about)
	if traceHeaders := headersOf(ctx); len(traceHeaders) > 0 {
		for _, each := range tasks {
			// Copy the headers, because the map belongs to the caller.
			headers := maps.Clone(traceHeaders)
			for name, value := range each.Headers {
				if traceHeaders[name] == "" {
					headers[name] = value
				}
			}
			each.Headers = headers
		}
	}
	return span
}
