import { grown } from '../../std/collections/typed-array.ts';
import type { FairTurns } from './fair-turns.ts';
import { replayVersionOf } from './journal-summary.ts';
import { ReadyChildren } from './ready-children.ts';
import type { SerialKeys } from './serial-keys.ts';
import type { ShardState } from './state.ts';
import type { TaskHeap } from './task-heaps.ts';
import { TaskHeaps } from './task-heaps.ts';
import { Flag, Kind, NONE, State } from './task-table.ts';
import { FAILURE_CLASSES, LAST_RETRY_CLASS } from './worker-choice.ts';

/** The number of priority levels. */
export const PRIORITY_LEVELS = 5;

/** The structure that holds a queued task. A `fair` task is in `FairTurns` only, and a `blocked` one in `SerialKeys`. */
const Location = { none: 0, list: 1, heap: 2, parked: 3, unwanted: 4, fair: 5, blocked: 6 } as const;

/** Not every worker gets suspects, failed tasks or tasks with steps, so each combination of these is parked apart. */
const GROUPS_PER_TYPE = 8 * FAILURE_CLASSES;

/** The parked tasks of a mailbox, in binary heaps. */
interface ParkedTasks {
  /** By {@link ReadyQueues.groupOf}. */
  readonly groups: Map<number, Group>;
  readonly unwanted: TaskHeap;
}

interface Group {
  readonly heap: TaskHeap;
  /** Whether the group is unparked: its first task is back in the queue, and the next follows when that is removed. */
  isUnparked: boolean;
}

/**
 * The deliverable tasks of a shard: for each mailbox, by priority, then in order of acceptance.
 *
 * Tasks usually arrive in order, so each priority level is a linked list that new tasks are appended to. The few that
 * arrive out of order (released or delayed tasks) go into a heap beside the lists, and the next task is the earlier of
 * the two heads. To avoid head-of-line blocking, tasks that no worker accepts at the moment (because of their type, or
 * because they are poison suspects) are parked in groups. A parked group costs nothing until it is unparked.
 *
 * A task that lacks its serial key is blocked, and does not count as deliverable. Once a mailbox has a task with a fairness
 * key, and until it is empty, its tasks are ordered by {@link FairTurns}. The tasks of a key that is at its limit don't count
 * as deliverable either.
 *
 * The queues are derived from the state and the time, and are rebuilt after a replay.
 */
export class ReadyQueues {
  private readonly state: ShardState;
  private readonly serialKeys: SerialKeys;
  private readonly fairTurns: FairTurns;
  private readonly heaps = new TaskHeaps((a, b) => this.before(a, b));
  private readonly children: ReadyChildren;
  private heads = new Uint32Array(0);
  private tails = new Uint32Array(0);
  private counts = new Uint32Array(0);
  private blockedCounts = new Uint32Array(0);
  /** Out-of-order tasks, by mailbox. */
  private readonly returned = new Map<number, TaskHeap>();
  private readonly parked = new Map<number, ParkedTasks>();
  private locations = new Uint8Array(0);
  private readonly failureClass: (slot: number) => number;
  /** The value of {@link failureClass} when each task was added, because the group of a queued task must not change. */
  private failureClasses = new Uint8Array(0);

  constructor(
    state: ShardState,
    serialKeys: SerialKeys,
    fairTurns: FairTurns,
    failureClass: (slot: number) => number,
  ) {
    this.failureClass = failureClass;
    this.state = state;
    this.serialKeys = serialKeys;
    this.fairTurns = fairTurns;
    this.children = new ReadyChildren(state);
  }

  /** The number of tasks in that mailbox that may be delivered now. */
  count(mailbox: number): number {
    return mailbox < this.counts.length ? this.counts[mailbox]! : 0;
  }

  /** The number of tasks in that mailbox that are due, but wait for their serial keys or a limit per key. */
  blockedCount(mailbox: number): number {
    return mailbox < this.blockedCounts.length ? this.blockedCounts[mailbox]! : 0;
  }

  /** Whether the task is due, but waits for its serial key. */
  isBlocked(slot: number): boolean {
    return this.locations[slot] === Location.blocked;
  }

  /** Whether {@link throttle} has taken the task out of the round. */
  isThrottled(slot: number): boolean {
    return this.fairTurns.queueOf(slot)?.isThrottled === true;
  }

