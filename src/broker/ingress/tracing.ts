import type { Span, Spans } from '../../obs/spans.ts';
import type { Clock } from '../../std/clock.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import { Ranges } from '../../wire/native/frames/client-frame.ts';
import { TextCache } from '../../wire/codec/text-cache.ts';
import type { TraceContext, TracedTask } from '../../wire/native/tasks/trace-context.ts';
import {
  mayBeSampled,
  mayHaveTraceContext,
  SpanNames,
  traceContextOf,
  TracedTaskReader,
  TRACEPARENT,
  TRACESTATE,
  writeContext,
} from '../../wire/native/tasks/trace-context.ts';
import type { DeliveryInfo, OwnerTraces } from '../owner/base/traces.ts';
import type { Ingress } from './ingress.ts';
import type { CallMetadata, PublishContext } from './publish-context.ts';
import { hasParent } from '../../wire/native/tasks/task-parent.ts';
import { BatchAck } from './batch-ack.ts';

/** Where tasks are published: an {@link Ingress}, with or without tracing. */
export type Intake = Pick<Ingress, 'publish'>;

/** Options of {@link TaskTraces}. */
export interface TaskTracesOptions {
  readonly spans: Spans;
  readonly clock: Clock;
  /** The id of this broker. */
  readonly broker: string;
  /** How many task types get span names of their own. */
  readonly taskTypes: number;
  /** The maximum size of a task, in bytes. No headers are added to a task that would exceed it. */
  readonly taskBytes: number;
}

/** The maximum size of the trace context headers, in bytes. */
const CONTEXT_BYTES = 1024;
/**
 * The headers for a task that is not sampled, so that its worker does not sample it either. They refer to a span that
 * does not exist, the same for all tasks.
 */
const NOT_SAMPLED = headersOf({ traceId: 'f'.repeat(32), spanId: 'f'.repeat(16), sampled: false, state: '' });

/**
 * Creates the spans of a broker. Each sampled task has two: its acceptance, until it is committed, and its delivery,
 * from then until a worker is chosen, possibly on another broker.
 *
 * Publishers pass the parent span in the headers of a task or, for unary calls, in the gRPC metadata. If a task has no
 * trace context headers, the acceptance is the publish span, and its context is added to the headers so that the worker
 * can continue the trace.
 */
export class TaskTraces implements OwnerTraces {
  private readonly options: TaskTracesOptions;
  private readonly names: SpanNames;
  private readonly reader = new TracedTaskReader(new TextCache(1024));
  private readonly writer = new ByteWriter();

  constructor(options: TaskTracesOptions) {
    this.options = options;
    this.names = new SpanNames(options.taskTypes);
  }

  /** Wraps an ingress with tracing. */
  wrap(ingress: Intake): Intake {
    return { publish: (bytes, tasks, context) => this.publish(ingress, bytes, tasks, context) };
  }

  delivered(bytes: Uint8Array, start: number, end: number, delivery: DeliveryInfo): void {
    if (!mayBeSampled(bytes, start, end)) return;
    const { spans, clock, broker } = this.options;
    const task = this.reader.read(bytes, start, end);
    if (!task.context?.sampled) return;
    const { shard, session, attempt, acceptedMs } = delivery;
    const now = clock.now();
    spans
      .start({
        name: this.names.of('deliver', task.type),
        kind: 'internal',
        parent: task.context,
        // The clock of the broker that accepted the task may be ahead.
        startMs: Math.min(acceptedMs, now),
        attributes: {
          ...attributesOf(task, 'deliver'),
          'agenthub.broker.id': broker,
          'agenthub.shard': shard,
          'agenthub.session.id': session,
          'agenthub.attempt': attempt,
        },
      })
      .end(now);
  }

  inNewTrace(task: Uint8Array): Uint8Array {
    const { spans, clock, taskBytes } = this.options;
    if (task.length > taskBytes - CONTEXT_BYTES) return task;
    const span = spans.sampleRoot() ? this.begin(task, 0, task.length, undefined)?.span : undefined;
    span?.end(clock.now());
    // The id must stay the last field, by which `isRun` knows the task.
    return Buffer.concat([span ? headersOf(span.context) : NOT_SAMPLED, task]);
  }

