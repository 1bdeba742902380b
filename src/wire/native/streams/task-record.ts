import { create, toBinary } from '@bufbuild/protobuf';
import type { ReplayWarning } from '../../../core/shard/journal-summary.ts';
import type { SealedPart } from '../../../core/shard/sealed-parts.ts';
import { decodeSealed, encodeSealed } from '../../records/sealed-parts.ts';
import { ByteWriter, textOf } from '../../codec/bytes.ts';
import { writeTextField } from '../../codec/fields.ts';
import { withFailureTexts } from '../../records/failure-list.ts';
import { Scanner } from '../../codec/scanner.ts';
import type { CostEntrySource } from './cost-entry.ts';
import { writeCostEntry } from './cost-entry.ts';
import { writeField, writeNumber } from './stream-events.ts';
import { TaskField } from '../tasks/task-scan.ts';
import { decode } from '../../codec/decode.ts';
import type { TaskRecord } from '../../gen/agenthub/v1/stream_pb.ts';
import { ReplayWarningSchema, TaskRecordSchema, TreeLedgerSchema } from '../../gen/agenthub/v1/stream_pb.ts';
import { PAYLOAD_REF_FIELD, payloadRefIn } from '../tasks/payload-ref.ts';

/** Field numbers of `agenthub.v1.TaskRecord` and `agenthub.v1.Result`. */
const RecordField = {
  events: 1,
  task: 2,
  result: 3,
  acceptedAt: 4,
  startedAt: 5,
  payloadBytes: 6,
  resultBytes: 7,
  eventCount: 8,
  ledger: 9,
  failures: 10,
  metadataOmitted: 11,
  sealed: 12,
  warnings: 13,
  reportedCost: 14,
} as const;
const ResultField = {
  requester: 4,
  payload: 7,
  error: 9,
  finishedAt: 11,
  headers: 12,
  publicError: 14,
} as const;

/** How many bytes of headers a truncated task or result keeps, and as many of its other fields. */
const MAX_METADATA_BYTES = 16 * 1024;

const NO_EVENTS = { events: new Uint8Array(0), sealed: undefined };

const scanner = new Scanner();

/** What an `agenthub.v1.TaskRecord` is written from. */
export interface RecordSource {
  /** A list of events, see `stream-events.ts`. Empty if they are not stored. */
  readonly events: Uint8Array;
  /** The parts that precede `events`, if there are any. */
  readonly sealed?: readonly SealedPart[] | undefined;
  readonly eventCount: number;
  /** A serialized `agenthub.v1.Task` and `agenthub.v1.Result`. */
  readonly task: Uint8Array;
  readonly result: Uint8Array;
  /** Unix milliseconds. */
  readonly acceptedAt: number;
  readonly startedAt: number;
  /** The full sizes of the payloads. */
  readonly payloadBytes: number;
  readonly resultBytes: number;
  /** A serialized `agenthub.v1.TreeLedger`. */
  readonly ledger?: Uint8Array | undefined;
  /** What the task's deliveries have reported, for a record that is written without its ledger. */
  readonly reportedCost?: number | undefined;
  /** Only for the search index. */
  readonly costEntry?: CostEntrySource | undefined;
  /** A list of failed attempts, see `failure-list.ts`. */
  readonly failures?: Uint8Array | undefined;
  readonly warnings?: readonly ReplayWarning[] | undefined;
  /** Whether `task` already lacks fields besides its payload. */
  readonly isMetadataOmitted?: boolean;
}

/** A task record that is split into its fields, but not decoded. */
export interface RecordParts extends RecordSource {
  readonly requester: string;
  /** Unix milliseconds. */
  readonly finishedAt: number;
  /** Whether the result has its whole payload. */
  readonly isResultComplete: boolean;
}

