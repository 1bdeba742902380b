import type { Repeat } from '../../../core/cron.ts';
import type { ByteWriter } from '../../codec/bytes.ts';
import { textOf } from '../../codec/bytes.ts';
import { decode } from '../../codec/decode.ts';
import { Scanner } from '../../codec/scanner.ts';
import { TextCache } from '../../codec/text-cache.ts';
import type { Continuation, PayloadRef } from '../../gen/agenthub/v1/task_pb.ts';
import { ContinuationSchema, PayloadRefSchema } from '../../gen/agenthub/v1/task_pb.ts';
import { writePayloadRef } from './payload-ref.ts';
import type { ParentFields } from './task-parent.ts';
import { readParentField, writeParent } from './task-parent.ts';

/** The scheduling keys of an `agenthub.v1.Task`, and their options. */
export interface KeyFields {
  readonly serialKey: string;
  /** An `agenthub.v1.BusyPolicy`. */
  readonly ifBusy: number;
  readonly fairnessKey: string;
  readonly fairnessWeight: number;
  readonly affinityKey: string;
}

/** The fields of an `agenthub.v1.Task`. Those that are 0 or empty are not written. */
export interface TaskFields extends Partial<KeyFields> {
  readonly id: string;
  readonly to: string;
  readonly type: string;
  readonly requester: string;
  /** An `agenthub.v1.Priority`. */
  readonly priority: number;
  /** Unix milliseconds. */
  readonly deadlineMs: number;
  /** Unix milliseconds. */
  readonly notBeforeMs: number;
  readonly maxAttempts: number;
  readonly backoffMs: number;
  readonly maxRunMs: number;
  readonly contentType: string;
  readonly headers: Readonly<Record<string, string>> | undefined;
  readonly contextId: string;
  /** Text is written as UTF-8. */
  readonly payload: Uint8Array | string;
  /** Milliseconds after the broker has accepted it. */
  readonly delayMs: number;
  /** Milliseconds after the broker has accepted it. */
  readonly ttlMs: number;
  readonly keepResult: boolean;
  readonly repeat?: Repeat | undefined;
  readonly retain?: boolean | undefined;
  readonly noReply?: boolean | undefined;
  /** The estimated cost of one attempt. */
  readonly cost?: number | undefined;
  readonly parent?: ParentFields | undefined;
  /** The most that the task and its sub-tasks may cost. */
  readonly budget?: number | undefined;
  /** An uploaded payload, instead of `payload`. */
  readonly payloadRef?: PayloadRef | undefined;
}

/** The fields of a delivered task that concern its worker. The payload is a view of the original bytes. */
export interface ReadTaskFields
  extends Omit<TaskFields, 'repeat' | 'retain' | 'noReply' | keyof KeyFields>, KeyFields {
  readonly headers: Readonly<Record<string, string>>;
  readonly payload: Uint8Array;
  readonly continuation?: Continuation | undefined;
}

/** Writes a serialized task at the end of what `writer` already has. */
export function writeTask(writer: ByteWriter, task: TaskFields): void {
  text(writer, 0x0a, task.id);
  text(writer, 0x12, task.to);
  text(writer, 0x1a, task.type);
  text(writer, 0x22, task.requester);
  number(writer, 0x28, task.priority);
  number(writer, 0x30, task.deadlineMs);
  number(writer, 0x38, task.notBeforeMs);
  number(writer, 0x40, task.maxAttempts);
  number(writer, 0x48, task.backoffMs);
  number(writer, 0x50, task.maxRunMs);
  text(writer, 0x5a, task.contentType);
  if (task.headers !== undefined) writeHeaders(writer, 0x62, task.headers);
  text(writer, 0x6a, task.contextId);
  const { payload } = task;
  if (typeof payload === 'string') text(writer, 0x72, payload);
  else if (payload.length > 0) {
    writer.u8(0x72);
    writer.varint(payload.length);
    writer.bytes(payload);
  }
  number(writer, 0x78, task.delayMs);
  number(writer, 0x80, task.ttlMs);
  number(writer, 0x88, task.keepResult ? 1 : 0);
  if (task.repeat !== undefined) writeRepeat(writer, task.repeat);
  number(writer, 0x98, task.retain ? 1 : 0);
  number(writer, 0xa0, task.noReply ? 1 : 0);
  text(writer, 0xba, task.serialKey ?? '');
  number(writer, 0xc0, task.ifBusy ?? 0);
  text(writer, 0xca, task.fairnessKey ?? '');
  number(writer, 0xd0, task.fairnessWeight ?? 0);
  text(writer, 0xda, task.affinityKey ?? '');
  number(writer, 0xe0, task.cost ?? 0);
  if (task.parent !== undefined) writeParent(writer, task.parent);
  number(writer, 0xf0, task.budget ?? 0);
  if (task.payloadRef !== undefined) writePayloadRef(writer, task.payloadRef);
}

function writeRepeat(writer: ByteWriter, { cron, timeZone }: Repeat): void {
  writer.varint(0x92);
  const length = writer.reserveLength();
  text(writer, 0x0a, cron);
  text(writer, 0x12, timeZone);
  writer.setLength(length);
}

/** Writes the entries of a `map<string, string>` field. `tag` is the key byte of the field. */
export function writeHeaders(
  writer: ByteWriter,
  tag: number,
  headers: Readonly<Record<string, string>>,
): void {
  for (const name in headers) {
    writer.u8(tag);
    const length = writer.reserveLength();
    text(writer, 0x0a, name);
    text(writer, 0x12, headers[name]!);
    writer.setLength(length);
  }
}

