import type * as OpenTelemetryApi from '@opentelemetry/api';
import type { Attributes, Context, Span, SpanContext, Tracer } from '@opentelemetry/api';
import { isError, messageOf } from '../../std/errors.ts';
import type { TaskOutput } from '../../wire/native/frames/client-batch.ts';
import type { TraceContext } from '../../wire/native/tasks/trace-context.ts';
import {
  SpanNames,
  traceContextOf,
  traceHeaders,
  TRACEPARENT,
  TRACESTATE,
} from '../../wire/native/tasks/trace-context.ts';
import type { OutgoingTask, ReceivedTask, TaskResult } from './messages.ts';

/** The `@opentelemetry/api` module that the program has installed. */
export type OpenTelemetry = typeof OpenTelemetryApi;

/** The global under which `@opentelemetry/api` keeps the registered providers, shared by all copies of the module. */
const REGISTERED = Symbol.for('opentelemetry.js.api.1');

/**
 * Creates the tracing of a connection, with the given tracer or the one that the program has registered. Returns
 * `undefined` if there is none; then OpenTelemetry is not loaded.
 */
export async function clientTraces(tracer: Tracer | false | undefined): Promise<ClientTraces | undefined> {
  if (tracer === false || (tracer === undefined && !(REGISTERED in globalThis))) return undefined;
  const api: OpenTelemetry = await import('@opentelemetry/api');
  const chosen = tracer ?? registered(api);
  return chosen && new ClientTraces(api, chosen);
}

function registered({ trace, ProxyTracerProvider }: OpenTelemetry): Tracer | undefined {
  const provider = trace.getTracerProvider();
  const noopProvider = new ProxyTracerProvider().getDelegate();
  if (provider instanceof ProxyTracerProvider && provider.getDelegate() === noopProvider) return undefined;
  return trace.getTracer('agenthub');
}

/**
 * The spans of a client:
 *
 * - `publish task:{type}`, whose context travels in the headers of the task
 * - `process task:{type}`, its child on whichever worker gets the task, and also linked to it
 * - `request task:{type}`, around a publish and the wait for the result, linked to the `process` span
 * - `step {name}`, a child of the `process` span or of the outer step, for each step whose body runs
 * - `wait {method}`, beside the steps, for each wait that has ended
 */
export class ClientTraces {
  private readonly api: OpenTelemetry;
  private readonly tracer: Tracer;
  private readonly names = new SpanNames();

  constructor(api: OpenTelemetry, tracer: Tracer) {
    this.api = api;
    this.tracer = tracer;
  }

  /**
   * Publishes a task with the span context in its headers. @param parent parent of the span; default: the active span
   */
  publish<T>(task: OutgoingTask, send: (task: OutgoingTask) => Promise<T>, parent?: Context): Promise<T> {
    const { SpanKind } = this.api;
    const attributes = messagingAttributes('publish', 'send', task.id, task.to, task.type);
    const span = this.begin(this.names.of('publish', task.type), SpanKind.PRODUCER, attributes, parent);
    return this.ended(span, send(withContext(task, span)));
  }

  /** Publishes a batch under a single span. */
  publishBatch<T>(
    tasks: readonly OutgoingTask[],
    send: (tasks: readonly OutgoingTask[]) => Promise<T>,
  ): Promise<T> {
    const { SpanKind } = this.api;
    const [first] = tasks;
    const type = tasks.every((task) => task.type === first?.type) ? (first?.type ?? '') : '';
    const span = this.begin(this.names.of('publish', type), SpanKind.PRODUCER, {
      'messaging.system': 'agenthub',
      'messaging.operation.name': 'publish',
      'messaging.operation.type': 'send',
      'messaging.batch.message_count': tasks.length,
    });
    return this.ended(span, send(tasks.map((task) => withContext(task, span))));
  }

  /** Traces a request. `send` publishes under the context that it is given. Default parent: the active span. */
  request(
    task: OutgoingTask,
    send: (parent: Context) => Promise<TaskResult>,
    parent?: Context,
  ): Promise<TaskResult> {
    const { SpanKind, context, trace } = this.api;
    const attributes = messagingAttributes('request', undefined, task.id, task.to, task.type);
    const span = this.begin(this.names.of('request', task.type), SpanKind.CLIENT, attributes, parent);
    const completed = send(trace.setSpan(context.active(), span)).then((result) => {
      const processSpan = this.spanOf(result.headers);
      if (processSpan !== undefined) span.addLink({ context: processSpan });
      span.setAttribute('agenthub.executor', result.executor);
      return result;
    });
    return this.ended(span, completed);
  }

  /** Starts the span of a task that a worker begins. */
  process(task: ReceivedTask, attempt: number): Processing {
    const { SpanKind, ROOT_CONTEXT, trace } = this.api;
    const publishSpan = this.spanOf(task.headers);
    const span = this.tracer.startSpan(
      this.names.of('process', task.type),
      {
        kind: SpanKind.CONSUMER,
        attributes: {
          ...messagingAttributes('process', 'process', task.id, task.mailbox, task.type),
          'agenthub.attempt': attempt,
        },
        links: publishSpan === undefined ? [] : [{ context: publishSpan }],
      },
      publishSpan === undefined ? ROOT_CONTEXT : trace.setSpanContext(ROOT_CONTEXT, publishSpan),
    );
    return new Processing(this.api, this.tracer, span);
  }

