import type { ShardState } from './state.ts';
import { Flag, grown, Kind, NONE, State } from './task-table.ts';

/** The number of priority levels. */
export const LEVELS = 5;

/** Where a queued task waits. */
const Place = { nowhere: 0, list: 1, heap: 2, aside: 3, unwanted: 4 } as const;

/** Tasks of a mailbox that were set aside, in binary heaps. */
interface Aside {
  /** By {@link ReadyQueues.groupOf}. */
  readonly groups: Map<number, Group>;
  readonly unwanted: number[];
}

interface Group {
  readonly heap: number[];
  /** Whether its tasks come back: the first one has, and the next one does when that is removed. */
  isAwake: boolean;
}

/**
 * The tasks of a shard that may be delivered now: for each mailbox, by priority, then in the order of acceptance.
 *
 * Tasks usually arrive in order, so each priority level is a linked list that new tasks are appended to. The few that
 * come back (released, or delayed until now) go into a heap beside the lists; the next task is whichever of the two
 * comes first. If receivers accept only some types of tasks, or no more suspects, those that nobody accepts now are set
 * aside in groups, so that they don't block the ones behind them. A group costs nothing until it is woken.
 *
 * Everything here follows from the state and the time, and is rebuilt after a replay.
 */
export class ReadyQueues {
  private readonly state: ShardState;
  private heads = new Uint32Array(0);
  private tails = new Uint32Array(0);
  private counts = new Uint32Array(0);
  /** Tasks that came back, by mailbox: a binary heap of slots, whose positions are in the column `prev`. */
  private readonly returned = new Map<number, number[]>();
  private readonly aside = new Map<number, Aside>();
  private place = new Uint8Array(0);

  constructor(state: ShardState) {
    this.state = state;
  }

  /** The number of tasks in that mailbox that may be delivered now. */
  count(mailbox: number): number {
    return mailbox < this.counts.length ? this.counts[mailbox]! : 0;
  }

  /** Whether the task is waiting here. */
  has(slot: number): boolean {
    return slot < this.place.length && this.place[slot] !== Place.nowhere;
  }

  /** Adds a task that may be delivered now. */
  add(slot: number): void {
    const { tasks } = this.state;
    if (slot >= this.place.length) this.place = grown(this.place, new Uint8Array(tasks.capacity));
    const mailbox = tasks.mailbox[slot]!;
    if (mailbox >= this.counts.length) this.growMailboxes();
    this.counts[mailbox]!++;
    const level = mailbox * LEVELS + tasks.priority[slot]!;
    const tail = this.tails[level]!;
    if (tail === NONE || tasks.order[tail]! < tasks.order[slot]!) {
      if (tail === NONE) this.heads[level] = slot;
      else tasks.next[tail] = slot;
      tasks.prev[slot] = tail;
      tasks.next[slot] = NONE;
      this.tails[level] = slot;
      this.place[slot] = Place.list;
      return;
    }
    this.push(this.returnedTo(mailbox), slot, Place.heap);
  }

  /** Tasks of one group can go to the same workers: they have the same type, and all or none are suspects. */
  private groupOf(slot: number): number {
    const { type, flags } = this.state.tasks;
    return flags[slot]! & Flag.suspect ? ~type[slot]! : type[slot]!;
  }

  /** Sets aside a task of a group that nobody accepts now, until {@link unpark}. */
  park(slot: number): void {
    const mailbox = this.state.tasks.mailbox[slot]!;
    this.unlink(slot, mailbox);
    let group = this.groupBeside(slot);
    if (!group) this.asideOf(mailbox).groups.set(this.groupOf(slot), (group = { heap: [], isAwake: false }));
    group.isAwake = false;
    this.push(group.heap, slot, Place.aside);
  }

  /** Whether one of its group that comes before it was set aside, and has not been woken since. */
  isParked(slot: number): boolean {
    const group = this.groupBeside(slot);
    return group?.isAwake === false && this.before(group.heap[0]!, slot);
  }

