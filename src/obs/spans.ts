import type { TraceContext } from '../wire/native/tasks/trace-context.ts';

/** Kinds of spans, as in OpenTelemetry. */
export type SpanKind = 'internal' | 'server' | 'producer';

/** Options of a new span. */
export interface SpanStart {
  readonly name: string;
  readonly kind: SpanKind;
  /** The parent span. Without one, a new trace begins; call {@link Spans.sampleRoot} first. */
  readonly parent: TraceContext | undefined;
  /** Unix milliseconds. */
  readonly startMs: number;
  readonly attributes: Readonly<Record<string, string | number>>;
}

/** A span that has started. */
export interface Span {
  /** Its context, for child spans. If it is not sampled, the span is not exported. */
  readonly context: TraceContext;
  /** Ends the span, with an error if there was one. */
  end(endMs: number, error?: string): void;
}

/** Creates and exports spans. */
export interface Spans {
  /** Whether to start a span for a trace that begins here. The sampler may still drop that span. */
  sampleRoot(): boolean;
  start(span: SpanStart): Span;
}
