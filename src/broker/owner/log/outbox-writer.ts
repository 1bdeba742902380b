import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { Random } from '../../../std/clock.ts';
import { mix } from '../../../std/hash/murmur3.ts';
import { keptMailbox, replyMailbox, sourceMailbox } from '../../../core/mailbox-name.ts';
import { TREE_MESSAGES_MAILBOX } from '../../../core/namespace.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Outcome } from '../../../core/shard/state.ts';
import { Flag, Kind, NONE } from '../../../core/shard/task-table.ts';
import type { TreeLedger } from '../../../core/shard/tree-ledger.ts';
import { ERASED_AFTER_END, UNREAD } from '../../../core/shard/unread-result.ts';
import { SHARED_RESULT_LEVEL } from '../../../wire/feature-level.ts';
import { ByteWriter } from '../../../wire/codec/bytes.ts';
import { ResultFieldsScan } from '../../../wire/native/tasks/result-fields.ts';
import {
  beginEntry,
  endEntry,
  entryBodyStart,
  entryFingerprint,
  entryHead,
  entryHash,
  entryLength,
  resultHead,
  writeOrigin,
} from '../../../wire/records/entry.ts';
import type { OutboxMessageFields } from '../../../wire/records/owner-record.ts';
import type { ResultOutcome, ResultPayload } from '../../../wire/native/tasks/result.ts';
import { outputBytes, writeResult } from '../../../wire/native/tasks/result.ts';
import type { TextCache } from '../../../wire/codec/text-cache.ts';
import { writePartitionKey } from '../../../wire/native/tasks/task-keys.ts';
import { writeLabels } from '../../../wire/native/tasks/task-labels.ts';
import { writeRootOf } from '../../../wire/native/tasks/task-parent.ts';
import { encodeExtensions } from '../../../wire/records/task-snapshot.ts';
import { encodeLedger } from '../../../wire/records/tree-ledger.ts';
import type { TaskEnded, TreeMessage } from '../../../wire/records/tree-message.ts';
import { writeTreeMessage } from '../../../wire/records/tree-message.ts';
import type { LogWriter } from './log-writer.ts';
import { bodyOf, fieldsOf, hasLostRequester, keysOf, treeOf } from '../base/task-fields.ts';

/** The minimum silence of an owner before its shard can be taken over, in microseconds. */
const PAUSE_US = 1_000_000;
/** Logs accept records of 8 MiB, and a result that is both sent and kept appears twice in its record. */
const MAX_KEPT_BYTES = 3 * 1024 * 1024;
/** A kept result is stored like a dead letter, which needs a reason. */
const KEPT_REASON = 'retention';

const REPLY = replyMailbox('');

/** The report of a sub-task's end, and the shard of its root. */
export interface TreeReport {
  readonly destination: number;
  readonly message: TaskEnded;
}

/** Options of {@link OutboxWriter}. */
export interface OutboxWriterOptions {
  readonly shard: number;
  readonly shardMap: ShardMap;
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  /** Caches decoded names. */
  readonly textCache: TextCache;
  readonly random: Random;
  readonly featureLevel: () => number;
  /** Whether a session can take results from the reply queue with this name in this shard. */
  readonly isServed: (queue: string) => boolean;
}

/**
 * The writing side of a shard's transactional outbox: adds results, tasks and tree messages to the log, and
 * stores kept results. Messages are numbered per destination, so that the destination accepts each only once. A result
 * whose session waits in this shard is a direct entry instead, and enters the outbox only if the session does not take it.
 */
export class OutboxWriter {
  private readonly options: OutboxWriterOptions;
  /** The last number for each destination, including uncommitted messages. */
  private readonly issued: number[] = [];
  private readonly head = resultHead();
  private readonly fields = new ResultFieldsScan();
  private readonly address = new ByteWriter(512);
  private readonly keptEntry = new ByteWriter(512);

  constructor(options: OutboxWriterOptions) {
    this.options = options;
  }

  /** Why the result of a `keep_result` task can't be kept; '' if it can, or need not be. */
  keepError(slot: number, output: ResultPayload | undefined): string {
    const bytes = output ? outputBytes(output) : 0;
    if (bytes <= MAX_KEPT_BYTES) return '';
    const { tasks, batches } = this.options.state;
    if (!this.wantsResult(slot) || tasks.flags[slot]! & Flag.once) return '';
    this.scan(batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!);
    if (!this.fields.keepResult) return '';
    return `its result has ${bytes} bytes, and at most ${MAX_KEPT_BYTES} can be kept; return it as an upload`;
  }

