import { fnv1aText } from '../../../std/hash/fnv1a.ts';
import type { IdKey } from '../../../std/hash/id-hash.ts';
import { hashId } from '../../../std/hash/id-hash.ts';
import { bareName, isBroadcast } from '../../../core/namespace.ts';
import { BROADCAST, checkAgentId, checkMailbox, checkName } from '../../../core/mailbox-name.ts';
import { Flag, Kind } from '../../../core/shard/task-table.ts';
import type { Repeat } from '../../../core/cron.ts';
import { HubError } from '../../../std/errors.ts';
import { ByteWriter, textOf } from '../../codec/bytes.ts';
import type { PayloadRef, Priority } from '../../gen/agenthub/v1/task_pb.ts';
import { BusyPolicy } from '../../gen/agenthub/v1/task_pb.ts';
import { entryHead } from '../../records/entry.ts';
import { checkEntry, checkUtf8, Scanner } from '../../codec/scanner.ts';
import { OptionScan } from './option-scan.ts';
import type { TaskKeys } from './task-keys.ts';
import { KeyField, keyFlags, NO_KEYS, readTaskKeys } from './task-keys.ts';
import { MAX_COST } from './task-options.ts';
import type { ParentFields } from './task-parent.ts';
import { readTaskParent, TreeField } from './task-parent.ts';
import type { TextCache } from '../../codec/text-cache.ts';
import { isAscii } from '../../codec/text-cache.ts';
import { PAYLOAD_REF_FIELD, readPayloadRef } from './payload-ref.ts';

/** Field numbers of `agenthub.v1.Task`. */
export const TaskField = {
  id: 1,
  to: 2,
  type: 3,
  requester: 4,
  priority: 5,
  deadline: 6,
  notBefore: 7,
  maxAttempts: 8,
  backoff: 9,
  maxRun: 10,
  contentType: 11,
  headers: 12,
  context: 13,
  payload: 14,
  delay: 15,
  ttl: 16,
  keepResult: 17,
  repeat: 18,
  retain: 19,
  noReply: 20,
  continuation: 21,
  noReplay: 22,
  ...KeyField,
  cost: 28,
  ...TreeField,
  payloadRef: PAYLOAD_REF_FIELD,
  cancelsOwnOnly: 32,
} as const;

/** Maps `agenthub.v1.Priority` to a level. Level 4 is delivered first, 0 last. */
const LEVEL = [1, 0, 1, 2, 3, 4];
const PRIORITY: readonly Priority[] = [1, 2, 3, 4, 5];

/** The level of an `agenthub.v1.Priority`. */
export function levelOf(priority: number): number {
  return LEVEL[priority]!;
}

/** The `agenthub.v1.Priority` of a level. */
export function priorityOf(level: number): Priority {
  return PRIORITY[level] ?? 0;
}

/**
 * Reads the fields of a serialized `agenthub.v1.Task` that the broker needs, but never the payload.
 *
 * A single object is reused for all tasks. It caches the names that it has validated, which saves most of the work when
 * a batch goes to one mailbox.
 */
export class TaskScan {
  mailbox = '';
  type = '';
  requester = '';
  readonly head = entryHead(Kind.task, 1);
  readonly options = new OptionScan();
  /** Milliseconds to wait after the task was accepted. */
  delay = 0;
  /** Milliseconds from acceptance until the task expires; 0: the deadline in {@link head} applies. */
  ttl = 0;
  retain = false;
  keepResult = false;
  keys: TaskKeys = NO_KEYS;
  parent: ParentFields | undefined;
  payloadRef: PayloadRef | undefined;
  /** Set only for a schedule. Not validated here, see `checkRepeat`. */
  repeat: Repeat = NO_REPEAT;
  /** FNV-1a-32 of the mailbox, which determines its shard. */
  mailboxHash = 0;
  /** The position of the id. Empty if there is none. */
  idStart = 0;
  idEnd = 0;
  /** The position of the payload. Empty if there is none, or if it was uploaded. */
  payloadStart = 0;
  payloadEnd = 0;
  private hasBudget = false;
  private readonly key: IdKey;
  private readonly scanner = new Scanner();
  private readonly entry = new Scanner();
  private readonly mailboxes: CheckedText;
  private readonly types: CheckedText;
  private readonly requesters: CheckedText;
  private readonly qualified: boolean;