  /**
   * Takes a deliverable task out of the round, with all present and later tasks of its fairness key, priority and group.
   * Returns the function that brings them back. Neither depends on the number of those tasks.
   */
  throttle(slot: number): () => void {
    const mailbox = this.state.tasks.mailbox[slot]!;
    if (!this.fairTurns.covers(mailbox))
      for (const one of this.unlinkAll(mailbox)) this.addFairly(one, mailbox);
    const queue = this.fairTurns.queueOf(slot)!;
    const { tasks } = queue;
    this.withdraw(tasks[0]!, mailbox);
    this.locations[tasks[0]!] = Location.fair;
    queue.isThrottled = true;
    this.countBlocked(mailbox, tasks.length);
    return () => {
      queue.isThrottled = false;
      if (tasks.length === 0) return;
      this.countBlocked(mailbox, -tasks.length);
      this.link(tasks[0]!, mailbox);
    };
  }

  /** Counts this many deliverable tasks as blocked instead. */
  private countBlocked(mailbox: number, count: number): void {
    this.counts[mailbox]! -= count;
    this.blockedCounts[mailbox]! += count;
  }

  /** Whether the task is in the queues, even if it is parked or blocked. */
  has(slot: number): boolean {
    return slot < this.locations.length && this.locations[slot] !== Location.none;
  }

  /** Adds a task that is due. If it is blocked, remove and add it again when it gets its serial key. */
  add(slot: number): void {
    const { tasks } = this.state;
    if (slot >= this.locations.length) {
      this.locations = grown(this.locations, tasks.capacity);
      this.failureClasses = grown(this.failureClasses, tasks.capacity);
    }
    this.failureClasses[slot] = this.failureClass(slot);
    const mailbox = tasks.mailbox[slot]!;
    if (mailbox >= this.counts.length) this.growMailboxes();
    const flags = tasks.flags[slot]!;
    // The run of a schedule has a serial key without the flag.
    if ((flags & Flag.serial || this.serialKeys.queueOf(slot)) && !this.serialKeys.admits(slot)) {
      this.locations[slot] = Location.blocked;
      this.blockedCounts[mailbox]!++;
      return;
    }
    this.counts[mailbox]!++;
    if (flags & Flag.child) this.children.add(slot, this.groupOf(slot));
    if (this.fairTurns.covers(mailbox)) this.addFairly(slot, mailbox);
    else if (flags & Flag.fair)
      for (const one of [...this.unlinkAll(mailbox), slot]) this.addFairly(one, mailbox);
    else this.link(slot, mailbox);
  }

  private addFairly(slot: number, mailbox: number): void {
    // The groups of a key take turns, which changes the key's order. Only the long wait of a last retry justifies that.
    const failureClass = this.failureClasses[slot]!;
    const behind = this.fairTurns.add(
      slot,
      this.groupOf(slot, failureClass < LAST_RETRY_CLASS ? 0 : failureClass),
    );
    if (this.isThrottled(slot)) {
      this.locations[slot] = Location.fair;
      return this.countBlocked(mailbox, 1);
    }
    if (behind !== NONE && behind !== slot) this.withdraw(behind, mailbox);
    if (behind !== NONE) this.locations[behind] = Location.fair;
    if (behind !== slot) this.link(slot, mailbox);
  }

  /** Unlinks all tasks of the mailbox except the unwanted ones, and returns them. */
  private unlinkAll(mailbox: number): number[] {
    const { next } = this.state.tasks;
    const slots: number[] = [];
    for (let level = mailbox * PRIORITY_LEVELS; level < (mailbox + 1) * PRIORITY_LEVELS; level++)
      for (let at = this.heads[level]!; at !== NONE; at = next[at]!) slots.push(at);
    for (const heap of this.heapsOf(mailbox))
      for (const slot of heap) if (this.locations[slot] !== Location.unwanted) slots.push(slot);
    for (const slot of slots) this.unlink(slot, mailbox);
    return slots;
  }

  private link(slot: number, mailbox: number): void {
    const { tasks } = this.state;
    const level = mailbox * PRIORITY_LEVELS + tasks.priority[slot]!;
    const tail = this.tails[level]!;
    if (tail === NONE || this.before(tail, slot)) {
      if (tail === NONE) this.heads[level] = slot;
      else tasks.next[tail] = slot;
      tasks.prev[slot] = tail;
      tasks.next[slot] = NONE;
      this.tails[level] = slot;
      this.locations[slot] = Location.list;
      return;
    }
    this.push(this.returnedTo(mailbox), slot, Location.heap);
  }