  /**
   * Sends the result of a task to its requester. That of a sub-task waits until its root has the `report`. Returns
   * false if the requester wants no result.
   */
  sendResult(
    slot: number,
    outcome: ResultOutcome,
    output: ResultPayload | undefined,
    report?: TreeReport,
  ): boolean {
    const { state, logWriter, textCache } = this.options;
    const { tasks, types, batches } = state;
    const now = outcome.finishedAtMs;
    if (!this.wantsResult(slot)) {
      if (report) this.sendTreeMessage(report.destination, report.message, now);
      return false;
    }
    const { address, fields } = this;
    const record = batches.bytes(tasks.batch[slot]!);
    const at = tasks.offset[slot]!;
    this.scan(record, at);
    address.length = 0;
    address.utf8(REPLY);
    address.bytes(record, fields.requesterStart, fields.requesterEnd);
    if (!(tasks.flags[slot]! & Flag.shared)) writeOrigin(address, '#', record, at);
    const reply = address.written();
    const to = textCache.get(reply, 0, reply.length);
    const type = types.text(tasks.type[slot]!);
    const writer = report
      ? this.beginReportedResult(report, to, type, now)
      : this.beginResult(reply, to, type, now);
    this.writeResult(writer, slot, outcome, output);
    logWriter.record.endPost();
    return true;
  }

  /** Writes the result of the task that was scanned last. */
  private writeResult(
    writer: ByteWriter,
    slot: number,
    outcome: ResultOutcome,
    output: ResultPayload | undefined,
  ): void {
    const { state } = this.options;
    const { tasks, batches } = state;
    const flags = tasks.flags[slot]!;
    const hasLabels = this.fields.hasHeaders || (flags & (Flag.child | Flag.once)) !== 0;
    if (hasLabels && !outcome.isErased) writeLabels(writer, bodyOf(state, slot), (flags & Flag.once) !== 0);
    writeResult(writer, batches.bytes(tasks.batch[slot]!), this.fields, outcome, output);
  }

  /** Begins a result for the reply mailbox or reply queue `to`, whose name is also available as `bytes`. */
  private beginResult(bytes: Uint8Array, to: string, type: string, now: number): ByteWriter {
    return this.options.isServed(to)
      ? this.beginDirect(Kind.result, to, type)
      : this.begin(Kind.result, this.options.shardMap.shardOfBytes(bytes, to), to, type, now);
  }

  /**
   * Writes the report of a sub-task, and begins its result. A direct result follows its report, see `TreeMessages.withholds`.
   * Any other travels in the report. So does every failure, because the root decides whether it is still valid.
   */
  private beginReportedResult(
    { destination, message }: TreeReport,
    to: string,
    type: string,
    now: number,
  ): ByteWriter {
    if (message.outcome !== Outcome.succeeded || !this.options.isServed(to))
      return this.beginTreeMessage(destination, { ...message, recipient: to.slice(REPLY.length) }, type, now);
    writeTreeMessage(this.beginDirect(Kind.treeMessage, TREE_MESSAGES_MAILBOX, ''), message);
    this.options.logWriter.record.endPost();
    return this.beginDirect(Kind.result, to, type);
  }

  /** Whether the requester wants a result. */
  private wantsResult(slot: number): boolean {
    const { state } = this.options;
    const { flags, kind } = state.tasks;
    return (
      (flags[slot]! & Flag.wantsResult) !== 0 && kind[slot] === Kind.task && !hasLostRequester(state, slot)
    );
  }

  private scan(record: Uint8Array, at: number): void {
    this.fields.read(record, entryBodyStart(record, at), at + entryLength(record, at));
  }

  /**
   * If the task whose result was just sent has `keep_result`, stores the result in place of the task, so that the id
   * stays known and leads to the result. The task's `finish` must precede it in the same record.
   */
  keepResult(slot: number, resultOutcome: ResultOutcome, output: ResultPayload | undefined): void {
    const { flags, tag } = this.options.state.tasks;
    if (this.fields.keepResult && !(flags[slot]! & Flag.once))
      this.keep(slot, tag[slot]!, resultOutcome, output);
  }