  /**
   * @param key the log's key for hashing ids.
   * @param cache interns names, and may be shared with other readers.
   * @param qualified whether names include their namespace, as inside the cluster. Otherwise they must not.
   */
  constructor(key: IdKey, cache: TextCache, qualified = false) {
    this.key = key;
    this.qualified = qualified;
    const inside = (check: typeof checkAddress) =>
      qualified ? (text: string, field: string) => check(bareName(text), field) : check;
    this.mailboxes = new CheckedText('task.to', inside(checkAddress), cache);
    this.types = new CheckedText('task.type', checkName, cache);
    this.requesters = new CheckedText('task.requester', inside(checkAgentId), cache);
  }

  /**
   * Reads and checks the task in `bytes[start, end)`.
   *
   * @throws HubError `invalid`, naming the field.
   */
  read(bytes: Uint8Array, start: number, end: number): void {
    const { scanner, head, options } = this;
    let toStart = 0;
    let toEnd = 0;
    let typeStart = 0;
    let typeEnd = 0;
    let requesterStart = 0;
    let requesterEnd = 0;
    this.idStart = 0;
    this.idEnd = 0;
    head.flags = 0;
    head.priority = 1;
    head.maxAttempts = 0;
    head.deadline = 0;
    head.notBefore = 0;
    head.fingerprint = 0;
    this.delay = 0;
    this.ttl = 0;
    this.retain = this.keepResult = this.hasBudget = false;
    this.payloadRef = undefined;
    this.payloadStart = this.payloadEnd = 0;
    let hasParent = false;
    let repeats = false;
    let noReply = false;
    let hasKeys = false;
    options.reset();
    scanner.open(bytes, start, end);
    while (scanner.next()) {
      switch (scanner.field) {
        case TaskField.id:
          scanner.expectBytes('task.id');
          this.idStart = scanner.start;
          this.idEnd = scanner.stop;
          break;
        case TaskField.to:
          scanner.expectBytes('task.to');
          toStart = scanner.start;
          toEnd = scanner.stop;
          break;
        case TaskField.type:
          scanner.expectBytes('task.type');
          typeStart = scanner.start;
          typeEnd = scanner.stop;
          break;
        case TaskField.requester:
          scanner.expectBytes('task.requester');
          requesterStart = scanner.start;
          requesterEnd = scanner.stop;
          break;
        case TaskField.priority:
          head.priority = LEVEL[options.number(scanner)]!;
          break;
        case TaskField.deadline:
          head.deadline = time(options.number(scanner), 'task.deadline_ms');
          break;
        case TaskField.notBefore:
          head.notBefore = time(options.number(scanner), 'task.not_before_ms');
          break;
        case TaskField.delay:
          this.delay = duration(options.number(scanner), 'task.delay_ms');
          break;
        case TaskField.ttl:
          this.ttl = duration(options.number(scanner), 'task.ttl_ms');
          break;
        case TaskField.maxAttempts:
          head.maxAttempts = options.number(scanner);
          break;
        case TaskField.maxRun:
          if (options.number(scanner) > 0) head.flags |= Flag.runLimit;
          break;
        case TaskField.retain:
          this.retain = options.number(scanner) !== 0;
          break;
        case TaskField.keepResult:
          this.keepResult = options.number(scanner) !== 0;
          break;
        case TaskField.noReply:
          scanner.expectVarint('task.no_reply');
          noReply = scanner.value !== 0;
          break;
        case TaskField.noReplay:
          scanner.expectVarint('task.no_replay');
          break;
        case TaskField.cancelsOwnOnly:
          scanner.expectVarint('task.cancels_own_only');
          break;
        case TaskField.serialKey:
        case TaskField.ifBusy:
        case TaskField.fairnessKey:
        case TaskField.fairnessWeight:
        case TaskField.affinityKey:
          hasKeys = true;
          break;
        case TaskField.parent:
          options.check(scanner);
          hasParent = true;
          break;
        case TaskField.budget:
          this.hasBudget = options.number(scanner) > 0;
          break;
        case TaskField.continuation:
          throw invalidField('task.continuation', 'is set by the broker, and must not be published');
        case TaskField.repeat:
          options.check(scanner);
          this.repeat = readRepeat(
            this.entry,
            bytes,
            scanner.start,
            scanner.stop,
            repeats ? this.repeat : NO_REPEAT,
          );
          repeats = true;
          break;
        // The broker does not use these fields, but if a receiver could not decode the task, its session would end.
        case TaskField.contentType:
          scanner.expectBytes('task.content_type');
          checkUtf8(bytes, scanner.start, scanner.stop, 'task.content_type');
          break;
        case TaskField.headers:
          scanner.expectBytes('task.headers');
          checkEntry(this.entry, bytes, scanner.start, scanner.stop, 'task.headers');
          break;
        case TaskField.payload:
          scanner.expectBytes('task.payload');
          this.payloadStart = scanner.start;
          this.payloadEnd = scanner.stop;
          break;
        case TaskField.payloadRef:
          // Receivers would merge two references into one that was never checked.
          if (this.payloadRef) throw invalidField('task.payload_ref', 'must not occur twice');
          this.payloadRef = readPayloadRef(scanner, 'task.payload_ref');
          break;
        default:
          options.check(scanner);
      }
    }
    if (this.payloadEnd > this.payloadStart && this.payloadRef)
      throw invalidField('task.payload_ref', 'is not possible with a payload');
    if (toEnd === toStart)
      throw invalidField('task.to', 'must not be empty; name an agent, a capability (type:…), or *');
    if (this.idEnd - this.idStart > MAX_ID_BYTES)
      throw invalidField('task.id', `must have at most ${MAX_ID_BYTES} bytes`);
    checkUtf8(bytes, this.idStart, this.idEnd, 'task.id');
    this.mailboxes.set(bytes, toStart, toEnd);
    this.mailbox = this.mailboxes.text;
    const toAll = this.qualified ? isBroadcast(this.mailbox) : this.mailbox === BROADCAST;
    head.kind = toAll ? Kind.broadcast : Kind.task;
    if (repeats) this.checkSchedule();
    this.keys = hasKeys ? this.readKeys(bytes, start, end) : NO_KEYS;
    options.checkPrerequisites();
    this.parent = hasParent ? this.readParent(bytes, start, end) : undefined;
    this.type = '';
    if (typeEnd > typeStart) {
      this.types.set(bytes, typeStart, typeEnd);
      this.type = this.types.text;
    }
    this.requester = '';
    if (requesterEnd > requesterStart) {
      if (!noReply) head.flags |= Flag.wantsResult;
      this.requesters.set(bytes, requesterStart, requesterEnd);
      this.requester = this.requesters.text;
    }
    hashId(bytes, this.idStart, this.idEnd, this.key, head.hash);
    this.mailboxHash = this.mailboxes.hash;
    head.hash[0] = head.hash[0]! ^ this.mailboxHash;
  }