/** Writes a task record, with at most that many bytes of the task's payload and of the result's. */
export function writeTaskRecord(
  writer: ByteWriter,
  source: RecordSource,
  maxPayloadBytes: number,
  maxResultBytes: number,
): void {
  writer.bytes(source.events);
  const isWhole = writeTruncated(writer, RecordField.task, source.task, TaskField.payload, maxPayloadBytes);
  writeTruncated(writer, RecordField.result, source.result, ResultField.payload, maxResultBytes);
  writeNumber(writer, RecordField.acceptedAt, source.acceptedAt);
  writeNumber(writer, RecordField.startedAt, source.startedAt);
  writeNumber(writer, RecordField.payloadBytes, source.payloadBytes);
  writeNumber(writer, RecordField.resultBytes, source.resultBytes);
  writeNumber(writer, RecordField.eventCount, source.eventCount);
  if (source.ledger) writeField(writer, RecordField.ledger, source.ledger);
  if (source.failures) writer.bytes(source.failures);
  if (!isWhole || source.isMetadataOmitted) writeNumber(writer, RecordField.metadataOmitted, 1);
  if (source.sealed?.length) writeField(writer, RecordField.sealed, encodeSealed(source.sealed));
  for (const warning of source.warnings ?? [])
    writeField(
      writer,
      RecordField.warnings,
      toBinary(ReplayWarningSchema, create(ReplayWarningSchema, warning)),
    );
  if (source.costEntry) writeCostEntry(writer, source.costEntry);
  if (source.reportedCost === undefined) return;
  // Unlike `writeNumber`, this also writes 0.
  writer.u8(RecordField.reportedCost << 3);
  writer.varint(source.reportedCost);
}

/** Splits a record that {@link writeTaskRecord} has written. */
export function readTaskRecord(bytes: Uint8Array): RecordParts {
  const numbers = new Map<number, number>();
  let eventsEnd = 0;
  let task = bytes.subarray(0, 0);
  let result = task;
  let ledger: Uint8Array | undefined;
  let sealed: SealedPart[] | undefined;
  let warnings: ReplayWarning[] | undefined;
  let failuresStart: number | undefined;
  let failures: Uint8Array | undefined;
  scanner.open(bytes, 0, bytes.length);
  for (let at = 0; scanner.next(); at = scanner.at) {
    if (scanner.field === RecordField.events) eventsEnd = scanner.stop;
    else if (scanner.field === RecordField.task) task = bytes.subarray(scanner.start, scanner.stop);
    else if (scanner.field === RecordField.result) result = bytes.subarray(scanner.start, scanner.stop);
    else if (scanner.field === RecordField.ledger) ledger = bytes.subarray(scanner.start, scanner.stop);
    else if (scanner.field === RecordField.sealed)
      sealed = decodeSealed(bytes.subarray(scanner.start, scanner.stop));
    else if (scanner.field === RecordField.failures)
      failures = bytes.subarray((failuresStart ??= at), scanner.stop);
    else if (scanner.field === RecordField.warnings)
      (warnings ??= []).push(decode(ReplayWarningSchema, bytes.subarray(scanner.start, scanner.stop)));
    else numbers.set(scanner.field, scanner.value);
  }
  let finishedAt = 0;
  scanner.open(result, 0, result.length);
  while (scanner.next()) if (scanner.field === ResultField.finishedAt) finishedAt = scanner.value;
  const resultBytes = numbers.get(RecordField.resultBytes) ?? 0;
  const requester = fieldOf(result, ResultField.requester);
  return {
    events: bytes.subarray(0, eventsEnd),
    sealed,
    eventCount: numbers.get(RecordField.eventCount) ?? 0,
    task,
    result,
    acceptedAt: numbers.get(RecordField.acceptedAt) ?? 0,
    startedAt: numbers.get(RecordField.startedAt) ?? 0,
    payloadBytes: numbers.get(RecordField.payloadBytes) ?? 0,
    resultBytes,
    ledger,
    reportedCost: numbers.get(RecordField.reportedCost),
    failures,
    warnings,
    isMetadataOmitted: numbers.has(RecordField.metadataOmitted),
    finishedAt,
    requester: textOf(requester, 0, requester.length),
    isResultComplete: resultPayloadBytes(result) === resultBytes,
  };
}

/** Decodes a record, without its events and its ledger. */
export function decodeRecord(parts: RecordParts): TaskRecord {
  const writer = new ByteWriter();
  const reportedCost = parts.ledger ? reportedCostIn(parts.ledger) : parts.reportedCost;
  writeTaskRecord(writer, { ...parts, ...NO_EVENTS, ledger: undefined, reportedCost }, Infinity, Infinity);
  return decode(TaskRecordSchema, writer.written());
}

function reportedCostIn(ledger: Uint8Array): number | undefined {
  let cost: number | undefined;
  scanner.open(ledger, 0, ledger.length);
  while (scanner.next())
    if (scanner.field === TreeLedgerSchema.field.reportedCost.number) cost = scanner.value;
  scanner.close();
  return cost;
}

/** A record without its events and payloads. */
export function withoutPayloads(source: RecordSource): Buffer {
  const writer = new ByteWriter(512);
  writeTaskRecord(writer, { ...source, ...NO_EVENTS }, 0, 0);
  return writer.take();
}