  /** Tasks of one group can go to the same workers: they have the same type, replay version and failure class, and all or
   * none are suspects. */
  private groupOf(slot: number, failureClass = this.failureClasses[slot]!): number {
    const { type, flags } = this.state.tasks;
    return (
      GROUPS_PER_TYPE * type[slot]! +
      (flags[slot]! & Flag.suspect ? 1 : 0) +
      2 * Math.min(replayVersionOf(this.state.streams.get(slot)?.journal), 3) +
      8 * failureClass
    );
  }

  /** Parks a task whose group no worker accepts at the moment, until {@link unpark}. */
  park(slot: number): void {
    const mailbox = this.state.tasks.mailbox[slot]!;
    this.unlink(slot, mailbox);
    let group = this.parkedGroupOf(slot);
    if (!group)
      this.parkedIn(mailbox).groups.set(this.groupOf(slot), (group = { heap: [], isUnparked: false }));
    group.isUnparked = false;
    this.push(group.heap, slot, Location.parked);
  }

  /** Whether an earlier task of the same group is parked. */
  isParked(slot: number): boolean {
    const group = this.parkedGroupOf(slot);
    return group?.isUnparked === false && this.before(group.heap[0]!, slot);
  }

  /** Returns the groups of these types, or all groups, to their positions in the mailbox. */
  unpark(mailbox: number, types?: ReadonlySet<string>): void {
    const groups = this.parked.size === 0 ? undefined : this.parked.get(mailbox)?.groups;
    if (!groups) return;
    const ids = types && [...types].map((type) => this.state.types.find(type)).filter((id) => id >= 0);
    for (const key of ids?.flatMap(groupsOfType) ?? groups.keys()) {
      const group = groups.get(key);
      if (group?.isUnparked === false) this.unparkFirst(group, mailbox);
    }
  }

  /** Parks a task that no receiver wants, although others of its group may be wanted, until {@link reconsider}. */
  setUnwanted(slot: number): void {
    const mailbox = this.state.tasks.mailbox[slot]!;
    this.remove(slot);
    this.counts[mailbox]!++;
    this.push(this.parkedIn(mailbox).unwanted, slot, Location.unwanted);
  }

  /** Requeues the unwanted tasks, because the receivers have changed. */
  reconsider(mailbox: number): void {
    const unwanted = this.parked.get(mailbox)?.unwanted ?? [];
    for (const slot of [...unwanted]) {
      this.remove(slot);
      this.add(slot);
    }
  }

  /** Whether the mailbox has tasks that {@link peek} skips. */
  hasParked(mailbox: number): boolean {
    return this.parked.has(mailbox);
  }

  /** Whether the tasks of the mailbox are ordered by their fairness keys instead of their acceptance. */
  takesTurns(mailbox: number): boolean {
    return this.fairTurns.covers(mailbox);
  }

  /** The next task of the mailbox that is not parked, or `NONE`. The task is not removed. */
  peek(mailbox: number): number {
    if (this.count(mailbox) === 0) return NONE;
    let first = NONE;
    for (
      let level = mailbox * PRIORITY_LEVELS + PRIORITY_LEVELS - 1;
      level >= mailbox * PRIORITY_LEVELS;
      level--
    ) {
      first = this.heads[level]!;
      if (first !== NONE) break;
    }
    const returned = this.returned.size > 0 ? this.returned.get(mailbox)?.[0] : undefined;
    return returned !== undefined && (first === NONE || this.before(returned, first)) ? returned : first;
  }

  /** The next sub-task of the mailbox, wherever it waits, or `NONE`. `isAccepted` is asked about one task of each group. */
  peekChild(mailbox: number, isAccepted: (slot: number) => boolean): number {
    return this.children.first(mailbox, (slot) => !this.isThrottled(slot) && isAccepted(slot));
  }

  /** The tasks of the mailbox that are not parked, roughly in the order of their delivery. */
  *upcoming(mailbox: number): Generator<number> {
    const { next } = this.state.tasks;
    yield* this.returned.get(mailbox) ?? [];
    for (let level = PRIORITY_LEVELS - 1; level >= 0; level--)
      for (let at = this.heads[mailbox * PRIORITY_LEVELS + level] ?? NONE; at !== NONE; at = next[at]!)
        yield at;
  }