  /** Reads the keys of the task, and sets their flags. */
  private readKeys(bytes: Uint8Array, start: number, end: number): TaskKeys {
    const keys = readTaskKeys(bytes, start, end, this.options);
    const flags = keyFlags(keys);
    if (flags !== 0 && this.head.kind === Kind.broadcast)
      throw invalidField('task.to', 'must not be * if the task has a serial, fairness or affinity key');
    this.head.flags |= flags;
    return keys;
  }

  /** Reads the parent of the task, and sets its flag. Throws if the other fields are incompatible with a parent. */
  private readParent(bytes: Uint8Array, start: number, end: number): ParentFields {
    const { head } = this;
    const parent = readTaskParent(bytes, start, end)!;
    checkAddress(parent.mailbox, 'task.parent.mailbox');
    if (parent.mailbox === BROADCAST)
      throw invalidField('task.parent.mailbox', 'must not be *; a broadcast has no sub-tasks');
    if (parent.id === '' || Buffer.byteLength(parent.id) > MAX_ID_BYTES)
      throw invalidField('task.parent.id', `must have 1 to ${MAX_ID_BYTES} bytes`);
    if (head.kind === Kind.broadcast) throw invalidField('task.to', 'must not be * for a sub-task');
    if (head.kind === Kind.schedule) throw invalidField('task.repeat', 'is not possible for a sub-task');
    if (this.keys.ifBusy === BusyPolicy.REJECT)
      throw invalidField('task.if_busy', 'must not be reject for a sub-task');
    if (this.hasBudget && !parent.detached)
      throw invalidField(
        'task.budget',
        "is not possible for a sub-task, which uses its root's, unless it is detached",
      );
    if (parent.cleanupOn && !parent.detached)
      throw invalidField('task.parent.detached', 'must be set for a cleanup');
    if (parent.cleanupOn && this.payloadRef)
      throw invalidField(
        'task.payload_ref',
        'is not possible for a cleanup; send a small payload that names the data',
      );
    head.flags |= Flag.child;
    return parent;
  }

