import { isUtf8 } from 'node:buffer';
import { asBuffer, ByteWriter, textOf } from '../../codec/bytes.ts';
import { Scanner } from '../../codec/scanner.ts';
import type { Ranges } from '../frames/client-frame.ts';
import { varintSize } from '../frames/client-frame.ts';
import type { ResultFieldsScan } from './result-fields.ts';
import type { PayloadRef } from '../../gen/agenthub/v1/task_pb.ts';
import { Outcome } from '../../gen/agenthub/v1/task_pb.ts';
import { writePayloadRef } from './payload-ref.ts';
import { TreeField } from './task-parent.ts';

/** The fields of a result that describe its outcome: all except the payload and the fields copied from the task. */
export interface ResultOutcome {
  readonly to: string;
  /** An `agenthub.v1.Outcome`. */
  readonly outcome: number;
  readonly executor: string;
  readonly error: string;
  /** See `agenthub.v1.Result.public_error`. */
  readonly publicError?: string | undefined;
  readonly attempts: number;
  /** Unix milliseconds. */
  readonly finishedAtMs: number;
  /** Set by {@link erasedOutcome}. */
  readonly isErased?: boolean;
}

/** All fields of a result except the payload. */
export interface ResultFields extends ResultOutcome {
  readonly taskId: string;
  readonly type: string;
  readonly requester: string;
  readonly contextId: string;
}

/** A worker's output, as positions in the bytes of its frame. */
export interface ResultPayload {
  readonly bytes: Uint8Array;
  readonly payloadStart: number;
  readonly payloadEnd: number;
  readonly payloadRef?: PayloadRef | undefined;
  readonly contentTypeStart: number;
  readonly contentTypeEnd: number;
  /** The headers, as serialized map entries. */
  readonly headers: Ranges | undefined;
}

/** The error of an erased task. */
export const ERASED = 'the task was erased';
/** The fields of its result: the four names, the outcome, the error, the time, and the root in a kept result. */
const ERASED_FIELDS: ReadonlySet<number> = new Set([1, 2, 3, 4, 5, 9, 11, TreeField.parent]);

/** Content types of text, or none. */
const TEXT = /^(text\/|$)|json/i;

/**
 * The size of a worker's output in bytes: payload, content type and headers. Each header counts with its tag and
 * length, because there can be millions of tiny headers, and the log refuses oversized records.
 */
export function outputBytes(output: Omit<ResultPayload, 'bytes'>): number {
  const { payloadStart, payloadEnd, contentTypeStart, contentTypeEnd, headers } = output;
  let bytes = payloadEnd - payloadStart + contentTypeEnd - contentTypeStart;
  for (let index = 0; index < (headers?.count ?? 0); index++) {
    const length = headers!.end(index) - headers!.start(index);
    bytes += 1 + varintSize(length) + length;
  }
  return bytes;
}

/** The payload if it is text, otherwise ''. */
export function outputText(output: ResultPayload): string {
  const { bytes, payloadStart, payloadEnd, contentTypeStart, contentTypeEnd } = output;
  if (!TEXT.test(textOf(bytes, contentTypeStart, contentTypeEnd))) return '';
  const payload = asBuffer(bytes).subarray(payloadStart, payloadEnd);
  return isUtf8(payload) ? payload.toString() : '';
}

/** The outcome of an erased task. Its result has nothing of the task but the id, the mailbox, the type and the requester. */
export function erasedOutcome(to: string, now: number): ResultOutcome {
  const outcome = Outcome.CANCELLED;
  return { to, outcome, executor: '', error: ERASED, attempts: 0, finishedAtMs: now, isErased: true };
}

/** Whether a stored result has no more than that of an erased task. */
export function isErasedResult(result: Uint8Array): boolean {
  let error = '';
  const scanner = new Scanner();
  scanner.open(result, 0, result.length);
  while (scanner.next()) {
    if (!ERASED_FIELDS.has(scanner.field)) return false;
    if (scanner.field === 9) error = textOf(result, scanner.start, scanner.stop);
  }
  return error === ERASED;
}

/** The `agenthub.v1.Outcome` of a serialized result. */
export function readOutcome(result: Uint8Array): number {
  let outcome = 0;
  const scanner = new Scanner();
  scanner.open(result, 0, result.length);
  while (scanner.next()) if (scanner.field === 5) outcome = scanner.value;
  return outcome;
}

/** Encodes an `agenthub.v1.Result`. */
export function encodeResult(fields: ResultFields, output: ResultPayload | undefined): Buffer {
  const writer = new ByteWriter(256);
  text(writer, 1, fields.taskId);
  text(writer, 3, fields.type);
  text(writer, 4, fields.requester);
  text(writer, 13, fields.contextId);
  writeOutcome(writer, fields, output);
  return writer.take();
}

/** Writes the serialized `agenthub.v1.Result` for `task`, whose fields are copied without decoding them. */
export function writeResult(
  writer: ByteWriter,
  task: Uint8Array,
  scan: ResultFieldsScan,
  outcome: ResultOutcome,
  output: ResultPayload | undefined,
): void {
  range(writer, 1, task, scan.idStart, scan.idEnd);
  range(writer, 3, task, scan.typeStart, scan.typeEnd);
  range(writer, 4, task, scan.requesterStart, scan.requesterEnd);
  if (!outcome.isErased) range(writer, 13, task, scan.contextStart, scan.contextEnd);
  writeOutcome(writer, outcome, output);
}

function writeOutcome(writer: ByteWriter, outcome: ResultOutcome, output: ResultPayload | undefined): void {
  text(writer, 2, outcome.to);
  number(writer, 5, outcome.outcome);
  text(writer, 6, outcome.executor);
  text(writer, 9, outcome.error);
  text(writer, 14, outcome.publicError ?? '');
  number(writer, 10, outcome.attempts);
  number(writer, 11, Math.floor(outcome.finishedAtMs));
  if (!output) return;
  range(writer, 7, output.bytes, output.payloadStart, output.payloadEnd);
  range(writer, 8, output.bytes, output.contentTypeStart, output.contentTypeEnd);
  if (output.payloadRef) writePayloadRef(writer, output.payloadRef);
  if (!output.headers) return;
  for (let index = 0; index < output.headers.count; index++) {
    range(writer, 12, output.bytes, output.headers.start(index), output.headers.end(index));
  }
}

function text(writer: ByteWriter, field: number, value: string): void {
  if (value === '') return;
  writer.u8((field << 3) | 2);
  writer.string(value);
}

function number(writer: ByteWriter, field: number, value: number): void {
  if (value === 0) return;
  writer.u8(field << 3);
  writer.varint(value);
}

function range(writer: ByteWriter, field: number, bytes: Uint8Array, start: number, end: number): void {
  if (start === end) return;
  writer.u8((field << 3) | 2);
  writer.varint(end - start);
  writer.bytes(bytes, start, end);
}