  /** How many tasks of its mailbox, or of its serial key if it is blocked, precede a queued task. Counts up to `max`. */
  ahead(slot: number, max: number): number {
    const { tasks } = this.state;
    const mailbox = tasks.mailbox[slot]!;
    if (this.isBlocked(slot)) return this.serialKeys.ahead(slot, max);
    if (this.fairTurns.covers(mailbox)) return this.fairTurns.ahead(slot, max);
    let count = 0;
    for (let level = PRIORITY_LEVELS - 1; level >= tasks.priority[slot]!; level--) {
      let at = this.heads[mailbox * PRIORITY_LEVELS + level] ?? NONE;
      for (; at !== NONE && this.before(at, slot) && count < max; at = tasks.next[at]!) count++;
    }
    for (const heap of this.heapsOf(mailbox)) count += this.heaps.countBefore(heap, slot, max - count);
    return count;
  }

  /** The earliest acceptance time among the deliverable tasks of the mailbox, or `Infinity`. */
  oldest(mailbox: number): number {
    if (this.count(mailbox) === 0) return Infinity;
    const { accepted } = this.state.tasks;
    let oldest = Infinity;
    for (let level = mailbox * PRIORITY_LEVELS; level < (mailbox + 1) * PRIORITY_LEVELS; level++) {
      const head = this.heads[level]!;
      if (head !== NONE) oldest = Math.min(oldest, accepted[head]!);
    }
    if (this.fairTurns.covers(mailbox))
      for (const slot of this.fairTurns.firstTasks(mailbox)) oldest = Math.min(oldest, accepted[slot]!);
    // Fast path: this is called for all mailboxes at once, and few have heaps.
    if (!this.returned.has(mailbox) && !this.parked.has(mailbox)) return oldest;
    for (const heap of this.heapsOf(mailbox))
      for (const slot of heap) oldest = Math.min(oldest, accepted[slot]!);
    return oldest;
  }

  /** Removes a task, wherever it waits. `isDelivered` says that it has used up the turn of its fairness key. */
  remove(slot: number, isDelivered = false): void {
    if (!this.has(slot)) return;
    const mailbox = this.state.tasks.mailbox[slot]!;
    const location = this.locations[slot];
    if (this.state.tasks.flags[slot]! & Flag.child) this.children.remove(slot);
    (location === Location.blocked || this.isThrottled(slot) ? this.blockedCounts : this.counts)[mailbox]!--;
    if (location === Location.blocked || location === Location.fair) this.locations[slot] = Location.none;
    else this.withdraw(slot, mailbox);
    const next = this.fairTurns.isEmpty ? NONE : this.fairTurns.remove(slot, isDelivered);
    if (next === NONE || this.isThrottled(next)) return;
    if (this.locations[next] !== Location.fair) this.withdraw(next, mailbox);
    this.link(next, mailbox);
  }

  /** Unlinks a task, and unparks the next of its group if necessary. */
  private withdraw(slot: number, mailbox: number): void {
    // The rest of the group may be parked only because no worker accepted this task.
    const wasFirst = this.locations[slot] === Location.parked && this.parkedGroupOf(slot)!.heap[0] === slot;
    this.unlink(slot, mailbox);
    const group = this.parkedGroupOf(slot);
    if (group && (group.isUnparked || wasFirst)) this.unparkFirst(group, mailbox);
  }

  private unlink(slot: number, mailbox: number): void {
    const { tasks } = this.state;
    if (this.locations[slot] === Location.list) {
      const level = mailbox * PRIORITY_LEVELS + tasks.priority[slot]!;
      const next = tasks.next[slot]!;
      const prev = tasks.prev[slot]!;
      if (prev === NONE) this.heads[level] = next;
      else tasks.next[prev] = next;
      if (next === NONE) this.tails[level] = prev;
      else tasks.prev[next] = prev;
    } else {
      const heap = this.heapOf(slot, mailbox);
      this.heaps.remove(heap, slot);
      if (heap.length === 0) this.deleteHeap(slot, mailbox);
    }
    this.locations[slot] = Location.none;
    tasks.next[slot] = NONE;
    tasks.prev[slot] = NONE;
  }

