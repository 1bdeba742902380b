import { namespaceOf } from '../../core/namespace.ts';
import { isDecodeError } from '../../wire/codec/decode.ts';
import { malformed, Scanner } from '../../wire/codec/scanner.ts';
import { COST_ENTRY_FIELD, CostEntryField } from '../../wire/native/streams/cost-entry.ts';

/** The index has 43 bits for times, in Unix milliseconds. That lasts until the year 2248. */
export const MAX_TIME_MS = 2 ** 43 - 1;

/** The searchable fields of an ended task. Names are qualified. */
export interface Summary {
  /** The serialized `agenthub.v1.TaskRecord`. */
  readonly bytes: Buffer;
  namespace: string;
  mailbox: string;
  id: string;
  type: string;
  requester: string;
  executor: string;
  contextId: string;
  hasParent: boolean;
  /** A value of `agenthub.v1.Outcome`. */
  outcome: number;
  endedMs: number;
  readonly headers: Map<string, string>;
  /** Where text is searched: the two payloads and the error. */
  readonly texts: Buffer[];
  /** How much of the two payloads `texts` has. */
  payloadBytes: number;
  /** The size of the two payloads before they were truncated, uploaded or omitted. */
  fullPayloadBytes: number;
  /** Whether this is only the stub of a summary; see `stub.ts`. */
  isStub: boolean;
  /** Whether the row only has a cost entry, and does not stand for the end of a task; see `cost-entry.ts`. */
  isOnlyCost: boolean;
}

/** The field number in `agenthub.v1.TaskRecords`. */
export const RECORDS = { records: 1 } as const;
/** The field numbers in a record, its task and its result. */
export const RECORD = { task: 2, result: 3, payloadBytes: 6, resultBytes: 7 } as const;
export const TASK = {
  id: 1,
  to: 2,
  type: 3,
  requester: 4,
  headers: 12,
  contextId: 13,
  payload: 14,
  fairnessKey: 25,
  parent: 29,
} as const;
export const RESULT = { outcome: 5, executor: 6, payload: 7, error: 9, finishedAtMs: 11 } as const;
const MAP_ENTRY = { key: 1, value: 2 } as const;

/** The number of the payload's field, for each field of a record that has a payload. */
export const PAYLOAD_FIELDS: ReadonlyMap<number, number> = new Map([
  [RECORD.task, TASK.payload],
  [RECORD.result, RESULT.payload],
]);
/** The field that ends a stub. `agenthub.v1.TaskRecord` has no field with this number. */
export const PLACE_FIELD = 2047;

/**
 * Reads the searchable fields of a serialized `agenthub.v1.TaskRecord`. Decoding the whole message would take longer
 * than inserting it.
 *
 * @throws HubError `invalid` if it is malformed.
 */
export function readSummary(record: Uint8Array): Summary {
  const summary: Summary = {
    bytes: Buffer.from(record.buffer, record.byteOffset, record.length),
    namespace: '',
    mailbox: '',
    id: '',
    type: '',
    requester: '',
    executor: '',
    contextId: '',
    hasParent: false,
    outcome: 0,
    endedMs: 0,
    headers: new Map(),
    texts: [],
    payloadBytes: 0,
    fullPayloadBytes: 0,
    isStub: false,
    isOnlyCost: false,
  };
  for (const field = scan(summary.bytes); field.next();) {
    if (field.field === RECORD.task) readTask(nested(field, 'task'), summary);
    else if (field.field === RECORD.result) readResult(nested(field, 'result'), summary);
    else if (field.field === RECORD.payloadBytes)
      summary.fullPayloadBytes += numberOf(field, 'payload_bytes');
    else if (field.field === RECORD.resultBytes) summary.fullPayloadBytes += numberOf(field, 'result_bytes');
    else if (field.field === PLACE_FIELD) summary.isStub = true;
    else if (field.field === COST_ENTRY_FIELD) readCostEntry(nested(field, 'cost_entry'), summary);
  }
  if (summary.endedMs >= MAX_TIME_MS) throw malformed('finished_at_ms is out of range', 'finished_at_ms');
  summary.namespace = namespaceOf(summary.mailbox);
  return summary;
}

