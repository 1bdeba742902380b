import type { ShardState } from './state.ts';
import type { TaskHeap } from './task-heaps.ts';
import { TaskHeaps } from './task-heaps.ts';
import { Flag, NONE } from './task-table.ts';

/** The fairness key of a task, and how many deliveries the key gets per round. */
export interface Fairness {
  readonly fairnessKey: string;
  readonly fairnessWeight: number;
}

const NO_KEY: Fairness = { fairnessKey: '', fairnessWeight: 1 };

interface FairMailbox {
  /** By {@link FairKey.name}. */
  readonly keys: Map<string, FairKey>;
  /** The virtual time of each priority: the latest turn that was delivered. */
  readonly times: number[];
}

/** A fairness key within one mailbox and priority. */
interface FairKey {
  readonly name: string;
  readonly priority: number;
  readonly queues: Map<number, Queue>;
  /** The weight of the task that was added last. */
  weight: number;
  lastTurn: number;
}

/** The tasks of a key in one group, by order of acceptance. */
export interface FairQueue {
  readonly tasks: Readonly<TaskHeap>;
  /** Whether a limit of the key has taken the queue out of the round. */
  isThrottled: boolean;
}

interface Queue extends FairQueue {
  readonly key: FairKey;
  readonly group: number;
  readonly tasks: TaskHeap;
  /** The virtual time at which the first task is delivered. */
  turn: number;
}

/**
 * Weighted fair queuing among the fairness keys of a mailbox. Only the first task of each queue competes for delivery,
 * in order of its turn. A key's next turn is `1 / weight` after its last one, and after the current virtual time.
 *
 * A key has a queue for each group of tasks that the same workers accept, so that a type without workers does not block
 * the key's other types. A turn belongs to the queue and not to the task, so that a key whose tasks keep expiring or
 * being cancelled is still served.
 */
export class FairTurns {
  private readonly state: ShardState;
  private readonly fairnessOf: (slot: number) => Fairness;
  private readonly heaps: TaskHeaps;
  private readonly mailboxes = new Map<number, FairMailbox>();
  private readonly bySlot: (Queue | undefined)[] = [];

  /** @param fairnessOf is called only for tasks with `Flag.fair` */
  constructor(state: ShardState, fairnessOf: (slot: number) => Fairness) {
    this.state = state;
    this.fairnessOf = fairnessOf;
    this.heaps = new TaskHeaps((a, b) => state.tasks.order[a]! < state.tasks.order[b]!);
  }

  /** Whether no task takes turns. */
  get isEmpty(): boolean {
    return this.mailboxes.size === 0;
  }

  /** Whether tasks of the mailbox take turns. */
  covers(mailbox: number): boolean {
    return this.mailboxes.size > 0 && this.mailboxes.has(mailbox);
  }

  /** The turn of the task's queue; 0 if the task was not added. */
  turnOf(slot: number): number {
    return this.find(slot)?.turn ?? 0;
  }

  /** The queue of the task, if it was added. */
  queueOf(slot: number): FairQueue | undefined {
    return this.find(slot);
  }

  /** Adds a task. Returns the task that waits behind the first as a result: this one, the former first, or `NONE`. */
  add(slot: number, group: number): number {
    const mailbox = this.mailboxOf(slot);
    const key = this.keyOf(mailbox, slot);
    let queue = key.queues.get(group);
    if (!queue)
      key.queues.set(
        group,
        (queue = { key, group, tasks: [], turn: nextTurn(mailbox, key), isThrottled: false }),
      );
    while (this.bySlot.length < slot) this.bySlot.push(undefined);
    this.bySlot[slot] = queue;
    const first = queue.tasks[0] ?? NONE;
    this.heaps.push(queue.tasks, slot);
    return queue.tasks[0] === slot ? first : slot;
  }