  /** Lets the groups of these types, or all groups, have their places in the order of the mailbox again. */
  unpark(mailbox: number, types?: ReadonlySet<string>): void {
    const groups = this.aside.size === 0 ? undefined : this.aside.get(mailbox)?.groups;
    if (!groups) return;
    const ids = types && [...types].map((type) => this.state.types.find(type)).filter((id) => id >= 0);
    for (const key of ids?.flatMap((id) => [id, ~id]) ?? groups.keys()) {
      const group = groups.get(key);
      if (group?.isAwake === false) this.bringBack(group, mailbox);
    }
  }

  /** Sets aside a task that no receiver wants, although they may want others of its group, until {@link reconsider}. */
  setUnwanted(slot: number): void {
    const mailbox = this.state.tasks.mailbox[slot]!;
    this.remove(slot);
    this.counts[mailbox]!++;
    this.push(this.asideOf(mailbox).unwanted, slot, Place.unwanted);
  }

  /** Puts back the tasks that no receiver wanted, because the receivers have changed. */
  reconsider(mailbox: number): void {
    const unwanted = this.aside.get(mailbox)?.unwanted ?? [];
    for (const slot of [...unwanted]) {
      this.remove(slot);
      this.add(slot);
    }
  }

  /** The next task of the mailbox that is not set aside, or `NONE`. The task is not removed. */
  peek(mailbox: number): number {
    if (this.count(mailbox) === 0) return NONE;
    let first = NONE;
    for (let level = mailbox * LEVELS + LEVELS - 1; level >= mailbox * LEVELS; level--) {
      first = this.heads[level]!;
      if (first !== NONE) break;
    }
    const returned = this.returned.size > 0 ? this.returned.get(mailbox)?.[0] : undefined;
    return returned !== undefined && (first === NONE || this.before(returned, first)) ? returned : first;
  }

  /** How many tasks of its mailbox come before a task that waits here, counting no further than `most`. */
  ahead(slot: number, most: number): number {
    const { tasks } = this.state;
    const mailbox = tasks.mailbox[slot]!;
    let count = 0;
    for (let level = LEVELS - 1; level >= tasks.priority[slot]!; level--) {
      let at = this.heads[mailbox * LEVELS + level] ?? NONE;
      for (; at !== NONE && this.before(at, slot) && count < most; at = tasks.next[at]!) count++;
    }
    for (const heap of this.heaps(mailbox)) {
      for (let index = 0; index < heap.length && count < most; index++)
        if (this.before(heap[index]!, slot)) count++;
    }
    return count;
  }

  /** When the first of all tasks of the mailbox that may be delivered now was accepted; `Infinity` if there are none. */
  oldest(mailbox: number): number {
    if (this.count(mailbox) === 0) return Infinity;
    const { accepted } = this.state.tasks;
    let oldest = Infinity;
    for (let level = mailbox * LEVELS; level < (mailbox + 1) * LEVELS; level++) {
      const head = this.heads[level]!;
      if (head !== NONE) oldest = Math.min(oldest, accepted[head]!);
    }
    // It is asked of all mailboxes at once, and few have heaps.
    if (!this.returned.has(mailbox) && !this.aside.has(mailbox)) return oldest;
    for (const heap of this.heaps(mailbox))
      for (const slot of heap) oldest = Math.min(oldest, accepted[slot]!);
    return oldest;
  }

  /** Removes a task, wherever it waits. */
  remove(slot: number): void {
    if (!this.has(slot)) return;
    const mailbox = this.state.tasks.mailbox[slot]!;
    this.counts[mailbox]!--;
    // The others may only sleep because nobody took this one.
    const wasFirst = this.place[slot] === Place.aside && this.state.tasks.prev[slot] === 0;
    this.unlink(slot, mailbox);
    const group = this.groupBeside(slot);
    if (group && (group.isAwake || wasFirst)) this.bringBack(group, mailbox);
  }