/** A record with this text for each error of its result, its failed attempts and its warnings, and without stack traces. */
export function withErrorsReplaced(source: RecordSource, text: string): RecordSource {
  const failures = source.failures && withFailureTexts(source.failures, text);
  const warnings = source.warnings?.map(({ kind }) => ({ kind, message: text }));
  const { result } = source;
  if (fieldOf(result, ResultField.error).length === 0) return { ...source, failures, warnings };
  const writer = new ByteWriter(512);
  scanner.open(result, 0, result.length);
  for (let at = 0; scanner.next(); at = scanner.at)
    if (scanner.field !== ResultField.error && scanner.field !== ResultField.publicError)
      writer.bytes(result, at, scanner.at);
  scanner.close();
  writeTextField(writer, ResultField.error, text);
  return { ...source, result: writer.take(), failures, warnings };
}

/** The size of the payload of a serialized task. */
export function taskPayloadBytes(task: Uint8Array): number {
  return fieldOf(task, TaskField.payload).length || uploadedBytes(task);
}

/** The size of the payload of a serialized result. */
export function resultPayloadBytes(result: Uint8Array): number {
  return fieldOf(result, ResultField.payload).length || uploadedBytes(result);
}

function uploadedBytes(message: Uint8Array): number {
  // A stored or imported task may claim a size that a record can't store.
  return Math.min(Number(payloadRefIn(message)?.size ?? 0), Number.MAX_SAFE_INTEGER);
}

/** The value of a length-delimited field; empty if the message has none. */
function fieldOf(message: Uint8Array, field: number): Uint8Array {
  let [start, end] = [0, 0];
  scanner.open(message, 0, message.length);
  while (scanner.next()) if (scanner.field === field) [start, end] = [scanner.start, scanner.stop];
  scanner.close();
  return message.subarray(start, end);
}

/**
 * Writes a task or a result as a field. If it is larger than `maxBytes`, its payload and metadata are truncated. Returns
 * whether all of its metadata was written.
 */
function writeTruncated(
  writer: ByteWriter,
  field: number,
  message: Uint8Array,
  payloadField: number,
  maxBytes: number,
): boolean {
  if (message.length <= maxBytes) {
    writeField(writer, field, message);
    return true;
  }
  writer.u8((field << 3) | 2);
  const lengthAt = writer.reserveLength();
  const payload = fieldOf(message, payloadField);
  const omitted =
    message.length - payload.length > MAX_METADATA_BYTES ? excessOf(message, payloadField) : undefined;
  scanner.open(message, 0, message.length);
  for (let at = 0; scanner.next(); at = scanner.at) {
    if (scanner.field === payloadField || (maxBytes === 0 && scanner.field === PAYLOAD_REF_FIELD)) continue;
    if (!omitted?.has(at)) writer.bytes(message, at, scanner.at);
  }
  const kept = truncated(payload, maxBytes);
  if (kept.length > 0) writeField(writer, payloadField, kept);
  writer.setLength(lengthAt);
  return !omitted?.size;
}

/**
 * The offsets of the largest fields of a task or a result, without which its metadata fits. So the short values remain,
 * by which searches and erasures find the task.
 */
function excessOf(message: Uint8Array, payloadField: number): Set<number> {
  const fields: { at: number; bytes: number; isHeader: boolean }[] = [];
  scanner.open(message, 0, message.length);
  for (let at = 0; scanner.next(); at = scanner.at) {
    if (scanner.field !== payloadField)
      fields.push({ at, bytes: scanner.at - at, isHeader: scanner.field === ResultField.headers });
  }
  // Headers have a budget of their own, so that they can't displace the id. They are field 12 of both messages.
  const left = { headers: MAX_METADATA_BYTES, others: MAX_METADATA_BYTES };
  const excess = new Set<number>();
  for (const { at, bytes, isHeader } of fields.sort((a, b) => a.bytes - b.bytes))
    if ((left[isHeader ? 'headers' : 'others'] -= bytes) < 0) excess.add(at);
  return excess;
}

/** At most `maxBytes` of a payload. If the payload is UTF-8, so is the result. */
function truncated(payload: Uint8Array, maxBytes: number): Uint8Array {
  const isInsideCharacter = (at: number): boolean => at < payload.length && (payload[at]! & 0xc0) === 0x80;
  let end = maxBytes;
  while (end > Math.max(0, maxBytes - 3) && isInsideCharacter(end)) end--;
  return payload.subarray(0, end);
}
