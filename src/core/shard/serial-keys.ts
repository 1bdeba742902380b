import { ChurnMap } from '../../std/collections/churn-map.ts';
import { MAX_SPREAD, parsePartition, partition } from '../placement/rules.ts';
import type { ShardState } from './state.ts';
import type { TaskHeap } from './task-heaps.ts';
import { TaskHeaps } from './task-heaps.ts';
import { Flag, NONE } from './task-table.ts';

/** The unfinished tasks of one mailbox that have the same serial key. */
export interface SerialQueue {
  readonly mailbox: string;
  readonly key: string;
  /** The task that has the key, or `NONE` if the queue is empty. */
  readonly holder: number;
  /** The other tasks, ordered by {@link SerialKeys.precedes}. */
  readonly waiting: Readonly<TaskHeap>;
}

interface Queue extends SerialQueue {
  holder: number;
  readonly waiting: TaskHeap;
  /** The number of locks, see {@link SerialKeys.lock}. */
  locks: number;
}

/**
 * Decides which task has each serial key of a shard. The holder keeps its key until it is removed, and the earliest
 * waiting task follows. Like the ready queues, the keys are derived from the state, and are rebuilt after a replay.
 */
export class SerialKeys {
  private readonly state: ShardState;
  private readonly keyOf: (slot: number) => string;
  private readonly heaps: TaskHeaps;
  private readonly byName = new ChurnMap<string, Queue>();
  private readonly bySlot: (Queue | undefined)[] = [];
  /** The numbers of the partitions that have had a key in this shard, under any placement rules. */
  private readonly partitions = new Set<number>();

  /** @param keyOf returns the serial key of the task in a slot */
  constructor(state: ShardState, keyOf: (slot: number) => string) {
    this.state = state;
    this.keyOf = keyOf;
    this.heaps = new TaskHeaps((a, b) => this.precedes(a, b));
  }

  /** Whether a task was accepted before another one of its key. A migration gives a task a later order. */
  precedes(slot: number, other: number): boolean {
    const { flags, order } = this.state.tasks;
    const migrated = (flags[slot]! & Flag.migrated) - (flags[other]! & Flag.migrated);
    return migrated === 0 ? order[slot]! < order[other]! : migrated > 0;
  }

  /** The holder of each key, which is `NONE` for a key that is only locked. */
  *holders(): Generator<number> {
    for (const { holder } of this.byName.values()) yield holder;
  }

  /** The tasks with this key in a mailbox and its partitions, in any order. */
  slotsOf(mailbox: string, key: string): number[] {
    const partitions = [...this.partitions].map((number) => partition(mailbox, MAX_SPREAD, number));
    return [...new Set([mailbox, ...partitions])].flatMap((name) => {
      const queue = this.byName.get(nameOf(name, key));
      return queue && queue.holder !== NONE ? [queue.holder, ...queue.waiting] : [];
    });
  }

  /** The queue that the task is in, if any. */
  queueOf(slot: number): SerialQueue | undefined {
    return this.find(slot);
  }

  /**
   * Whether the task has its key, and may be delivered. The effects of its busy policy must be committed first, or the
   * next owner could reject a task that has run, or run one that it has replaced.
   */
  admits(slot: number): boolean {
    const queue = this.find(slot);
    return queue?.holder === slot && queue.locks === 0 && !(this.state.tasks.flags[slot]! & Flag.busyPolicy);
  }

  /** How many tasks with the same key precede the task, counting up to `max`. */
  ahead(slot: number, max: number): number {
    const queue = this.find(slot);
    if (!queue || queue.holder === slot) return 0;
    return 1 + this.heaps.countBefore(queue.waiting, slot, max - 1);
  }

  /** Adds a task with a serial key, unless it was added before. It gets the key if no other task has it. */
  add(slot: number): SerialQueue {
    const known = this.find(slot);
    if (known) return known;
    const { mailboxes, tasks } = this.state;
    const [mailbox, key] = [mailboxes.name(tasks.mailbox[slot]!), this.keyOf(slot)];
    const part = parsePartition(mailbox);
    if (part && part.number < MAX_SPREAD) this.partitions.add(part.number);
    const name = nameOf(mailbox, key);
    let queue = this.byName.get(name);
    if (!queue) this.byName.set(name, (queue = { mailbox, key, holder: NONE, waiting: [], locks: 0 }));
    while (this.bySlot.length < slot) this.bySlot.push(undefined);
    this.bySlot[slot] = queue;
    if (queue.holder === NONE) queue.holder = slot;
    else this.heaps.push(queue.waiting, slot);
    return queue;
  }

  /** Removes a task, if it was added. Returns the task that gets the key from it, or `NONE`. */
  remove(slot: number): number {
    const queue = this.find(slot);
    if (!queue) return NONE;
    this.bySlot[slot] = undefined;
    if (queue.holder !== slot) {
      this.heaps.remove(queue.waiting, slot);
      return NONE;
    }
    queue.holder = queue.waiting[0] ?? NONE;
    if (queue.holder !== NONE) this.heaps.remove(queue.waiting, queue.holder);
    this.deleteIfUnused(queue);
    return queue.holder;
  }

  /** Gives the key to a task that was added. Returns the task that has lost the key, or `NONE`. */
  transfer(slot: number): number {
    const queue = this.find(slot)!;
    const former = queue.holder;
    if (former === slot) return NONE;
    this.heaps.remove(queue.waiting, slot);
    this.heaps.push(queue.waiting, former);
    queue.holder = slot;
    return former;
  }

  /**
   * Admits no task with the key of this one, even after this one is removed, until the returned function is called. That
   * function returns the holder at that time, or `NONE`.
   */
  lock(slot: number): () => number {
    const queue = this.find(slot)!;
    queue.locks++;
    return () => {
      queue.locks--;
      this.deleteIfUnused(queue);
      return queue.holder;
    };
  }

  private find(slot: number): Queue | undefined {
    return slot < this.bySlot.length ? this.bySlot[slot] : undefined;
  }

  private deleteIfUnused({ mailbox, key, holder, locks }: Queue): void {
    if (holder === NONE && locks === 0) this.byName.delete(nameOf(mailbox, key));
  }
}

/** A mailbox has no control characters. */
function nameOf(mailbox: string, key: string): string {
  return `${mailbox}\n${key}`;
}