  private unlink(slot: number, mailbox: number): void {
    const { tasks } = this.state;
    if (this.place[slot] === Place.list) {
      const level = mailbox * LEVELS + tasks.priority[slot]!;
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
        this.up(heap, at);
        this.down(heap, tasks.prev[last]);
      }
      if (heap.length === 0) this.forgetHeap(slot, mailbox);
    }
    this.place[slot] = Place.nowhere;
    tasks.next[slot] = NONE;
    tasks.prev[slot] = NONE;
  }

  /** Fills the queues from the state. `later` is called for each task that may not be delivered yet. */
  rebuild(now: number, later: (slot: number) => void): void {
    const { tasks } = this.state;
    const orders: number[] = [];
    for (const slot of tasks.slots()) {
      if (tasks.state[slot] === State.queued) orders.push(tasks.order[slot]!);
    }
    for (const order of Float64Array.from(orders).sort()) {
      const slot = this.state.at(order);
      if (isDue(this.state, slot, now)) this.add(slot);
      else later(slot);
    }
  }

  /** The tasks of the mailbox that are in none of the lists. */
  private heaps(mailbox: number): readonly (readonly number[])[] {
    const aside = this.aside.get(mailbox);
    const groups = Array.from(aside?.groups.values() ?? [], ({ heap }) => heap);
    return [this.returned.get(mailbox) ?? [], aside?.unwanted ?? [], ...groups];
  }

  private returnedTo(mailbox: number): number[] {
    let heap = this.returned.get(mailbox);
    if (!heap) this.returned.set(mailbox, (heap = []));
    return heap;
  }

  private asideOf(mailbox: number): Aside {
    let aside = this.aside.get(mailbox);
    if (!aside) this.aside.set(mailbox, (aside = { groups: new Map(), unwanted: [] }));
    return aside;
  }

  /** The tasks like this one that were set aside. */
  private groupBeside(slot: number): Group | undefined {
    if (this.aside.size === 0) return undefined;
    return this.aside.get(this.state.tasks.mailbox[slot]!)?.groups.get(this.groupOf(slot));
  }

  private bringBack(group: Group, mailbox: number): void {
    const first = group.heap[0]!;
    group.isAwake = true;
    this.unlink(first, mailbox);
    this.push(this.returnedTo(mailbox), first, Place.heap);
  }

  private heapOf(slot: number, mailbox: number): number[] {
    if (this.place[slot] === Place.heap) return this.returned.get(mailbox)!;
    return this.place[slot] === Place.aside
      ? this.groupBeside(slot)!.heap
      : this.aside.get(mailbox)!.unwanted;
  }

  private forgetHeap(slot: number, mailbox: number): void {
    if (this.place[slot] === Place.heap) {
      this.returned.delete(mailbox);
      return;
    }
    const aside = this.aside.get(mailbox)!;
    if (this.place[slot] === Place.aside) aside.groups.delete(this.groupOf(slot));
    if (aside.groups.size + aside.unwanted.length === 0) this.aside.delete(mailbox);
  }

  private push(heap: number[], slot: number, place: number): void {
    this.place[slot] = place;
    this.state.tasks.prev[slot] = heap.length;
    heap.push(slot);
    this.up(heap, heap.length - 1);
  }

  private before(a: number, b: number): boolean {
    const { priority, order } = this.state.tasks;
    return priority[a] === priority[b] ? order[a]! < order[b]! : priority[a]! > priority[b]!;
  }

  private up(heap: number[], from: number): void {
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

  private down(heap: number[], from: number): void {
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
    const from = this.counts.length * LEVELS;
    this.counts = grown(this.counts, new Uint32Array(size));
    this.heads = grown(this.heads, new Uint32Array(size * LEVELS));
    this.heads.fill(NONE, from);
    this.tails = grown(this.tails, new Uint32Array(size * LEVELS));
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
