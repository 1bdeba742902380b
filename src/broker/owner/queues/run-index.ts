import { scheduleOf } from '../../../core/cron.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { isRun } from '../base/serial-key.ts';
import { fieldsOf } from '../base/task-fields.ts';

/**
 * The live runs of each schedule id in a shard. It is derived from the runs alone, so it outlasts a change or the end of
 * their schedule, and needs no record.
 */
export class RunIndex {
  private readonly state: ShardState;
  private readonly bySchedule = new Map<string, Set<number>>();
  private readonly names = new Map<number, string>();

  constructor(state: ShardState) {
    this.state = state;
  }

  /** Adds a live task, if it is a run. */
  add(slot: number): void {
    const { state } = this;
    if (!isRun(state, slot)) return;
    const mailbox = state.mailboxes.name(state.tasks.mailbox[slot]!);
    const name = scheduleName(mailbox, scheduleOf(fieldsOf(state, slot).id));
    this.names.set(slot, name);
    this.bySchedule.set(name, (this.bySchedule.get(name) ?? new Set<number>()).add(slot));
  }

  /** Removes a task, if it was added. */
  remove(slot: number): void {
    const name = this.names.get(slot);
    if (name === undefined) return;
    this.names.delete(slot);
    const slots = this.bySchedule.get(name)!;
    slots.delete(slot);
    if (slots.size === 0) this.bySchedule.delete(name);
  }

  /** The slots of the runs of the schedule with this {@link scheduleName}. */
  of(name: string): number[] {
    return [...(this.bySchedule.get(name) ?? [])];
  }
}

/** Identifies a schedule in a shard. A mailbox has no control characters. */
export function scheduleName(mailbox: string, id: string): string {
  return `${mailbox}\n${id}`;
}
