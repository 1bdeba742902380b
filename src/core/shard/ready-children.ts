import type { ShardState } from './state.ts';
import type { TaskHeap } from './task-heaps.ts';
import { TaskHeaps } from './task-heaps.ts';
import { NONE } from './task-table.ts';

/** An index of the deliverable sub-tasks of a shard, which go before new roots when a limit on cost is exhausted. */
export class ReadyChildren {
  private readonly state: ShardState;
  private readonly heaps = new TaskHeaps((a, b) => this.before(a, b));
  /** By mailbox, then by the group of tasks that the same workers accept. */
  private readonly byMailbox = new Map<number, Map<number, TaskHeap>>();
  /** By slot. */
  private readonly groups = new Map<number, number>();

  constructor(state: ShardState) {
    this.state = state;
  }

  add(slot: number, group: number): void {
    const mailbox = this.state.tasks.mailbox[slot]!;
    let heaps = this.byMailbox.get(mailbox);
    if (!heaps) this.byMailbox.set(mailbox, (heaps = new Map<number, TaskHeap>()));
    let heap = heaps.get(group);
    if (!heap) heaps.set(group, (heap = []));
    this.heaps.push(heap, slot);
    this.groups.set(slot, group);
  }

  /** Removes a task, if it was added. */
  remove(slot: number): void {
    const group = this.groups.get(slot);
    if (group === undefined) return;
    const mailbox = this.state.tasks.mailbox[slot]!;
    const heaps = this.byMailbox.get(mailbox)!;
    const heap = heaps.get(group)!;
    this.groups.delete(slot);
    this.heaps.remove(heap, slot);
    if (heap.length === 0) heaps.delete(group);
    if (heaps.size === 0) this.byMailbox.delete(mailbox);
  }

  /** The first sub-task of the mailbox by priority and acceptance, among the groups that are accepted; or `NONE`. */
  first(mailbox: number, isAccepted: (slot: number) => boolean): number {
    let first = NONE;
    for (const [slot] of this.byMailbox.get(mailbox)?.values() ?? [])
      if ((first === NONE || this.before(slot!, first)) && isAccepted(slot!)) first = slot!;
    return first;
  }

  private before(a: number, b: number): boolean {
    const { priority, order } = this.state.tasks;
    return priority[a] === priority[b] ? order[a]! < order[b]! : priority[a]! > priority[b]!;
  }
}