  /** Like {@link keepResult}, for a task that has sent no result. Its result stays until it is read. */
  keepUnread(slot: number, outcome: ResultOutcome, output: ResultPayload | undefined): void {
    if (this.keepsUnread(slot, output)) this.keep(slot, this.options.state.tasks.tag[slot]!, outcome, output);
  }

  /** Whether {@link keepUnread} keeps a result that is too large for a second copy in the same record. */
  keepsOnlyCopy(slot: number, output: ResultPayload | undefined): boolean {
    return output !== undefined && outputBytes(output) > MAX_KEPT_BYTES && this.keepsUnread(slot, output);
  }

  /** Whether the task has `keep_result` and `no_reply`, and a result that is not empty and can be kept. */
  private keepsUnread(slot: number, output: ResultPayload | undefined): boolean {
    const { state, featureLevel } = this.options;
    const { tasks, batches } = state;
    if (!output || this.wantsResult(slot) || tasks.flags[slot]! & Flag.once) return false;
    const isEmpty = output.payloadEnd === output.payloadStart && !output.payloadRef;
    if (isEmpty || (outputBytes(output) > MAX_KEPT_BYTES && featureLevel() < SHARED_RESULT_LEVEL))
      return false;
    this.scan(batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!);
    return this.fields.keepResult;
  }

  /**
   * Like {@link keepResult}, for a root with survivors, whose kept result takes over the ledger. Unless the task has
   * `keep_result`, and `mayKeepResult` is set, that result has only the names and the outcome.
   */
  keepTree(
    slot: number,
    ledger: TreeLedger,
    ended: ResultOutcome,
    output: ResultPayload | undefined,
    mayKeepResult: boolean,
  ): void {
    const { state } = this.options;
    const { tasks, batches } = state;
    const { cost, budget } = fieldsOf(state, slot);
    this.scan(batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!);
    const keepsResult =
      mayKeepResult && (this.wantsResult(slot) ? this.fields.keepResult : this.keepsUnread(slot, output));
    const change = ledger.afterEnd({ cost, budget, keepsResult });
    const extensions = encodeExtensions({ ledger: encodeLedger(change) });
    const outcome = keepsResult ? ended : { ...ended, error: '', publicError: '' };
    this.keep(slot, tasks.tag[slot]!, outcome, keepsResult ? output : undefined, extensions);
  }

  /** Replaces a kept result with an erased one. Its `finish` must precede it in the same record. */
  replaceKept(slot: number, outcome: ResultOutcome): void {
    const { tasks, batches } = this.options.state;
    this.scan(batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!);
    // With the same tag, a pack that is being written would give the new result the contents of the former one.
    this.keep(slot, (tasks.tag[slot]! + 1) >>> 0, outcome, undefined, undefined, ERASED_AFTER_END);
  }

  private keep(
    slot: number,
    tag: number,
    resultOutcome: ResultOutcome,
    output: ResultPayload | undefined,
    extensions?: Uint8Array,
    mark = output && !this.wantsResult(slot) ? UNREAD : '',
  ): void {
    const { state, logWriter } = this.options;
    const { tasks, mailboxes, types, batches } = state;
    const record = batches.bytes(tasks.batch[slot]!);
    const { keptEntry: encoded } = this;
    const head = entryHead(Kind.result, tasks.priority[slot]!, entryHash(record, tasks.offset[slot]!));
    head.fingerprint = entryFingerprint(record, tasks.offset[slot]!);
    encoded.clear();
    const at = beginEntry(encoded, 0, 0, head);
    this.writeResult(encoded, slot, resultOutcome, output);
    if (!resultOutcome.isErased) writePartitionKey(encoded, keysOf(state, slot));
    const parent = treeOf(state, slot);
    if (parent) writeRootOf(encoded, parent);
    endEntry(encoded, at);
    logWriter.record.copy(
      {
        order: tasks.order[slot]!,
        tag,
        slot: NONE,
        mailbox: keptMailbox(sourceMailbox(mailboxes.name(tasks.mailbox[slot]!))),
        type: types.text(tasks.type[slot]!),
        accepted: tasks.accepted[slot]!,
        attempts: tasks.attempts[slot]!,
        deliveries: tasks.deliveries[slot]!,
        notBefore: 0,
        deadline: 0,
        flags: 0,
        session: '',
        deadLetter: {
          reason: KEPT_REASON,
          error: mark,
          at: resultOutcome.finishedAtMs,
        },
        extensions,
      },
      encoded.written(),
    );
    // Releases the buffer of a large result.
    encoded.clear();
  }

