import { grown } from '../../std/collections/typed-array.ts';

/** Means no slot, no entry or no session. */
export const NONE = 0xffffffff;

/** The maximum number of tasks per record. It lets sequence number and index fit into one exact 53-bit number. */
export const MAX_RECORD_TASKS = 8192;

/**
 * The index of the first direct entry in an owner's record. The copies of broadcasts have the lower indexes, and must keep
 * them in a reader that skips direct entries.
 */
export const FIRST_DIRECT_INDEX = MAX_RECORD_TASKS / 2;

/** The highest delivery number of a task, which has 16 bits in a lease. */
export const MAX_DELIVERIES = 0xffff;

/** The state of a slot, according to the log. */
export const State = { free: 0, queued: 1, leased: 2, dead: 3, suspended: 4 } as const;

/**
 * The kinds of entries in mailboxes. `moved` wraps an entry of another kind, see `wire/records/moved-entry.ts`. A
 * `schedule` is a repeating task: it stays in its mailbox and creates runs. A `treeMessage` is for the owner itself, see
 * `wire/records/tree-message.ts`. An entry of `ids` gets no slot, see `wire/records/id-group.ts`.
 */
export const Kind = {
  task: 0,
  result: 1,
  broadcast: 2,
  moved: 3,
  schedule: 4,
  treeMessage: 5,
  ids: 6,
} as const;

/** Properties that most tasks don't have. A single test of the flags is enough for the common case. */
export const Flag = {
  /** The requester wants the result. */
  wantsResult: 1,
  /** The same bit in a result: the result has not passed through the outbox, and waits for one session. */
  direct: 1,
  /** The task has a deadline. */
  deadline: 2,
  /** The task must not be delivered before a certain time. */
  delay: 4,
  /** The task has a maximum running time. */
  runLimit: 8,
  /** A copy of a broadcast: if it fails, it is counted but not retried. */
  once: 16,
  /** The publishing session does not read results, so the result goes to any session of the requester that does. */
  shared: 32,
  /** The task's last worker was lost while holding it, and may reconnect. */
  lost: 64,
  /** The task may be crashing its workers, see `broker/owner/poison-detector.ts`. */
  suspect: 128,
  /** The task has a serial key. */
  serial: 0x100,
  /** The task has a fairness key. */
  fair: 0x200,
  /** The task has an affinity key. */
  affinity: 0x400,
  /** The task has a busy policy that no owner has applied yet. */
  busyPolicy: 0x800,
  /** The task has a serial key, and has not come back from a delivery since its dead letter was replayed. */
  replayed: 0x1000,
  /** The task has a parent. */
  child: 0x2000,
  /** The task has a serial key, and has come from another shard. It precedes those that were published to this one. */
  migrated: 0x4000,
} as const;

/** The flags that say which keys a task has. */
export const KEY_FLAGS = Flag.serial | Flag.fair | Flag.affinity;

/** The flags of record version 3 that never change, so that only the task's entry stores them. */
export const ENTRY_FLAGS = KEY_FLAGS | Flag.child;

/** The flags of a task with a serial key that change. A snapshot stores them as an extension. */
export const SERIAL_FLAGS = Flag.busyPolicy | Flag.replayed | Flag.migrated;

/** The identity of a task in the log: the sequence number of its first record, and its index in that record. */
export function orderOf(sequence: number, index: number): number {
  return sequence * MAX_RECORD_TASKS + index;
}

/** The sequence number in an {@link orderOf}. */
export function sequenceOf(order: number): number {
  return Math.floor(order / MAX_RECORD_TASKS);
}

/** The index in an {@link orderOf}. */
export function indexOf(order: number): number {
  // Faster than `%`, which is slow for numbers above 2^31.
  return order - sequenceOf(order) * MAX_RECORD_TASKS;
}

/**
 * All tasks of a shard, in columns of numbers. A slot is the row of a task.
 *
 * Objects would take 280 bytes per task and cause long garbage collection pauses. The columns take about 90 bytes, and
 * cause none.
 */