  /** Marks the task as a schedule. Throws if its other fields are incompatible with that. */
  private checkSchedule(): void {
    const { head } = this;
    if (head.kind === Kind.broadcast) throw invalidField('task.repeat', 'is not possible for a broadcast');
    if (head.deadline > 0)
      throw invalidField(
        'task.deadline_ms',
        'is not possible with repeat; use ttl_ms, which applies to each run',
      );
    if (head.notBefore > 0) throw invalidField('task.not_before_ms', 'is not possible with repeat');
    if (this.delay > 0) throw invalidField('task.delay_ms', 'is not possible with repeat');
    if (this.idEnd - this.idStart > MAX_SCHEDULE_ID_BYTES)
      throw invalidField('task.id', `must have at most ${MAX_SCHEDULE_ID_BYTES} bytes if the task repeats`);
    head.kind = Kind.schedule;
  }
}

const NO_REPEAT: Repeat = { cron: '', timeZone: '' };

/** Reads an `agenthub.v1.Repeat`. Absent fields come from `before`, because protobuf merges repeated occurrences. */
function readRepeat(
  scanner: Scanner,
  bytes: Uint8Array,
  start: number,
  end: number,
  before: Repeat = NO_REPEAT,
): Repeat {
  let { cron, timeZone } = before;
  scanner.open(bytes, start, end);
  while (scanner.next()) {
    if (scanner.field > 2) continue;
    const field = scanner.field === 1 ? 'task.repeat.cron' : 'task.repeat.time_zone';
    scanner.expectBytes(field);
    checkUtf8(bytes, scanner.start, scanner.stop, field);
    const text = textOf(bytes, scanner.start, scanner.stop);
    if (scanner.field === 1) cron = text;
    else timeZone = text;
  }
  return { cron, timeZone };
}

/** Leaves room for the timestamp that is appended to the id of each run. */
const MAX_SCHEDULE_ID_BYTES = 200;

/** The maximum length of a task id, in bytes of UTF-8. */
export const MAX_ID_BYTES = 256;

/** The 128-bit hash of an id in that mailbox, written to `out`. Two tasks with the same hash are the same task. */
export function taskHash(
  key: IdKey,
  mailbox: string,
  id: string,
  out: Uint32Array = new Uint32Array(4),
): Uint32Array {
  const bytes = Buffer.from(id);
  hashId(bytes, 0, bytes.length, key, out);
  out[0] = out[0]! ^ fnv1aText(mailbox);
  return out;
}

/** The first word of {@link taskHash} if the same id is sent to another mailbox. */
export function rehashed(word: number, from: string, to: string): number {
  return (word ^ fnv1aText(from) ^ fnv1aText(to)) >>> 0;
}

/** The fields of a task that are needed only when it fails, ends or is inspected. */
export interface TaskFields {
  readonly id: string;
  readonly to: string;
  readonly type: string;
  readonly requester: string;
  readonly backoffMs: number;
  readonly delayMs: number;
  readonly maxRunMs: number;
  readonly contextId: string;
  /** Set only for a schedule. */
  readonly repeat: Repeat | undefined;
  readonly ttlMs: number;
  readonly noReplay: boolean;
  readonly cancelsOwnOnly: boolean;
  readonly cost: number;
  readonly budget: number;
}