  /** Like {@link keepResult}, for a failure that need not have just been sent, such as that of a dead letter. */
  keepFailure(slot: number, failure: ResultOutcome): void {
    const { tasks, batches } = this.options.state;
    if (!this.wantsResult(slot)) return;
    this.scan(batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!);
    this.keepResult(slot, failure, undefined);
  }

  /** Sends a serialized result to `agent#session`, or `agent`. If it has a `deadline`, it is not delivered after that. */
  sendEncodedResult(recipient: string, type: string, encoded: Uint8Array, now: number, deadline = 0): void {
    const { shardMap, logWriter } = this.options;
    const reply = replyMailbox(recipient);
    this.begin(Kind.result, shardMap.shardOf(reply), reply, type, now, deadline).bytes(encoded);
    logWriter.record.endPost();
  }

  /** Sends a serialized result to the recipient of the waiting result in this slot. */
  replaceResult(slot: number, encoded: Uint8Array, now: number): void {
    const { tasks, mailboxes, types } = this.options.state;
    const recipient = mailboxes.name(tasks.mailbox[slot]!).slice(REPLY.length);
    this.sendEncodedResult(recipient, types.text(tasks.type[slot]!), encoded, now, tasks.deadline[slot]);
  }

  /** Sends an entry unchanged, and returns the number of its message. */
  send(message: Omit<OutboxMessageFields, 'number'>, now: number): number {
    const number = this.nextNumber(message.destination, now);
    this.options.logWriter.record.post({ ...message, number });
    return number;
  }

  /** Sends a tree message without a result. */
  sendTreeMessage(destination: number, message: TreeMessage, now: number): void {
    this.beginTreeMessage(destination, message, '', now);
    this.options.logWriter.record.endPost();
  }

  private beginTreeMessage(destination: number, message: TreeMessage, type: string, now: number): ByteWriter {
    const writer = this.begin(Kind.treeMessage, destination, TREE_MESSAGES_MAILBOX, type, now);
    writeTreeMessage(writer, message);
    return writer;
  }

  /** Begins a message with a new entry, whose body the caller must write to the returned writer. */
  private begin(
    kind: number,
    destination: number,
    mailbox: string,
    type: string,
    now: number,
    deadline = 0,
  ): ByteWriter {
    const { shard, logWriter } = this.options;
    const number = this.nextNumber(destination, now);
    const { hash } = this.head;
    this.head.kind = kind;
    this.head.deadline = deadline;
    // Source, destination and number make the id unique, and it stays the same if the result is migrated later. The
    // first word is mixed like the hash of an id, so that consecutive numbers don't cluster in hash tables.
    hash[0] = mix(mix(shard + 1) ^ number);
    hash[1] = (shard | (destination << 16)) >>> 0;
    hash[2] = number % 0x1_0000_0000;
    hash[3] = Math.floor(number / 0x1_0000_0000);
    return logWriter.record.beginPost(destination, number, mailbox, type, this.head);
  }

  /** Like {@link begin}, for an entry that stays in this shard. It has no number to derive an id from. */
  private beginDirect(kind: number, mailbox: string, type: string): ByteWriter {
    const { logWriter, random } = this.options;
    const { head } = this;
    head.kind = kind;
    head.deadline = 0;
    for (let word = 0; word < head.hash.length; word++) head.hash[word] = random.uint32();
    return logWriter.record.beginDirect(mailbox, type, head);
  }

  /**
   * Numbering starts at the current time in microseconds, not at the last number in the log. If the log has lost its
   * tail, other shards have received numbers that it does not contain, and would ignore new messages with those
   * numbers. After a pause, numbering restarts at the current time: the process may have been suspended while another
   * one owned the shard.
   */
  private nextNumber(destination: number, now: number): number {
    const time = Math.floor(now) * 1000;
    const last = this.issued[destination];
    const continues = last !== undefined && time - last < PAUSE_US;
    const number =
      1 + (continues ? last : Math.max(time, last ?? this.options.state.outbox.issued(destination)));
    this.issued[destination] = number;
    return number;
  }
}