export class TaskTable {
  state = new Uint8Array(0);
  kind = new Uint8Array(0);
  priority = new Uint8Array(0);
  flags = new Uint16Array(0);
  /** Failed or expired deliveries, which count against `max_attempts`. */
  attempts = new Uint8Array(0);
  /** All deliveries, including released ones, up to {@link MAX_DELIVERIES}. Part of a lease id. */
  deliveries = new Uint16Array(0);
  mailbox = new Uint32Array(0);
  type = new Uint32Array(0);
  /** The record that holds the bytes, see `RetainedRecords`. */
  batch = new Uint32Array(0);
  offset = new Uint32Array(0);
  length = new Uint32Array(0);
  /** The entry in `Dedup`. */
  entry = new Uint32Array(0);
  /** The random tag of its first record. Together with `order`, it identifies the task permanently. */
  tag = new Uint32Array(0);
  /** The session that holds the lease. */
  session = new Uint32Array(0);
  /** Links of the list that the task is in: a queue, or the leases of a session. */
  next = new Uint32Array(0);
  prev = new Uint32Array(0);
  /** Sequence number and index in its first record: its identity, and its place in the order of acceptance. */
  order = new Float64Array(0);
  /** Unix milliseconds. */
  accepted = new Float64Array(0);
  /**
   * The time before which a queued task must not be delivered, or of its requeue. For a leased task, the time when its session got it, or
   * 0 if unknown. For a suspended task, the time of its suspension.
   */
  notBefore = new Float64Array(0);
  deadline = new Float64Array(0);

  /** The number of slots in use. */
  count = 0;
  /** Where the search for a free slot continues. */
  private cursor = 0;
  private highWater = 0;

  /** The number of rows. Columns kept outside this table need as many. */
  get capacity(): number {
    return this.state.length;
  }

  /**
   * Allocates a slot for a queued task with that order. Its other columns hold garbage until they are set.
   *
   * Allocation is next fit, so that tasks that are queued together are adjacent in memory. A free list would scatter a
   * backlog over time, and each column of each task would then miss the CPU cache. The cursor wraps after a quarter
   * more slots than are in use, so the search is short on average.
   */
  allocate(order: number): number {
    const wrapAt = this.count + (this.count >>> 2) + 1;
    let slot = this.freeFrom(this.cursor);
    if (slot >= wrapAt) slot = this.freeFrom(0);
    if (slot === this.capacity) this.grow();
    if (slot === this.highWater) this.highWater++;
    this.cursor = slot + 1;
    this.state[slot] = State.queued;
    this.order[slot] = order;
    this.count++;
    return slot;
  }

  /** Frees the slot. */
  free(slot: number): void {
    this.state[slot] = State.free;
    this.count--;
  }

  /** Whether the slot holds the task with that order. */
  holds(slot: number, order: number): boolean {
    return slot < this.highWater && this.order[slot] === order && this.state[slot] !== State.free;
  }

  /** The slots in use, in no particular order. */
  *slots(): Generator<number> {
    for (let slot = 0; slot < this.highWater; slot++) if (this.state[slot] !== State.free) yield slot;
  }

  /** The slot that was allocated last, or -1. */
  get newest(): number {
    return this.cursor - 1;
  }

  /** One more than the highest slot ever used. */
  get end(): number {
    return this.highWater;
  }

  /** The first free slot at or after `slot`, or {@link capacity}. */
  private freeFrom(slot: number): number {
    const { state } = this;
    if (slot < state.length && state[slot] === State.free) return slot;
    const found = state.indexOf(State.free, slot);
    return found < 0 ? state.length : found;
  }

  private grow(): void {
    const size = Math.max(
      64,
      this.state.length < 65_536 ? this.state.length * 2 : Math.ceil(this.state.length * 1.5),
    );
    this.state = grown(this.state, size);
    this.kind = grown(this.kind, size);
    this.priority = grown(this.priority, size);
    this.flags = grown(this.flags, size);
    this.attempts = grown(this.attempts, size);
    this.deliveries = grown(this.deliveries, size);
    this.mailbox = grown(this.mailbox, size);
    this.type = grown(this.type, size);
    this.batch = grown(this.batch, size);
    this.offset = grown(this.offset, size);
    this.length = grown(this.length, size);
    this.entry = grown(this.entry, size);
    this.tag = grown(this.tag, size);
    this.session = grown(this.session, size);
    this.next = grown(this.next, size);
    this.prev = grown(this.prev, size);
    this.order = grown(this.order, size);
    this.accepted = grown(this.accepted, size);
    this.notBefore = grown(this.notBefore, size);
    this.deadline = grown(this.deadline, size);
  }
}
