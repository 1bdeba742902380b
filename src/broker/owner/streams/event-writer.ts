import { toBinary } from '@bufbuild/protobuf';
import { bareName } from '../../../core/namespace.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { StreamWriter } from '../../../core/shard/task-streams.ts';
import { EventKind } from '../../../core/shard/task-streams.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import { invalid, limitReached } from '../../../std/errors.ts';
import { ByteWriter } from '../../../wire/codec/bytes.ts';
import { milliseconds } from '../../../wire/codec/milliseconds.ts';
import type { Suspension } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import { SlotChange } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import type { Content } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { ContentSchema } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { LeaseId } from '../../../wire/native/frames/lease.ts';
import { encodeEvent, writeEvent } from '../../../wire/native/streams/stream-events.ts';
import type { WriteScan } from '../../../wire/native/frames/write-scan.ts';
import { checkContent } from '../../../wire/native/frames/write-scan.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { StreamQuota } from './stream-quota.ts';

/** A session and the lease with which it holds a task. */
export interface Holder {
  readonly session: string;
  readonly lease: LeaseId;
}

/** The end of a task's stream, including the events that are not committed yet. */
interface Tail {
  readonly count: number;
  readonly lastKind: number;
  readonly eventBytes: number;
  readonly stateBytes: number;
  readonly writer: StreamWriter | undefined;
}

const EMPTY: Tail = { count: 0, lastKind: 0, eventBytes: 0, stateBytes: 0, writer: undefined };

/** Options of {@link EventWriter}. */
export interface EventWriterOptions {
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly leaseTable: LeaseTable;
  readonly quota: StreamQuota;
  readonly metrics: Metrics;
  /** The size of the task's ledger, which shares `limits.streamBytes` with its events. */
  readonly ledgerBytes: (slot: number) => number;
}

/**
 * Writes the events of a shard's tasks to the log. The caller checks that the task's state allows them, and calls
 * `LogWriter.touch` afterwards. A method that throws has written nothing.
 */
export class EventWriter {
  private readonly options: EventWriterOptions;
  /** The tails of the streams that this owner has written to, by slot. */
  private readonly tails = new Map<number, Tail>();
  /** The events of the current call, and their kinds. */
  private readonly events = new ByteWriter();
  private kinds: number[] = [];

  constructor(options: EventWriterOptions) {
    this.options = options;
  }

  /** The number of events of the task, including uncommitted ones. */
  count(slot: number): number {
    return this.tailOf(slot).count;
  }

  /** The size of the task's events and saved state, including uncommitted ones. */
  contentBytes(slot: number): number {
    const { eventBytes, stateBytes } = this.tailOf(slot);
    return eventBytes + stateBytes;
  }

  /** The number of the holder's last write, or 0. */
  lastWrite(slot: number, holder: Holder): number {
    const { writer } = this.tailOf(slot);
    return writer && isWriter(writer, holder) ? writer.writes : 0;
  }

  /**
   * Appends the chunks of the holder's next write, and saves its state.
   *
   * @throws HubError `invalid`, or `exhausted` for a limit.
   */
  write(
    slot: number,
    holder: Holder,
    { number, chunks, state, slot: change }: WriteScan,
    bytes: Uint8Array,
    now: number,
  ): void {
    const { quota } = this.options;
    const begun = this.beginAs(slot, holder, number, now);
    const writer =
      change === SlotChange.UNSPECIFIED ? begun : { ...begun, isWaiting: change === SlotChange.RELEASE };
    for (let index = 0; index < chunks.count; index++) {
      const [start, end] = [chunks.start(index), chunks.end(index)];
      checkContent(bytes, start, end, 'chunk', quota.limits.chunkBytes);
      writeEvent(this.events, EventKind.output, bytes, start, end);
      this.kinds.push(EventKind.output);
    }
    if (state) checkContent(state, 0, state.length, 'state', quota.limits.chunkBytes);
    // A full quota must not keep a handler that has no output from changing its slot.
    const hasContent = chunks.count > 0 || state !== undefined;
    if (hasContent || this.kinds.length > 0) this.checkSize(slot, state);
    if (hasContent) quota.checkRoom(slot);
    this.append(slot, writer, state);
  }

  /** Appends the holder's question, and saves its state. Throws like {@link write}. */
  question(slot: number, holder: Holder, { question, state }: Suspension, now: number): void {
    const { quota, state: shard } = this.options;
    const { inputsPerTask } = quota.limits;
    this.checked(question, 'question');
    const saved = state && this.checked(state, 'state');
    if ((shard.streams.get(slot)?.inputCount ?? 0) >= inputsPerTask)
      throw limitReached('limits.inputsPerTask', `a task may ask at most ${inputsPerTask} questions`);
    const writer = this.beginAs(slot, holder, this.lastWrite(slot, holder), now);
    this.add(EventKind.question, { case: 'question', value: { content: question, atMs: milliseconds(now) } });
    this.checkSize(slot, saved);
    // A task without events would add one more pending record.
    if (this.count(slot) === 0) quota.checkRoom(slot);
    else quota.checkNotFull(slot);
    this.append(slot, writer, saved);
  }