function text(writer: ByteWriter, tag: number, value: string): void {
  if (value.length === 0) return;
  writer.varint(tag);
  writer.string(value);
}

function number(writer: ByteWriter, tag: number, value: number): void {
  if (value === 0) return;
  writer.varint(tag);
  writer.varint(value);
}

/** Reads serialized tasks. An object can be reused. */
export class TaskReader {
  private readonly task = new Scanner();
  private readonly entry = new Scanner();
  private readonly names = new TextCache(1024);

  /** @throws HubError `invalid` if the bytes are malformed. */
  read(bytes: Uint8Array, start: number, end: number): ReadTaskFields {
    const { names, task } = this;
    let id = '';
    let to = '';
    let type = '';
    let requester = '';
    let priority = 0;
    let deadlineMs = 0;
    let notBeforeMs = 0;
    let maxAttempts = 0;
    let backoffMs = 0;
    let maxRunMs = 0;
    let contentType = '';
    let headers: Record<string, string> | undefined;
    let contextId = '';
    let payload: Uint8Array = EMPTY;
    let delayMs = 0;
    let ttlMs = 0;
    let keepResult = false;
    let continuation: Continuation | undefined;
    let serialKey = '';
    let ifBusy = 0;
    let fairnessKey = '';
    let fairnessWeight = 0;
    let affinityKey = '';
    let cost = 0;
    let parent: ParentFields | undefined;
    let budget = 0;
    let payloadRef: PayloadRef | undefined;
    task.open(bytes, start, end);
    while (task.next()) {
      const { field } = task;
      if ((field >= 5 && field <= 10) || (field >= 15 && field <= 17)) task.expectVarint('task');
      else if (field <= 14) task.expectBytes('task');
      switch (field) {
        case 1:
          id = textOf(bytes, task.start, task.stop);
          break;
        case 2:
          to = names.get(bytes, task.start, task.stop);
          break;
        case 3:
          type = names.get(bytes, task.start, task.stop);
          break;
        case 4:
          requester = names.get(bytes, task.start, task.stop);
          break;
        case 5:
          priority = task.value;
          break;
        case 6:
          deadlineMs = task.value;
          break;
        case 7:
          notBeforeMs = task.value;
          break;
        case 8:
          maxAttempts = task.value;
          break;
        case 9:
          backoffMs = task.value;
          break;
        case 10:
          maxRunMs = task.value;
          break;
        case 11:
          contentType = names.get(bytes, task.start, task.stop);
          break;
        case 12:
          // Without a prototype, no header name has a special meaning.
          headers ??= Object.create(null) as Record<string, string>;
          this.header(bytes, task.start, task.stop, headers);
          break;
        case 13:
          contextId = textOf(bytes, task.start, task.stop);
          break;
        case 14:
          payload = bytes.subarray(task.start, task.stop);
          break;
        case 15:
          delayMs = task.value;
          break;
        case 16:
          ttlMs = task.value;
          break;
        case 17:
          keepResult = task.value !== 0;
          break;
        case 21:
          task.expectBytes('task');
          continuation = decode(ContinuationSchema, bytes.subarray(task.start, task.stop));
          break;
        case 23:
          task.expectBytes('task');
          serialKey = textOf(bytes, task.start, task.stop);
          break;
        case 24:
          task.expectVarint('task');
          ifBusy = task.value;
          break;
        case 25:
          task.expectBytes('task');
          fairnessKey = textOf(bytes, task.start, task.stop);
          break;
        case 26:
          task.expectVarint('task');
          fairnessWeight = task.value;
          break;
        case 27:
          task.expectBytes('task');
          affinityKey = textOf(bytes, task.start, task.stop);
          break;
        case 28:
          task.expectVarint('task');
          cost = task.value;
          break;
        case 29:
          parent = readParentField(task, parent);
          break;
        case 30:
          task.expectVarint('task');
          budget = task.value;
          break;
        case 31:
          task.expectBytes('task');
          payloadRef = decode(PayloadRefSchema, bytes.subarray(task.start, task.stop));
          break;
        default:
      }
    }
    return {
      id,
      to,
      type,
      requester,
      priority,
      deadlineMs,
      notBeforeMs,
      maxAttempts,
      backoffMs,
      maxRunMs,
      contentType,
      headers: headers ?? NO_HEADERS,
      contextId,
      payload,
      delayMs,
      ttlMs,
      keepResult,
      continuation,
      serialKey,
      ifBusy,
      fairnessKey,
      fairnessWeight,
      affinityKey,
      cost,
      parent,
      budget,
      payloadRef,
    };
  }

  private header(bytes: Uint8Array, start: number, end: number, into: Record<string, string>): void {
    const { entry } = this;
    let name = '';
    let value = '';
    entry.open(bytes, start, end);
    while (entry.next()) {
      if (entry.field <= 2) entry.expectBytes('task.headers');
      if (entry.field === 1) name = textOf(bytes, entry.start, entry.stop);
      else if (entry.field === 2) value = textOf(bytes, entry.start, entry.stop);
    }
    into[name] = value;
  }
}

const NO_HEADERS: Readonly<Record<string, string>> = Object.freeze({});
const EMPTY = new Uint8Array(0);