  /** Fills the queues from the state. `onNotDue` is called for each task that may not be delivered yet. */
  rebuild(now: number, onNotDue: (slot: number) => void): void {
    const { tasks } = this.state;
    const orders: number[] = [];
    for (const slot of tasks.slots()) {
      if (tasks.state[slot] === State.queued) orders.push(tasks.order[slot]!);
    }
    for (const order of Float64Array.from(orders).sort()) {
      const slot = this.state.at(order);
      if (isDue(this.state, slot, now)) this.add(slot);
      else onNotDue(slot);
    }
  }

  /** The heaps of the mailbox, which hold all tasks that are not in its lists. */
  private heapsOf(mailbox: number): readonly Readonly<TaskHeap>[] {
    const parked = this.parked.get(mailbox);
    const groups = Array.from(parked?.groups.values() ?? [], ({ heap }) => heap);
    return [this.returned.get(mailbox) ?? [], parked?.unwanted ?? [], ...groups];
  }

  private returnedTo(mailbox: number): TaskHeap {
    let heap = this.returned.get(mailbox);
    if (!heap) this.returned.set(mailbox, (heap = []));
    return heap;
  }

  private parkedIn(mailbox: number): ParkedTasks {
    let parked = this.parked.get(mailbox);
    if (!parked) this.parked.set(mailbox, (parked = { groups: new Map(), unwanted: [] }));
    return parked;
  }

  /** The parked group that the task belongs to, if there is one. */
  private parkedGroupOf(slot: number): Group | undefined {
    if (this.parked.size === 0) return undefined;
    return this.parked.get(this.state.tasks.mailbox[slot]!)?.groups.get(this.groupOf(slot));
  }

  private unparkFirst(group: Group, mailbox: number): void {
    const first = group.heap[0]!;
    group.isUnparked = true;
    this.unlink(first, mailbox);
    this.push(this.returnedTo(mailbox), first, Location.heap);
  }

  private heapOf(slot: number, mailbox: number): TaskHeap {
    if (this.locations[slot] === Location.heap) return this.returned.get(mailbox)!;
    return this.locations[slot] === Location.parked
      ? this.parkedGroupOf(slot)!.heap
      : this.parked.get(mailbox)!.unwanted;
  }

  private deleteHeap(slot: number, mailbox: number): void {
    if (this.locations[slot] === Location.heap) {
      this.returned.delete(mailbox);
      return;
    }
    const parked = this.parked.get(mailbox)!;
    if (this.locations[slot] === Location.parked) parked.groups.delete(this.groupOf(slot));
    if (parked.groups.size + parked.unwanted.length === 0) this.parked.delete(mailbox);
  }

  private push(heap: TaskHeap, slot: number, location: number): void {
    this.locations[slot] = location;
    this.heaps.push(heap, slot);
  }

  private before(a: number, b: number): boolean {
    const { priority, order } = this.state.tasks;
    if (priority[a] !== priority[b]) return priority[a]! > priority[b]!;
    const turns = this.fairTurns.isEmpty ? 0 : this.fairTurns.turnOf(a) - this.fairTurns.turnOf(b);
    return turns === 0 ? order[a]! < order[b]! : turns < 0;
  }

  private growMailboxes(): void {
    const size = this.state.mailboxes.queued.length;
    const from = this.counts.length * PRIORITY_LEVELS;
    this.counts = grown(this.counts, size);
    this.blockedCounts = grown(this.blockedCounts, size);
    this.heads = grown(this.heads, size * PRIORITY_LEVELS);
    this.heads.fill(NONE, from);
    this.tails = grown(this.tails, size * PRIORITY_LEVELS);
    this.tails.fill(NONE, from);
  }
}

/** Whether the task's own times allow a delivery now. A schedule is never delivered. */
export function isDue({ tasks }: ShardState, slot: number, now: number): boolean {
  return (tasks.notBefore[slot] ?? 0) <= now && tasks.kind[slot] !== Kind.schedule;
}

/** Whether the deadline of the task has passed, so that it must not be delivered any more. */
export function isOverdue(state: ShardState, slot: number, now: number): boolean {
  return (state.tasks.flags[slot]! & Flag.deadline) !== 0 && state.tasks.deadline[slot]! <= now;
}

function groupsOfType(type: number): number[] {
  return Array.from({ length: GROUPS_PER_TYPE }, (_, index) => GROUPS_PER_TYPE * type + index);
}