  /**
   * Removes a task, if it was added. Only a delivery uses up a turn. Returns the task that has become the first of the
   * queue, or the first task of another queue that has got the unused turn, or `NONE`.
   */
  remove(slot: number, isDelivered: boolean): number {
    const queue = this.find(slot);
    if (!queue) return NONE;
    const { key, tasks } = queue;
    const mailbox = this.mailboxOf(slot);
    const wasFirst = tasks[0] === slot;
    this.bySlot[slot] = undefined;
    this.heaps.remove(tasks, slot);
    if (wasFirst && isDelivered) {
      mailbox.times[key.priority] = Math.max(mailbox.times[key.priority] ?? 0, queue.turn);
      if (tasks.length > 0) queue.turn = nextTurn(mailbox, key);
    }
    if (tasks.length > 0) return wasFirst ? tasks[0]! : NONE;
    key.queues.delete(queue.group);
    if (key.queues.size === 0) mailbox.keys.delete(key.name);
    if (mailbox.keys.size === 0) this.mailboxes.delete(this.state.tasks.mailbox[slot]!);
    return isDelivered || key.queues.size === 0 ? NONE : passOnTurn(queue);
  }

  /** The first task of each queue of the mailbox that is not throttled. */
  firstTasks(mailbox: number): number[] {
    return Array.from(this.queuesOf(mailbox), ({ tasks }) => tasks[0]!);
  }

  /** Estimates how many tasks of its mailbox are delivered before the task, counting up to `max`. */
  ahead(slot: number, max: number): number {
    const own = this.find(slot);
    if (!own) return 0;
    let count = this.heaps.countBefore(own.tasks, slot, max);
    const turn = own.turn + count / own.key.weight;
    for (const queue of this.queuesOf(this.state.tasks.mailbox[slot]!)) {
      const { key, tasks } = queue;
      if (key.priority > own.key.priority) count += tasks.length;
      else if (key.priority === own.key.priority && queue !== own)
        count += Math.min(tasks.length, Math.max(0, Math.ceil((turn - queue.turn) * key.weight)));
    }
    return Math.min(count, max);
  }

  /** The queues that take turns. */
  private *queuesOf(mailbox: number): Generator<Queue> {
    for (const key of this.mailboxes.get(mailbox)?.keys.values() ?? [])
      for (const queue of key.queues.values()) if (!queue.isThrottled) yield queue;
  }

  private find(slot: number): Queue | undefined {
    return slot < this.bySlot.length ? this.bySlot[slot] : undefined;
  }

  private mailboxOf(slot: number): FairMailbox {
    const id = this.state.tasks.mailbox[slot]!;
    let mailbox = this.mailboxes.get(id);
    if (!mailbox) this.mailboxes.set(id, (mailbox = { keys: new Map(), times: [] }));
    return mailbox;
  }

  private keyOf({ keys }: FairMailbox, slot: number): FairKey {
    const { tasks } = this.state;
    const { fairnessKey, fairnessWeight } = tasks.flags[slot]! & Flag.fair ? this.fairnessOf(slot) : NO_KEY;
    const priority = tasks.priority[slot]!;
    const name = `${priority}${fairnessKey}`;
    let key = keys.get(name);
    if (!key) keys.set(name, (key = { name, priority, queues: new Map(), weight: 1, lastTurn: 0 }));
    key.weight = fairnessWeight;
    return key;
  }
}

/**
 * Gives the unused turn of a deleted queue to the last queue of its key, or each cancelled task would delay the key
 * further. Returns the first task of that queue if its turn has changed, and otherwise `NONE`.
 */
function passOnTurn({ key, turn }: Queue): number {
  const last = [...key.queues.values()].reduce((a, b) => (a.turn > b.turn ? a : b));
  if (Math.max(turn, last.turn) === key.lastTurn) key.lastTurn -= 1 / key.weight;
  if (last.turn <= turn) return NONE;
  last.turn = turn;
  return last.tasks[0]!;
}

/** Assigns the key its next turn. */
function nextTurn({ times }: FairMailbox, key: FairKey): number {
  return (key.lastTurn = Math.max(times[key.priority] ?? 0, key.lastTurn) + 1 / key.weight);
}
