import type { SerialKeys, SerialQueue } from '../../../core/shard/serial-keys.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Flag, Kind, NONE } from '../../../core/shard/task-table.ts';
import { BusyPolicy } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { KeyScheduler } from '../queues/key-scheduler.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import { fieldsOf, keysOf } from '../base/task-fields.ts';
import type { Transitions } from './transitions.ts';

/** Options of {@link BusyPolicies}. */
export interface BusyPoliciesOptions {
  readonly state: ShardState;
  readonly serialKeys: SerialKeys;
  readonly keyScheduler: KeyScheduler;
  readonly leaseTable: LeaseTable;
  readonly transitions: Transitions;
  readonly logWriter: LogWriter;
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
  /** An index for the current {@link run}, so that a burst of tasks with one key does not scan the key's queue for each. */
  private readonly waitingByRequester = new Map<SerialQueue, Map<string, number[]>>();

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
    this.waitingByRequester.clear();
  }

  private apply(slot: number, policy: BusyPolicy, now: number): void {
    const { state, keyScheduler, transitions, logWriter } = this.options;
    if (policy !== BusyPolicy.REJECT) this.cancelEarlier(slot, policy, now);
    else if (keyScheduler.isBehindAnother(slot)) return transitions.reject(slot, now);
    logWriter.record.admit(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot);
    logWriter.touch();
  }

  private cancelEarlier(slot: number, policy: BusyPolicy, now: number): void {
    const { state, serialKeys, keyScheduler, transitions } = this.options;
    const { holder } = serialKeys.queueOf(slot)!;
    if (holder === slot) return;
    const interrupts = policy === BusyPolicy.INTERRUPT;
    const { id, requester, cancelsOwnOnly } = fieldsOf(state, slot);
    const reason = `${interrupts ? 'interrupted' : 'replaced'} by task ${id}`;
    const requesters = ['', requester];
    const mayCancelHolder = !cancelsOwnOnly || requesters.includes(fieldsOf(state, holder).requester);
    if (
      mayCancelHolder &&
      serialKeys.precedes(holder, slot) &&
      !this.isNewer(holder, slot) &&
      (interrupts || !keyScheduler.hasStarted(holder))
    )
      transitions.cancel(holder, reason, now);
    if (cancelsOwnOnly) {
      for (const other of this.takeWaitingBefore(slot, requesters))
        if (!this.isNewer(other, slot)) transitions.cancel(other, reason, now);
      return;
    }
    for (let other; (other = keyScheduler.firstWaitingBefore(slot)) !== NONE && !this.isNewer(other, slot);)
      transitions.cancel(other, reason, now);
  }

  /** Whether a migrated task, which goes before the others of its key, was accepted after the one in `slot`. */
  private isNewer(other: number, slot: number): boolean {
    const { flags, accepted } = this.options.state.tasks;
    return (flags[other]! & Flag.migrated) !== 0 && accepted[other]! > accepted[slot]!;
  }

  /** The tasks of these requesters that wait for the same key and precede this one. Each is returned once per {@link run}. */
  private *takeWaitingBefore(slot: number, requesters: readonly string[]): Generator<number> {
    const { state, serialKeys } = this.options;
    const queue = serialKeys.queueOf(slot)!;
    let byRequester = this.waitingByRequester.get(queue);
    if (!byRequester) {
      const latestFirst = queue.waiting.toSorted((a, b) => (serialKeys.precedes(a, b) ? 1 : -1));
      byRequester = Map.groupBy(latestFirst, (other) => fieldsOf(state, other).requester);
      this.waitingByRequester.set(queue, byRequester);
    }
    for (const requester of requesters) {
      const others = byRequester.get(requester) ?? [];
      while (others.length > 0 && serialKeys.precedes(others.at(-1)!, slot)) yield others.pop()!;
    }
  }
}
