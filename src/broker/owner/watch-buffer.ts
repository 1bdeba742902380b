import { create, fromBinary } from '@bufbuild/protobuf';
import type { ShardState } from '../../core/shard/state.ts';
import { Kind } from '../../core/shard/task-table.ts';
import type { Clock } from '../../std/clock.ts';
import { truncateMessage } from '../../std/errors.ts';
import { entryBody } from '../../wire/records/entry.ts';
import type {
  TaskEvent,
  WatchTasksRequest,
  WatchTasksResponse,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  TaskEventSchema,
  TaskState,
  WatchTasksResponseSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { milliseconds } from '../../wire/codec/milliseconds.ts';
import { addresseeOf, fieldsOf } from './task-fields.ts';
import type { LeaseTable } from './lease-table.ts';

/** How long a mailbox is recorded after its events were last read, in milliseconds. */
const WATCH_TTL_MS = 10_000;
/** The maximum number of events in the buffer, and per second: each one delays tasks by about 15 µs. */
const MAX_EVENTS = 2000;
const MAX_BYTES = 2 * 1024 * 1024;
/** The size of an event without the task, in bytes. */
const EVENT_OVERHEAD = 512;

interface BufferedEvent {
  readonly number: number;
  readonly bytes: number;
  readonly event: TaskEvent;
}

/** Options of {@link WatchBuffer}. */
export interface WatchBufferOptions {
  readonly state: ShardState;
  readonly clock: Clock;
  readonly leaseTable: LeaseTable;
}

/**
 * Buffers recent task events of watched mailboxes for `WatchTasks`. Watchers poll, so the owner never delivers to them
 * or waits for them. The buffer uses no timers and no randomness: a simulation checks that watching changes nothing.
 */
export class WatchBuffer {
  private readonly options: WatchBufferOptions;
  /** The watched mailboxes, and when their events were last read. */
  private readonly watched = new Map<string, number>();
  private events: BufferedEvent[] = [];
  private bytes = 0;
  /** The number of the last event, and of the last one that was dropped. */
  private last = 0;
  private missing = 0;
  /** Distinguishes the cursors of this buffer from those of other owners. */
  private readonly name: string;

  constructor(options: WatchBufferOptions) {
    this.options = options;
    this.name = Math.floor(options.clock.now() * 1000).toString(36);
  }

  /** Returns the events after the cursor `after`. */
  read({ mailbox, types, after }: WatchTasksRequest): WatchTasksResponse {
    const [name, number] = after.split('.');
    const isOurs = name === this.name;
    const from = after === '' ? this.last : isOurs ? Number(number) : 0;
    const isComplete = isOurs && this.watched.has(mailbox) && from >= this.missing;
    this.watched.set(mailbox, this.options.clock.elapsed());
    const wanted = new Set(types);
    const events = this.events
      .filter(({ number: at, event }) => at > from && event.mailbox === mailbox)
      .map(({ event }) => event)
      .filter(({ type }) => wanted.size === 0 || wanted.has(type));
    const next = `${this.name}.${this.last}`;
    return create(WatchTasksResponseSchema, { events, next, incomplete: after !== '' && !isComplete });
  }

  /** Records the arrival of a task. */
  arrived(slot: number): void {
    if (this.watched.size === 0) return;
    const isDelayed = this.options.state.tasks.notBefore[slot]! > this.options.clock.now();
    this.record(slot, isDelayed ? TaskState.DELAYED : TaskState.QUEUED, '', '', true);
  }

  /**
   * Records that the task has entered `state`. Call before its lease is released, because the executor defaults to the
   * holder. With `isNew`, the event includes the whole task.
   */
  record(slot: number, state: TaskState, error = '', executor = '', isNew = false): void {
    if (this.watched.size === 0) return;
    const { clock, state: shard, leaseTable } = this.options;
    const { tasks, batches } = shard;
    if (tasks.kind[slot] !== Kind.task) return;
    const mailbox = addresseeOf(shard, slot);
    if (!this.watched.has(mailbox)) return;
    const now = clock.now();
    const number = ++this.last;
    if (this.events.length === MAX_EVENTS && Math.abs(now - Number(this.events[0]!.event.atMs)) < 1000) {
      this.missing = number;
      return;
    }
    const { id, type, requester } = fieldsOf(shard, slot);
    const event = create(TaskEventSchema, {
      atMs: milliseconds(now),
      state,
      id,
      mailbox,
      type,
      requester,
      executor: executor || leaseTable.executor(slot),
      attempt: leaseTable.attempts(slot) + 1,
      error: truncateMessage(error),
    });
    const body = entryBody(batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!);
    // Copy, because a view would keep the whole record in memory.
    if (isNew) event.task = fromBinary(TaskSchema, Uint8Array.from(body));
    this.add({ number, bytes: EVENT_OVERHEAD + (isNew ? body.length : 0), event });
  }

  /** Call periodically. Stops recording mailboxes that have not been read for a while. */
  prune(): void {
    if (this.watched.size === 0) return;
    const since = this.options.clock.elapsed() - WATCH_TTL_MS;
    for (const [mailbox, readAt] of this.watched) if (readAt < since) this.watched.delete(mailbox);
    if (this.watched.size > 0) return;
    this.events = [];
    this.bytes = 0;
  }

  private add(recorded: BufferedEvent): void {
    this.events.push(recorded);
    this.bytes += recorded.bytes;
    while (this.events.length > MAX_EVENTS || (this.bytes > MAX_BYTES && this.events.length > 1)) {
      const { number, bytes } = this.events.shift()!;
      this.bytes -= bytes;
      this.missing = Math.max(this.missing, number);
    }
  }
}
