import { create, fromBinary } from '@bufbuild/protobuf';
import type { ShardState } from '../../core/shard/state.ts';
import { Kind } from '../../core/shard/task-table.ts';
import type { Clock } from '../../std/clock.ts';
import { clipped } from '../../std/errors.ts';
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

/** How long a mailbox is recorded after somebody has read its events, in milliseconds. */
const INTEREST_MS = 10_000;
/** The most events that are kept, and that are recorded in a second: each delays the tasks by about 15 µs. */
const MOST = 2000;
const MOST_BYTES = 2 * 1024 * 1024;
/** The size of an event without the task, in bytes. */
const LEAST = 512;

interface Recorded {
  readonly number: number;
  readonly bytes: number;
  readonly event: TaskEvent;
}

/** Options of {@link WatchBuffer}. */
export interface RecorderOptions {
  readonly state: ShardState;
  readonly clock: Clock;
  readonly holders: LeaseTable;
}

/**
 * Records what happens to the tasks of those mailboxes that somebody watches. Whoever watches reads again and again, so
 * there is nobody to deliver to, or to wait for. It uses no timers and no randomness either: a simulation checks that
 * everything happens as if nobody watched.
 */
export class WatchBuffer {
  private readonly options: RecorderOptions;
  /** The mailboxes that are recorded, and when somebody has last read their events. */
  private readonly watched = new Map<string, number>();
  private events: Recorded[] = [];
  private bytes = 0;
  /** The number of the last event, and of the last one that is missing. */
  private last = 0;
  private missing = 0;
  /** Tells positions in this record from those of other owners. */
  private readonly name: string;

  constructor(options: RecorderOptions) {
    this.options = options;
    this.name = Math.floor(options.clock.now() * 1000).toString(36);
  }

  /** Returns what has happened since the position `after`. */
  read({ mailbox, types, after }: WatchTasksRequest): WatchTasksResponse {
    const [name, number] = after.split('.');
    const isOurs = name === this.name;
    const from = after === '' ? this.last : isOurs ? Number(number) : 0;
    const isWhole = isOurs && this.watched.has(mailbox) && from >= this.missing;
    this.watched.set(mailbox, this.options.clock.elapsed());
    const wanted = new Set(types);
    const events = this.events
      .filter(({ number: at, event }) => at > from && event.mailbox === mailbox)
      .map(({ event }) => event)
      .filter(({ type }) => wanted.size === 0 || wanted.has(type));
    const next = `${this.name}.${this.last}`;
    return create(WatchTasksResponseSchema, { events, next, incomplete: after !== '' && !isWhole });
  }

  /** A task has arrived. */
  arrived(slot: number): void {
    if (this.watched.size === 0) return;
    const isDelayed = this.options.state.tasks.notBefore[slot]! > this.options.clock.now();
    this.record(slot, isDelayed ? TaskState.DELAYED : TaskState.QUEUED, '', '', true);
  }

  /**
   * The task is in that state from now on. Call this before its holder is forgotten. By default, the executor is that
   * holder. `isNew`: the event has the whole task.
   */
  record(slot: number, state: TaskState, error = '', executor = '', isNew = false): void {
    if (this.watched.size === 0) return;
    const { clock, state: shard, holders } = this.options;
    const { tasks, batches } = shard;
    if (tasks.kind[slot] !== Kind.task) return;
    const mailbox = addresseeOf(shard, slot);
    if (!this.watched.has(mailbox)) return;
    const now = clock.now();
    const number = ++this.last;
    if (this.events.length === MOST && Math.abs(now - Number(this.events[0]!.event.atMs)) < 1000) {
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
      executor: executor || holders.executor(slot),
      attempt: holders.attempts(slot) + 1,
      error: clipped(error),
    });
    const body = entryBody(batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!);
    // A copy, because the payload would keep all of its record in memory.
    if (isNew) event.task = fromBinary(TaskSchema, Uint8Array.from(body));
    this.add({ number, bytes: LEAST + (isNew ? body.length : 0), event });
  }

  /** Call this now and then. Stops recording what nobody has read for a while. */
  rest(): void {
    if (this.watched.size === 0) return;
    const since = this.options.clock.elapsed() - INTEREST_MS;
    for (const [mailbox, readAt] of this.watched) if (readAt < since) this.watched.delete(mailbox);
    if (this.watched.size > 0) return;
    this.events = [];
    this.bytes = 0;
  }

  private add(recorded: Recorded): void {
    this.events.push(recorded);
    this.bytes += recorded.bytes;
    while (this.events.length > MOST || (this.bytes > MOST_BYTES && this.events.length > 1)) {
      const { number, bytes } = this.events.shift()!;
      this.bytes -= bytes;
      this.missing = Math.max(this.missing, number);
    }
  }
}
