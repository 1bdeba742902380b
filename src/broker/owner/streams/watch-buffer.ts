import { create, fromBinary } from '@bufbuild/protobuf';
import { namespaceOf } from '../../../core/namespace.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Kind } from '../../../core/shard/task-table.ts';
import type { Clock } from '../../../std/clock.ts';
import { truncateMessage } from '../../../std/errors.ts';
import type {
  TaskEvent,
  WatchTasksRequest,
  WatchTasksResponse,
} from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  TaskEventSchema,
  TaskState,
  WatchTasksResponseSchema,
} from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskSchema } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { milliseconds } from '../../../wire/codec/milliseconds.ts';
import { EventRing } from './event-ring.ts';
import { addresseeOf, bodyOf, fieldsOf } from '../base/task-fields.ts';
import type { LeaseTable } from '../queues/lease-table.ts';

/** How long a mailbox is recorded after its events were last read, in milliseconds. */
const WATCH_TTL_MS = 10_000;
/**
 * The maximum number of events in the buffer, and per second: each one delays tasks by about 15 µs. The namespaces that
 * have watchers get equal parts.
 */
const MAX_EVENTS = 2000;
const MAX_BYTES = 2 * 1024 * 1024;
/** The size of an event without the task, in bytes. */
const EVENT_OVERHEAD = 512;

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
  /** By namespace, so that one tenant neither displaces the events of another, nor counts them in its cursor. */
  private readonly rings = new Map<string, EventRing>();

  constructor(options: WatchBufferOptions) {
    this.options = options;
  }

  /** Returns the events after the cursor `after`. */
  read({ mailbox, types, after }: WatchTasksRequest): WatchTasksResponse {
    const { clock } = this.options;
    const namespace = namespaceOf(mailbox);
    const ring = this.rings.get(namespace) ?? new EventRing(Math.floor(clock.now() * 1000).toString(36));
    this.rings.set(namespace, ring);
    const { events, next, isComplete } = ring.read(after);
    const incomplete = after !== '' && !(isComplete && this.watched.has(mailbox));
    this.watched.set(mailbox, clock.elapsed());
    const wanted = new Set(types);
    const isWanted = (event: TaskEvent): boolean =>
      event.mailbox === mailbox && (wanted.size === 0 || wanted.has(event.type));
    return create(WatchTasksResponseSchema, { events: events.filter(isWanted), next, incomplete });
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
    if (shard.tasks.kind[slot] !== Kind.task) return;
    const mailbox = addresseeOf(shard, slot);
    if (!this.watched.has(mailbox)) return;
    const now = clock.now();
    const { size } = this.rings;
    const capacity = { events: Math.ceil(MAX_EVENTS / size), bytes: MAX_BYTES / size };
    this.rings.get(namespaceOf(mailbox))!.add(now, capacity, () => {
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
      const body = bodyOf(shard, slot);
      // Copy, because a view would keep the whole record in memory.
      if (isNew) event.task = fromBinary(TaskSchema, Uint8Array.from(body));
      return { bytes: EVENT_OVERHEAD + (isNew ? body.length : 0), event };
    });
  }

  /** Drops the events of a namespace. A watcher that has not read them yet is told that events are missing. */
  clear(namespace: string): void {
    this.rings.get(namespace)?.clear();
  }

  /** Call periodically. Stops recording mailboxes that have not been read for a while. */
  prune(): void {
    if (this.watched.size === 0) return;
    const since = this.options.clock.elapsed() - WATCH_TTL_MS;
    for (const [mailbox, readAt] of this.watched) if (readAt < since) this.watched.delete(mailbox);
    const namespaces = new Set(this.watched.keys().map(namespaceOf));
    for (const namespace of this.rings.keys()) if (!namespaces.has(namespace)) this.rings.delete(namespace);
  }
}
