import type { ByteWriter } from '../../codec/bytes.ts';
import { asBuffer, textOf } from '../../codec/bytes.ts';
import { Scanner } from '../../codec/scanner.ts';
import { writeHeaders } from './task.ts';
import type { TextCache } from '../../codec/text-cache.ts';

/** The header, or gRPC metadata, that names the span a task belongs to (https://www.w3.org/TR/trace-context/). */
export const TRACEPARENT = 'traceparent';
/** The header for additional data of other tracing systems. */
export const TRACESTATE = 'tracestate';

/** Identifies a span across systems. */
export interface TraceContext {
  /** 32 lower-case hexadecimal digits. */
  readonly traceId: string;
  /** 16 lower-case hexadecimal digits. */
  readonly spanId: string;
  /** Whether the trace is being recorded. */
  readonly sampled: boolean;
  /** The content of `tracestate`, or '' if there is none. */
  readonly state: string;
}

const TRACEPARENT_PATTERN = /^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/;
const ALL_ZEROS = /^0+$/;
/** The distance from the first dash to the one before the flags. */
const TO_FLAGS = 50;
/** A longer `tracestate` may be dropped. */
const STATE_CHARS = 512;

/** Parses `traceparent` and `tracestate`. Returns `undefined` if they are not valid. */
export function traceContextOf(parent: string, state = ''): TraceContext | undefined {
  const [, version, traceId = '', spanId = '', flags = '', more] =
    TRACEPARENT_PATTERN.exec(parent.trim()) ?? [];
  if (version === undefined || version === 'ff' || (version === '00' && more !== undefined)) return undefined;
  if (ALL_ZEROS.test(traceId) || ALL_ZEROS.test(spanId)) return undefined;
  const sampled = (Number.parseInt(flags, 16) & 1) === 1;
  return { traceId, spanId, sampled, state: state.length <= STATE_CHARS ? state : '' };
}

/** The headers for a context. */
export function traceHeaders({ traceId, spanId, sampled, state }: TraceContext): Record<string, string> {
  const parent = `00-${traceId}-${spanId}-${sampled ? '01' : '00'}`;
  return state === '' ? { [TRACEPARENT]: parent } : { [TRACEPARENT]: parent, [TRACESTATE]: state };
}

/**
 * Whether tasks in `bytes[start, end)` may have a trace context. Most don't, and this check is much cheaper than
 * reading them all.
 */
export function mayHaveTraceContext(bytes: Uint8Array, start: number, end: number): boolean {
  return asBuffer(bytes).subarray(start, end).includes(TRACEPARENT, 0, 'latin1');
}

/** Whether the task in `bytes[start, end)` may belong to a sampled trace. This is an equally cheap heuristic. */
export function mayBeSampled(bytes: Uint8Array, start: number, end: number): boolean {
  const task = asBuffer(bytes).subarray(start, end);
  const at = task.indexOf(TRACEPARENT, 0, 'latin1');
  if (at === -1) return false;
  const flags = task.indexOf('-', at + TRACEPARENT.length, 'latin1') + TO_FLAGS;
  return task.toString('latin1', flags, flags + 3) !== '-00';
}

/** What a trace records about a task. */
export interface TracedTask {
  readonly id: string;
  readonly to: string;
  readonly type: string;
  /** The span in which the task was published, if its headers name one. */
  readonly context: TraceContext | undefined;
}

/** Reads {@link TracedTask}s from serialized `agenthub.v1.Task`s. An object can be reused. */
export class TracedTaskReader {
  private readonly task = new Scanner();
  private readonly entry = new Scanner();
  private readonly names: TextCache;

  constructor(names: TextCache) {
    this.names = names;
  }

  /** @throws HubError `invalid` if the bytes are malformed. */
  read(bytes: Uint8Array, start: number, end: number): TracedTask {
    const { task, names } = this;
    let [id, to, type, parent, state] = ['', '', '', '', ''];
    task.open(bytes, start, end);
    while (task.next()) {
      if (task.wireType !== 2) continue;
      if (task.field === 1) id = textOf(bytes, task.start, task.stop);
      else if (task.field === 2) to = names.get(bytes, task.start, task.stop);
      else if (task.field === 3) type = names.get(bytes, task.start, task.stop);
      else if (task.field === HEADERS) {
        const { name, value } = this.header(bytes, task.start, task.stop);
        if (name === TRACEPARENT) parent = value;
        else if (name === TRACESTATE) state = value;
      }
    }
    return { id, to, type, context: parent === '' ? undefined : traceContextOf(parent, state) };
  }

  private header(bytes: Uint8Array, start: number, end: number): { name: string; value: string } {
    const { entry } = this;
    const header = { name: '', value: '' };
    entry.open(bytes, start, end);
    while (entry.next()) {
      if (entry.wireType !== 2) continue;
      if (entry.field === 1) header.name = textOf(bytes, entry.start, entry.stop);
      else if (entry.field === 2) header.value = textOf(bytes, entry.start, entry.stop);
    }
    return header;
  }
}

/** Appends the headers for a context to a serialized task. In protobuf, the last value of a key wins. */
export function writeContext(writer: ByteWriter, context: TraceContext): void {
  writeHeaders(writer, HEADERS_KEY, traceHeaders(context));
}

const HEADERS = 12;
const HEADERS_KEY = (HEADERS << 3) | 2;

/** How many task types get their own span names. */
const MAX_TYPES = 200;

/**
 * Builds span names such as `publish task:summarize`. Their cardinality must stay low, so that tools can aggregate
 * them, so all task types after the first `maxTypes` are called `other`.
 */
export class SpanNames {
  private readonly types = new Set<string>();
  private readonly maxTypes: number;

  constructor(maxTypes = MAX_TYPES) {
    this.maxTypes = maxTypes;
  }

  /** The name for an operation on a task of that type. */
  of(operation: string, type: string): string {
    return type === '' ? `${operation} task` : `${operation} task:${this.bounded(type)}`;
  }

  private bounded(type: string): string {
    if (this.types.has(type)) return type;
    if (this.types.size >= this.maxTypes) return 'other';
    this.types.add(type);
    return type;
  }
}
