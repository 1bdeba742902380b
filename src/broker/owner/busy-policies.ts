import type { SerialKeys } from '../../core/shard/serial-keys.ts';
import type { ShardState } from '../../core/shard/state.ts';
import { Flag, Kind, NONE } from '../../core/shard/task-table.ts';
import { BusyPolicy } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { Journal } from './journal.ts';
import type { LeaseTable } from './lease-table.ts';
import { fieldsOf, keysOf } from './task-fields.ts';
import type { Transitions } from './transitions.ts';

/** Options of {@link BusyPolicies}. */
export interface BusyPoliciesOptions {
  readonly state: ShardState;
  readonly serialKeys: SerialKeys;
  readonly leaseTable: LeaseTable;
  readonly transitions: Transitions;
  readonly journal: Journal;
}

/**
 * Applies the busy policies of new tasks: replace, interrupt and reject. The log records that a policy was applied, after
 * its effects. So the next owner completes what a crash has interrupted, and never rejects an acknowledged task.
 */
export class BusyPolicies {
  private readonly options: BusyPoliciesOptions;
  /** The orders of the tasks whose policies the next {@link run} applies. */
  private pending: number[] = [];
  /** The orders of the tasks whose policies wait for {@link open}; `undefined` afterwards. */
  private deferred: number[] | undefined = [];

  constructor(options: BusyPoliciesOptions) {
    this.options = options;
  }

  /** Call for each new task, and for each task after a replay. */
  add(slot: number): void {
    const { flags, kind, order } = this.options.state.tasks;
    if (flags[slot]! & Flag.busyPolicy && kind[slot] === Kind.task) this.pending.push(order[slot]!);
  }

  /** Call when sessions have reported their leases. Until then it is unknown which tasks are running. */
  open(now: number): void {
    this.pending = this.pending.concat(this.deferred ?? []);
    this.deferred = undefined;
    this.run(now);
  }

  /** Applies the policies of the added tasks, in order of acceptance. Call before dispatching. */
  run(now: number): void {
    if (this.pending.length === 0) return;
    const { state, serialKeys, leaseTable } = this.options;
    for (const order of this.pending.splice(0).sort((a, b) => a - b)) {
      const slot = state.at(order);
      if (slot === NONE || !serialKeys.queueOf(slot) || leaseTable.hasEnded(slot)) continue;
      const { ifBusy } = keysOf(state, slot);
      if (ifBusy !== BusyPolicy.REJECT && this.deferred) this.deferred.push(order);
      else this.apply(slot, ifBusy, now);
    }
  }

  private apply(slot: number, policy: BusyPolicy, now: number): void {
    const { state, transitions, journal } = this.options;
    if (policy !== BusyPolicy.REJECT) this.cancelEarlier(slot, policy, now);
    else if (this.isBusy(slot)) return transitions.reject(slot, now);
    journal.record.admit(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot);
    journal.touch();
  }

  private isBusy(slot: number): boolean {
    const { serialKeys, leaseTable } = this.options;
    const { holder } = serialKeys.queueOf(slot)!;
    return holder !== slot && (!leaseTable.hasEnded(holder) || this.firstWaitingBefore(slot) !== NONE);
  }

  private cancelEarlier(slot: number, policy: BusyPolicy, now: number): void {
    const { state, serialKeys, leaseTable, transitions } = this.options;
    const { holder } = serialKeys.queueOf(slot)!;
    if (holder === slot) return;
    const interrupts = policy === BusyPolicy.INTERRUPT;
    const reason = `${interrupts ? 'interrupted' : 'replaced'} by task ${fieldsOf(state, slot).id}`;
    const isEarlier = state.tasks.order[holder]! < state.tasks.order[slot]!;
    if (isEarlier && (interrupts || leaseTable.issued(holder) === 0)) transitions.cancel(holder, reason, now);
    for (let other; (other = this.firstWaitingBefore(slot)) !== NONE;) transitions.cancel(other, reason, now);
  }

  /**
   * The first task that waits for the same key and precedes this one, or `NONE`. Removes waiting tasks whose end is not
   * committed yet, so that a burst of tasks with one key takes linear time.
   */
  private firstWaitingBefore(slot: number): number {
    const { state, serialKeys, leaseTable } = this.options;
    const { waiting } = serialKeys.queueOf(slot)!;
    while (waiting.length > 0 && state.tasks.order[waiting[0]!]! < state.tasks.order[slot]!) {
      if (!leaseTable.hasEnded(waiting[0]!)) return waiting[0]!;
      serialKeys.remove(waiting[0]!);
    }
    return NONE;
  }
}