  private publish(ingress: Intake, bytes: Uint8Array, tasks: Ranges, context: PublishContext): void {
    const { spans, clock, taskBytes } = this.options;
    // The caller has reused `tasks` by the time the outcomes arrive.
    const { count } = tasks;
    const caller = context.metadata && parentOf(context.metadata);
    const hasContext =
      caller !== undefined || (count > 0 && mayHaveTraceContext(bytes, tasks.start(0), tasks.end(count - 1)));
    const sampled = Array.from({ length: count }, () => hasContext || spans.sampleRoot());
    const maxBytes = taskBytes - CONTEXT_BYTES;
    const started: (Span | undefined)[] = [];
    const ranges = new Ranges();
    const { writer } = this;
    for (let index = 0; index < count; index++) {
      const [start, end] = [tasks.start(index), tasks.end(index)];
      const from = writer.length;
      const span = sampled[index] === true ? this.begin(bytes, start, end, caller) : undefined;
      // A sub-task without a trace context gets that of its parent.
      const inherits = caller === undefined && span?.hasContext !== true && hasParent(bytes, start, end);
      if (span !== undefined && !inherits) started[index] = span.span;
      writer.bytes(bytes, start, end);
      if (end - start <= maxBytes && !inherits) {
        if (sampled[index] === false) writer.bytes(NOT_SAMPLED);
        else if (span?.hasContext === false) writeContext(writer, span.span.context);
      }
      ranges.add(from, writer.length);
    }
    const { ack } = context;
    const traced = new BatchAck(count, ({ refused }) => {
      const now = clock.now();
      for (const { index, error } of refused) {
        started[index]?.end(now, error.message);
        started[index] = undefined;
        ack.refuse(index, error);
      }
      for (const span of started) span?.end(now);
      if (count > refused.length) ack.done(count - refused.length);
    });
    ingress.publish(writer.take(), ranges, { ...context, ack: traced });
  }

  /**
   * Starts the acceptance span, and returns whether the task already has a trace context. Returns `undefined` if the
   * task is malformed.
   */
  private begin(
    bytes: Uint8Array,
    start: number,
    end: number,
    caller: TraceContext | undefined,
  ): { readonly span: Span; readonly hasContext: boolean } | undefined {
    const { spans, clock, broker } = this.options;
    let task: TracedTask;
    try {
      task = this.reader.read(bytes, start, end);
    } catch {
      // The ingress reports the error.
      return undefined;
    }
    const hasContext = task.context !== undefined;
    const operation = hasContext ? 'accept' : 'publish';
    const span = spans.start({
      name: this.names.of(operation, task.type),
      kind: hasContext ? 'server' : 'producer',
      parent: task.context ?? caller,
      startMs: clock.now(),
      attributes: { ...attributesOf(task, operation), 'agenthub.broker.id': broker },
    });
    return { span, hasContext };
  }
}

/** https://opentelemetry.io/docs/specs/semconv/messaging/messaging-spans/ */
function attributesOf({ id, to, type }: TracedTask, operation: string): Record<string, string> {
  return {
    'messaging.system': 'agenthub',
    'messaging.operation.name': operation,
    ...(operation === 'deliver' ? {} : { 'messaging.operation.type': 'send' }),
    'messaging.destination.name': to,
    'agenthub.task.type': type,
    ...(id === '' ? {} : { 'messaging.message.id': id }),
  };
}

function headersOf(context: TraceContext): Uint8Array {
  const writer = new ByteWriter();
  writeContext(writer, context);
  return writer.take();
}

function parentOf(metadata: CallMetadata): TraceContext | undefined {
  const [parent] = metadata.get(TRACEPARENT);
  if (typeof parent !== 'string') return undefined;
  const state = metadata.get(TRACESTATE).filter((part) => typeof part === 'string');
  return traceContextOf(parent, state.join(','));
}