/**
 * Yields the records of a serialized `agenthub.v1.TaskRecords`.
 *
 * @throws HubError `invalid` where it is malformed.
 */
export function* recordsOf(batch: Uint8Array): Generator<Uint8Array> {
  for (const field = scan(batch); field.next();) {
    if (field.field !== RECORDS.records) continue;
    field.expectBytes('records');
    yield batch.subarray(field.start, field.stop);
  }
}

/** Like {@link recordsOf}, but ends where the batch is malformed, as the index does. */
export function* readableRecordsOf(batch: Uint8Array): Generator<Uint8Array> {
  try {
    yield* recordsOf(batch);
  } catch (error) {
    if (!isDecodeError(error)) throw error;
    // The index logs the error.
  }
}

function readTask(field: Scanner, summary: Summary): void {
  const { bytes } = summary;
  while (field.next()) {
    if (field.field === TASK.id) summary.id = textOf(bytes, field, 'id');
    else if (field.field === TASK.to) summary.mailbox = textOf(bytes, field, 'to');
    else if (field.field === TASK.type) summary.type = textOf(bytes, field, 'type');
    else if (field.field === TASK.requester) summary.requester = textOf(bytes, field, 'requester');
    else if (field.field === TASK.contextId) summary.contextId = textOf(bytes, field, 'context_id');
    else if (field.field === TASK.fairnessKey) field.expectBytes('fairness_key');
    else if (field.field === TASK.payload) readPayload(field, summary);
    else if (field.field === TASK.parent) summary.hasParent = true;
    else if (field.field === TASK.headers) readHeader(nested(field, 'headers'), summary);
  }
}

function readHeader(field: Scanner, { bytes, headers }: Summary): void {
  let name = '';
  let value = '';
  while (field.next()) {
    if (field.field === MAP_ENTRY.key) name = textOf(bytes, field, 'headers');
    else if (field.field === MAP_ENTRY.value) value = textOf(bytes, field, 'headers');
  }
  headers.set(name, value);
}

function readResult(field: Scanner, summary: Summary): void {
  const { bytes } = summary;
  while (field.next()) {
    if (field.field === RESULT.outcome) summary.outcome = numberOf(field, 'outcome');
    else if (field.field === RESULT.executor) summary.executor = textOf(bytes, field, 'executor');
    else if (field.field === RESULT.finishedAtMs) summary.endedMs = numberOf(field, 'finished_at_ms');
    else if (field.field === RESULT.payload) readPayload(field, summary);
    else if (field.field === RESULT.error) summary.texts.push(bytesOf(bytes, field, 'error'));
  }
}

function readCostEntry(field: Scanner, summary: Summary): void {
  while (field.next()) if (field.field === CostEntryField.report) summary.isOnlyCost = true;
}

function readPayload(field: Scanner, summary: Summary): void {
  const payload = bytesOf(summary.bytes, field, 'payload');
  summary.texts.push(payload);
  summary.payloadBytes += payload.length;
}

/** A new scanner for the message in `bytes[start, end)`. */
export function scan(bytes: Uint8Array, start = 0, end = bytes.length): Scanner {
  const scanner = new Scanner();
  scanner.open(bytes, start, end);
  return scanner;
}

function nested(field: Scanner, name: string): Scanner {
  field.expectBytes(name);
  return scan(field.bytes, field.start, field.stop);
}

function textOf(bytes: Buffer, field: Scanner, name: string): string {
  field.expectBytes(name);
  return bytes.toString('utf8', field.start, field.stop);
}

function bytesOf(bytes: Buffer, field: Scanner, name: string): Buffer {
  field.expectBytes(name);
  return bytes.subarray(field.start, field.stop);
}

function numberOf(field: Scanner, name: string): number {
  field.expectVarint(name);
  return field.value;
}