/** Reads {@link TaskFields} from a serialized task, which was checked when it was accepted. */
export function readTaskFields(bytes: Uint8Array): TaskFields {
  const scanner = new Scanner();
  const fields = {
    id: '',
    to: '',
    type: '',
    requester: '',
    backoffMs: 0,
    delayMs: 0,
    maxRunMs: 0,
    contextId: '',
    repeat: undefined as Repeat | undefined,
    ttlMs: 0,
    noReplay: false,
    cancelsOwnOnly: false,
    cost: 0,
    budget: 0,
  };
  scanner.open(bytes, 0, bytes.length);
  while (scanner.next()) {
    const { field, start, stop } = scanner;
    if (field === TaskField.id) fields.id = textOf(bytes, start, stop);
    else if (field === TaskField.to) fields.to = textOf(bytes, start, stop);
    else if (field === TaskField.type) fields.type = textOf(bytes, start, stop);
    else if (field === TaskField.requester) fields.requester = textOf(bytes, start, stop);
    else if (field === TaskField.backoff) fields.backoffMs = scanner.value;
    else if (field === TaskField.delay) fields.delayMs = scanner.value;
    else if (field === TaskField.maxRun) fields.maxRunMs = scanner.value;
    else if (field === TaskField.context) fields.contextId = textOf(bytes, start, stop);
    else if (field === TaskField.ttl) fields.ttlMs = scanner.value;
    else if (field === TaskField.noReplay) fields.noReplay = scanner.value !== 0;
    else if (field === TaskField.cancelsOwnOnly) fields.cancelsOwnOnly = scanner.value !== 0;
    else if (field === TaskField.budget) fields.budget = scanner.value;
    // A stored task may have any value.
    else if (field === TaskField.cost) fields.cost = Math.min(scanner.value, MAX_COST);
    else if (field === TaskField.repeat)
      fields.repeat = readRepeat(new Scanner(), bytes, start, stop, fields.repeat);
  }
  return fields;
}

/** Appends an id to a task that was published without one. In protobuf, the last value of a field wins. */
export function withId(task: Uint8Array, start: number, end: number, id: string): Buffer {
  const writer = new ByteWriter(end - start + 3 * id.length + 4);
  writer.bytes(task, start, end);
  writeId(writer, id);
  return writer.written();
}

/** Appends `cancels_own_only` to a task. */
export function withCancelsOwnOnly(task: Uint8Array, start: number, end: number): Buffer {
  const writer = new ByteWriter(end - start + 3);
  writer.bytes(task, start, end);
  writer.varint(TaskField.cancelsOwnOnly << 3);
  writer.u8(1);
  return writer.take();
}

function writeId(writer: ByteWriter, id: string): void {
  writer.u8((TaskField.id << 3) | 2);
  writer.varint(Buffer.byteLength(id));
  writer.utf8(id);
}

/** Validates the strings of a field, and caches which are valid. */
export class CheckedText {
  text = '';
  /** FNV-1a-32 of the text. */
  hash = 0;
  private readonly cache: TextCache;
  private readonly field: string;
  private readonly check: (text: string, field: string) => void;
  /** Marks the texts that have passed the check. */
  private readonly valid: number;

  constructor(field: string, check: (text: string, field: string) => void, cache: TextCache) {
    this.field = field;
    this.check = check;
    this.cache = cache;
    this.valid = cache.newMark();
  }

  /** Reads the text in `bytes[start, end)`, and checks it unless it is known to be valid. */
  set(bytes: Uint8Array, start: number, end: number): void {
    // Most tasks of a batch go to the same mailbox.
    if (isAscii(this.text, bytes, start, end)) return;
    const { cache } = this;
    let text = cache.find(bytes, start, end);
    if (text === undefined) {
      checkUtf8(bytes, start, end, this.field);
      text = cache.get(bytes, start, end);
    }
    if (!cache.isMarked(this.valid)) {
      this.check(text, this.field);
      cache.mark(this.valid);
    }
    this.text = text;
    this.hash = cache.hash;
  }
}

/** Allows only agents, capabilities and broadcasts. Only the broker may write to other mailboxes. */
export function checkAddress(mailbox: string, field: string): void {
  checkMailbox(mailbox, field);
  if (mailbox.startsWith('reply:') || mailbox.startsWith('dead:')) {
    throw invalidField(
      field,
      `must be an agent, a capability (type:…) or *; only the broker writes to ${mailbox}`,
    );
  }
}

/** The latest time that a Date can hold, in Unix milliseconds. */
export const MAX_DATE_MS = 8.64e15;

function time(value: number, field: string, advice = 'must be Unix milliseconds'): number {
  if (value > MAX_DATE_MS) throw invalidField(field, advice);
  return value;
}

function duration(value: number, field: string): number {
  return time(value, field, 'must be milliseconds, and not negative');
}

function invalidField(field: string, what: string): HubError {
  return new HubError('invalid', `${field} ${what}`, { field });
}
