import type { ShardMap } from '../../core/placement/shard-map.ts';
import { mix } from '../../std/hash/murmur3.ts';
import { keptMailbox } from '../../core/mailbox-name.ts';
import type { ShardState } from '../../core/shard/state.ts';
import { Flag, Kind, NONE } from '../../core/shard/task-table.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import { ResultFieldsScan } from '../../wire/native/task-scan.ts';
import {
  encodeEntry,
  entryBodyStart,
  entryHead,
  entryHash,
  entryLength,
  resultHead,
  writeOrigin,
} from '../../wire/records/entry.ts';
import type { OutboxMessageFields } from '../../wire/records/owner-record.ts';
import type { ResultOutcome, ResultPayload } from '../../wire/native/result.ts';
import { outputBytes, writeResult } from '../../wire/native/result.ts';
import type { TextCache } from '../../wire/codec/text-cache.ts';
import { writePartitionKey } from '../../wire/native/task-keys.ts';
import type { Journal } from './journal.ts';
import { keysOf } from './task-fields.ts';

/** The minimum silence of an owner before its shard can be taken over, in microseconds. */
const PAUSE_US = 1_000_000;
/** Logs accept records of 8 MiB, and a kept result appears twice in its record. */
const MAX_KEPT_BYTES = 3 * 1024 * 1024;
/** Older brokers read kept results as dead letters, which need a reason. */
const KEPT = { reason: 'retention', error: '' } as const;

/** Options of {@link OutboxWriter}. */
export interface OutboxWriterOptions {
  readonly shard: number;
  readonly shardMap: ShardMap;
  readonly state: ShardState;
  readonly journal: Journal;
  /** Caches decoded names. */
  readonly textCache: TextCache;
}

/**
 * The writing side of a shard's transactional outbox: adds results, migrated tasks and scheduled runs to the journal,
 * and stores kept results. Messages are numbered per destination, so that the destination accepts each only once.
 */
export class OutboxWriter {
  private readonly options: OutboxWriterOptions;
  /** The last number for each destination, including uncommitted messages. */
  private readonly issued: number[] = [];
  private readonly head = resultHead();
  private readonly fields = new ResultFieldsScan();
  private readonly address = new ByteWriter(512);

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
    return `its result has ${bytes} bytes, and at most ${MAX_KEPT_BYTES} can be kept; store the data elsewhere and return a reference`;
  }

  /** Sends the result of a task to its requester. Returns false if the requester wants none. */
  sendResult(slot: number, outcome: ResultOutcome, output: ResultPayload | undefined): boolean {
    const { state, journal, shardMap, textCache } = this.options;
    const { tasks, types, batches } = state;
    if (!this.wantsResult(slot)) return false;
    const { address, fields } = this;
    const record = batches.bytes(tasks.batch[slot]!);
    const at = tasks.offset[slot]!;
    this.scan(record, at);
    address.length = 0;
    address.utf8('reply:');
    address.bytes(record, fields.requesterStart, fields.requesterEnd);
    if (!(tasks.flags[slot]! & Flag.shared)) writeOrigin(address, '#', record, at);
    const reply = address.written();
    const to = textCache.get(reply, 0, reply.length);
    const writer = this.begin(
      shardMap.shardOfBytes(reply, to),
      to,
      types.text(tasks.type[slot]!),
      outcome.finishedAtMs,
    );
    writeResult(writer, record, fields, outcome, output);
    journal.record.endPost();
    return true;
  }

  /** Whether the requester wants a result. */
  private wantsResult(slot: number): boolean {
    const { flags, kind } = this.options.state.tasks;
    return (flags[slot]! & Flag.wantsResult) !== 0 && kind[slot] === Kind.task;
  }

  private scan(record: Uint8Array, at: number): void {
    this.fields.read(record, entryBodyStart(record, at), at + entryLength(record, at));
  }

  /**
   * If the task whose result was just sent has `keep_result`, stores the result in place of the task, so that the id
   * stays known and leads to the result. The task's `finish` must precede it in the same record.
   */
  keepResult(slot: number, resultOutcome: ResultOutcome, output: ResultPayload | undefined): void {
    const { state, journal } = this.options;
    const { tasks, mailboxes, types, batches } = state;
    if (!this.fields.keepResult || tasks.flags[slot]! & Flag.once) return;
    const record = batches.bytes(tasks.batch[slot]!);
    const encoded = new ByteWriter(256);
    writeResult(encoded, record, this.fields, resultOutcome, output);
    writePartitionKey(encoded, keysOf(state, slot));
    journal.record.copy(
      {
        order: tasks.order[slot]!,
        tag: tasks.tag[slot]!,
        slot: NONE,
        mailbox: keptMailbox(mailboxes.name(tasks.mailbox[slot]!)),
        type: types.text(tasks.type[slot]!),
        accepted: tasks.accepted[slot]!,
        attempts: tasks.attempts[slot]!,
        deliveries: tasks.deliveries[slot]!,
        notBefore: 0,
        deadline: 0,
        flags: 0,
        session: '',
        deadLetter: { ...KEPT, at: resultOutcome.finishedAtMs },
      },
      encodeEntry(
        entryHead(Kind.result, tasks.priority[slot]!, entryHash(record, tasks.offset[slot]!)),
        encoded.written(),
      ),
    );
  }

  /** Sends a serialized result to `agent#session`, or `agent`. */
  sendEncodedResult(recipient: string, type: string, encoded: Uint8Array, now: number): void {
    const { shardMap, journal } = this.options;
    const reply = `reply:${recipient}`;
    this.begin(shardMap.shardOf(reply), reply, type, now).bytes(encoded);
    journal.record.endPost();
  }

  /** Sends an entry unchanged. */
  send(message: Omit<OutboxMessageFields, 'number'>, now: number): void {
    this.options.journal.record.post({ ...message, number: this.nextNumber(message.destination, now) });
  }

  /** Begins a message with a result, which the caller must write to the returned writer. */
  private begin(destination: number, mailbox: string, type: string, now: number): ByteWriter {
    const { shard, journal } = this.options;
    const number = this.nextNumber(destination, now);
    const { hash } = this.head;
    // Source, destination and number make the id unique, and it stays the same if the result is migrated later. The
    // first word is mixed like the hash of an id, so that consecutive numbers don't cluster in hash tables.
    hash[0] = mix(mix(shard + 1) ^ number);
    hash[1] = (shard | (destination << 16)) >>> 0;
    hash[2] = number % 0x1_0000_0000;
    hash[3] = Math.floor(number / 0x1_0000_0000);
    return journal.record.beginPost(destination, number, mailbox, type, this.head);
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