  private begin(name: string, kind: number, attributes: Attributes, parent?: Context): Span {
    return this.tracer.startSpan(name, { kind, attributes }, parent ?? this.api.context.active());
  }

  private async ended<T>(span: Span, outcome: Promise<T>): Promise<T> {
    try {
      return await outcome;
    } catch (error) {
      failed(this.api, span, error);
      throw error;
    } finally {
      span.end();
    }
  }

  private spanOf(headers: Readonly<Record<string, string>>): SpanContext | undefined {
    const { createTraceState, TraceFlags } = this.api;
    const parsed = traceContextOf(headers[TRACEPARENT] ?? '', headers[TRACESTATE]);
    if (parsed === undefined) return undefined;
    const { traceId, spanId, sampled, state } = parsed;
    return {
      traceId,
      spanId,
      isRemote: true,
      traceFlags: sampled ? TraceFlags.SAMPLED : TraceFlags.NONE,
      ...(state === '' ? {} : { traceState: createTraceState(state) }),
    };
  }
}

/** The span of a running task or step. */
export class Processing {
  private readonly api: OpenTelemetry;
  private readonly tracer: Tracer;
  private readonly span: Span;

  constructor(api: OpenTelemetry, tracer: Tracer, span: Span) {
    this.api = api;
    this.tracer = tracer;
    this.span = span;
  }

  /** The active context, with this span in it. */
  get context(): Context {
    const { context, trace } = this.api;
    return trace.setSpan(context.active(), this.span);
  }

  /** Runs `work` with this span active. */
  run<T>(work: () => T): T {
    return this.api.context.with(this.context, work);
  }

  /** Starts the span of a step, as a child of this one. */
  step({ id, name, key }: { readonly id: string; readonly name: string; readonly key: string }): Processing {
    const attributes = {
      'agenthub.step.id': id,
      'agenthub.step.name': name,
      ...(key === '' ? {} : { 'agenthub.step.key': key }),
    };
    const span = this.tracer.startSpan(`step ${name}`, { attributes }, this.context);
    return new Processing(this.api, this.tracer, span);
  }

  /** Records the span of a wait, as a child of this one. */
  wait({ id, method, name, end, startMs, endMs }: EndedWait): void {
    const attributes = {
      'agenthub.wait.id': id,
      'agenthub.wait.end': end,
      ...(name === '' ? {} : { 'agenthub.wait.name': name }),
    };
    this.tracer
      .startSpan(`wait ${method}`, { attributes, startTime: new Date(startMs) }, this.context)
      .end(new Date(endMs));
  }

  /** Adds the span context to the headers of a handler's output. */
  withTraceHeaders(output: TaskOutput | undefined): TaskOutput {
    const { payload, payloadRef, contentType, headers } = output ?? {
      payload: EMPTY,
      contentType: '',
      headers: undefined,
    };
    return {
      payload,
      payloadRef,
      contentType,
      headers: { ...headers, ...traceHeaders(contextOf(this.span)) },
    };
  }

  failed(error: unknown): void {
    failed(this.api, this.span, error);
  }

  /** @param stepCost the cost of a step, if it has one */
  end(stepCost?: number): void {
    if (stepCost !== undefined) this.span.setAttribute('agenthub.step.cost', stepCost);
    this.span.end();
  }
}

/** What a span says about a wait. */
interface EndedWait {
  readonly id: string;
  readonly method: string;
  /** The name of the input, or ''. */
  readonly name: string;
  readonly end: string;
  readonly startMs: number;
  readonly endMs: number;
}

const EMPTY = new Uint8Array(0);

function failed({ SpanStatusCode }: OpenTelemetry, span: Span, error: unknown): void {
  const message = messageOf(error);
  span.recordException(isError(error) ? error : message);
  span.setStatus({ code: SpanStatusCode.ERROR, message });
}

function withContext(task: OutgoingTask, span: Span): OutgoingTask {
  return { ...task, headers: { ...task.headers, ...traceHeaders(contextOf(span)) } };
}

function contextOf(span: Span): TraceContext {
  const { traceId, spanId, traceFlags, traceState } = span.spanContext();
  return { traceId, spanId, sampled: (traceFlags & 1) === 1, state: traceState?.serialize() ?? '' };
}

/** Attributes as in https://opentelemetry.io/docs/specs/semconv/messaging/messaging-spans/ */
function messagingAttributes(
  name: string,
  kind: string | undefined,
  id: string,
  to: string,
  type: string,
): Attributes {
  return {
    'messaging.system': 'agenthub',
    'messaging.operation.name': name,
    ...(kind === undefined ? {} : { 'messaging.operation.type': kind }),
    'messaging.destination.name': to,
    'messaging.message.id': id,
    'agenthub.task.type': type,
  };
}