  /** Appends an input. A full shard accepts it too, because the task can't end without it. Throws like {@link write}. */
  input(slot: number, id: string, content: Content | undefined, now: number): void {
    this.checked(content, 'content');
    this.begin();
    this.add(EventKind.input, { case: 'input', value: { id, content, atMs: milliseconds(now) } });
    this.checkSize(slot, undefined);
    this.append(slot, undefined, undefined);
  }

  /** Call when the holder ends its attempt. If the latest output is from another attempt, has readers discard it. */
  supersedeOutput(slot: number, holder: Holder, now: number): void {
    const { lastKind, writer } = this.tailOf(slot);
    if (lastKind === EventKind.output && !isWriter(writer, holder))
      this.append(slot, this.beginAs(slot, holder, 0, now), undefined);
  }

  /**
   * Call when a dead letter is replayed. An attempt event takes the number that its end had, so that a reader who
   * resumes after that number misses nothing.
   */
  restart(slot: number, now: number): void {
    if (this.count(slot) === 0) return;
    this.begin();
    this.add(EventKind.attempt, { case: 'attempt', value: { attempt: 1, atMs: milliseconds(now) } });
    this.append(slot, undefined, undefined);
  }

  /** Call when the slot is about to be freed. */
  clear(slot: number): void {
    if (this.tails.size > 0) this.tails.delete(slot);
  }

  private begin(): void {
    this.events.clear();
    this.kinds = [];
  }

  /**
   * Begins the events of a holder. Its first ones start with an attempt event, unless the attempt only continues after
   * an input. The lease itself can't cause that event, because it reaches the log late or never.
   */
  private beginAs(slot: number, holder: Holder, writes: number, now: number): StreamWriter {
    const { leaseTable } = this.options;
    const { writer, lastKind } = this.tailOf(slot);
    this.begin();
    if (writer && isWriter(writer, holder)) return { ...writer, writes };
    const attempt = leaseTable.attempts(slot) + 1;
    if (lastKind !== EventKind.input || writer?.attempt !== attempt) {
      const executor = bareName(leaseTable.executor(slot));
      this.add(EventKind.attempt, { case: 'attempt', value: { attempt, executor, atMs: milliseconds(now) } });
    }
    const { session, lease } = holder;
    return { session, delivery: lease.delivery, epoch: lease.epoch, attempt, writes };
  }

  private add(kind: number, event: NonNullable<Parameters<typeof encodeEvent>[1]['event']>): void {
    encodeEvent(this.events, { event });
    this.kinds.push(kind);
  }

  /** Validates content, and returns it serialized. */
  private checked(content: Content | undefined, field: string): Uint8Array {
    if (!content) throw invalid(field, 'is required');
    const bytes = toBinary(ContentSchema, content);
    checkContent(bytes, 0, bytes.length, field, this.options.quota.limits.chunkBytes);
    return bytes;
  }

  private checkSize(slot: number, state: Uint8Array | undefined): void {
    const { streamBytes } = this.options.quota.limits;
    const { eventBytes, stateBytes } = this.tailOf(slot);
    const ledgerBytes = this.options.ledgerBytes(slot);
    if (eventBytes + this.events.length + (state?.length ?? stateBytes) + ledgerBytes <= streamBytes) return;
    throw limitReached(
      'limits.streamBytes',
      `the events and the state of a task may have at most ${streamBytes} bytes; store large output elsewhere and send a reference`,
    );
  }

  private append(slot: number, writer: StreamWriter | undefined, state: Uint8Array | undefined): void {
    const { logWriter, metrics, state: shard } = this.options;
    const { kinds } = this;
    const tail = this.tailOf(slot);
    const events = this.events.written();
    logWriter.record.events(shard.tasks.order[slot]!, shard.tasks.tag[slot]!, slot, {
      events,
      writer,
      state,
    });
    this.tails.set(slot, {
      count: tail.count + kinds.length,
      lastKind: kinds.at(-1) ?? tail.lastKind,
      eventBytes: tail.eventBytes + events.length,
      stateBytes: state?.length ?? tail.stateBytes,
      writer: writer ?? tail.writer,
    });
    metrics.streamBytes.add(events.length);
    for (const kind of kinds) metrics.streamEvents.of(KIND_NAMES[kind - 1]!).add();
  }

  private tailOf(slot: number): Tail {
    const written = this.tails.size > 0 ? this.tails.get(slot) : undefined;
    if (written) return written;
    const stream = this.options.state.streams.get(slot);
    if (!stream) return EMPTY;
    const { count, lastKind, writer, contentBytes, stateBytes } = stream;
    return { count, lastKind, writer, stateBytes, eventBytes: contentBytes - stateBytes };
  }
}

const KIND_NAMES = Object.keys(EventKind);

function isWriter(writer: StreamWriter | undefined, { session, lease }: Holder): boolean {
  return writer?.session === session && writer.delivery === lease.delivery && writer.epoch === lease.epoch;
}
