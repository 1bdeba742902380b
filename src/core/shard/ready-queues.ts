import { grown } from '../../std/collections/typed-array.ts';
import type { ShardState } from './state.ts';
import { Flag, Kind, NONE, State } from './task-table.ts';

/** The number of priority levels. */
export const PRIORITY_LEVELS = 5;

/** The structure that holds a queued task. */
const Location = { none: 0, list: 1, heap: 2, parked: 3, unwanted: 4 } as const;

/** The parked tasks of a mailbox, in binary heaps. */
interface ParkedTasks {
  /** By {@link ReadyQueues.groupOf}. */
  readonly groups: Map<number, Group>;
  readonly unwanted: number[];
}

interface Group {
  readonly heap: number[];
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
 * The queues are derived from the state and the time, and are rebuilt after a replay.
 */
export class ReadyQueues {
  private readonly state: ShardState;
  private heads = new Uint32Array(0);
  private tails = new Uint32Array(0);
  private counts = new Uint32Array(0);
  /** Out-of-order tasks, by mailbox: a binary heap of slots, whose positions are in the column `prev`. */
  private readonly returned = new Map<number, number[]>();
  private readonly parked = new Map<number, ParkedTasks>();
  private locations = new Uint8Array(0);

  constructor(state: ShardState) {
    this.state = state;
  }

  /** The number of tasks in that mailbox that may be delivered now. */
  count(mailbox: number): number {
    return mailbox < this.counts.length ? this.counts[mailbox]! : 0;
  }

  /** Whether the task is in the queues, parked or not. */
  has(slot: number): boolean {
    return slot < this.locations.length && this.locations[slot] !== Location.none;
  }

  /** Adds a task that may be delivered now. */
  add(slot: number): void {
    const { tasks } = this.state;
    if (slot >= this.locations.length) this.locations = grown(this.locations, tasks.capacity);
    const mailbox = tasks.mailbox[slot]!;
    if (mailbox >= this.counts.length) this.growMailboxes();
    this.counts[mailbox]!++;
    const level = mailbox * PRIORITY_LEVELS + tasks.priority[slot]!;
    const tail = this.tails[level]!;
    if (tail === NONE || tasks.order[tail]! < tasks.order[slot]!) {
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

  /** Tasks of one group can go to the same workers: they have the same type, and all or none are suspects. */
  private groupOf(slot: number): number {
    const { type, flags } = this.state.tasks;
    return flags[slot]! & Flag.suspect ? ~type[slot]! : type[slot]!;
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
    for (const key of ids?.flatMap((id) => [id, ~id]) ?? groups.keys()) {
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

  /** How many tasks of its mailbox precede a queued task, counting up to `max`. */
  ahead(slot: number, max: number): number {
    const { tasks } = this.state;
    const mailbox = tasks.mailbox[slot]!;
    let count = 0;
    for (let level = PRIORITY_LEVELS - 1; level >= tasks.priority[slot]!; level--) {
      let at = this.heads[mailbox * PRIORITY_LEVELS + level] ?? NONE;
      for (; at !== NONE && this.before(at, slot) && count < max; at = tasks.next[at]!) count++;
    }
    for (const heap of this.heaps(mailbox)) {
      for (let index = 0; index < heap.length && count < max; index++)
        if (this.before(heap[index]!, slot)) count++;
    }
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
    // Fast path: this is called for all mailboxes at once, and few have heaps.
    if (!this.returned.has(mailbox) && !this.parked.has(mailbox)) return oldest;
    for (const heap of this.heaps(mailbox))
      for (const slot of heap) oldest = Math.min(oldest, accepted[slot]!);
    return oldest;
  }

  /** Removes a task, wherever it waits. */
  remove(slot: number): void {
    if (!this.has(slot)) return;
    const mailbox = this.state.tasks.mailbox[slot]!;
    this.counts[mailbox]!--;
    // The rest of the group may be parked only because no worker accepted this task.
    const wasFirst = this.locations[slot] === Location.parked && this.state.tasks.prev[slot] === 0;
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
      const at = tasks.prev[slot]!;
      const last = heap.pop()!;
      if (last !== slot) {
        heap[at] = last;
        tasks.prev[last] = at;
        this.siftUp(heap, at);
        this.siftDown(heap, tasks.prev[last]);
      }
      if (heap.length === 0) this.deleteHeap(slot, mailbox);
    }
    this.locations[slot] = Location.none;
    tasks.next[slot] = NONE;
    tasks.prev[slot] = NONE;
  }

  /** Fills the queues from the state. `later` is called for each task that may not be delivered yet. */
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
  private heaps(mailbox: number): readonly (readonly number[])[] {
    const parked = this.parked.get(mailbox);
    const groups = Array.from(parked?.groups.values() ?? [], ({ heap }) => heap);
    return [this.returned.get(mailbox) ?? [], parked?.unwanted ?? [], ...groups];
  }

  private returnedTo(mailbox: number): number[] {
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

  private heapOf(slot: number, mailbox: number): number[] {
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

  private push(heap: number[], slot: number, location: number): void {
    this.locations[slot] = location;
    this.state.tasks.prev[slot] = heap.length;
    heap.push(slot);
    this.siftUp(heap, heap.length - 1);
  }

  private before(a: number, b: number): boolean {
    const { priority, order } = this.state.tasks;
    return priority[a] === priority[b] ? order[a]! < order[b]! : priority[a]! > priority[b]!;
  }

  private siftUp(heap: number[], from: number): void {
    const { prev } = this.state.tasks;
    const slot = heap[from]!;
    let at = from;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      const above = heap[parent]!;
      if (!this.before(slot, above)) break;
      heap[at] = above;
      prev[above] = at;
      at = parent;
    }
    heap[at] = slot;
    prev[slot] = at;
  }

  private siftDown(heap: number[], from: number): void {
    const { prev } = this.state.tasks;
    const slot = heap[from]!;
    let at = from;
    for (;;) {
      let child = 2 * at + 1;
      if (child >= heap.length) break;
      if (child + 1 < heap.length && this.before(heap[child + 1]!, heap[child]!)) child++;
      const below = heap[child]!;
      if (!this.before(below, slot)) break;
      heap[at] = below;
      prev[below] = at;
      at = child;
    }
    heap[at] = slot;
    prev[slot] = at;
  }

  private growMailboxes(): void {
    const size = this.state.mailboxes.queued.length;
    const from = this.counts.length * PRIORITY_LEVELS;
    this.counts = grown(this.counts, size);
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
