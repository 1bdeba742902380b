import { withoutPartition } from '../../../core/placement/rules.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Outcome } from '../../../core/shard/state.ts';
import { Flag, Kind, MAX_DELIVERIES, NONE, State } from '../../../core/shard/task-table.ts';
import type { LedgerChange } from '../../../core/shard/tree-ledger.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import { BoundedCache } from '../../../std/collections/bounded-cache.ts';
import { ERASED_ID_LEVEL } from '../../../wire/feature-level.ts';
import { TaskState } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { isErasedResult, readOutcome } from '../../../wire/native/tasks/result.ts';
import { hasRunKey } from '../base/serial-key.ts';
import { bodyOf, deadLetterOutcome } from '../base/task-fields.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { OutboxWriter } from '../log/outbox-writer.ts';
import { PendingTransition, type Uncommitted } from '../log/uncommitted.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { Discard } from '../streams/entry-events.ts';
import type { EventWriter } from '../streams/event-writer.ts';
import type { WatchBuffer } from '../streams/watch-buffer.ts';
import type { TreeWriter } from '../trees/tree-writer.ts';
import type { EndedTasks } from './ended-tasks.ts';
import type { Loss, LostWork } from './lost-work.ts';
import type { Transitions } from './transitions.ts';
import { PURGED } from './transitions.ts';

/** How long a dead sub-task waits for the entry that replaces it, in milliseconds. */
const RESERVATION_MS = 60_000;

/** Options of {@link Repairs}. */
export interface RepairsOptions {
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly outbox: OutboxWriter;
  readonly uncommitted: Uncommitted;
  readonly leaseTable: LeaseTable;
  readonly events: EventWriter;
  readonly watchBuffer: WatchBuffer;
  readonly trees: TreeWriter;
  readonly endedTasks: EndedTasks;
  readonly lostWork: Pick<LostWork, 'add'>;
  readonly transitions: Transitions;
  readonly metrics: Metrics;
  readonly featureLevel: () => number;
}

/** Replays dead letters, and deletes entries that no worker holds, for an operator or for retention. */
export class Repairs {
  private readonly options: RepairsOptions;
  /** When each reservation ends, by order. See {@link reserve}. */
  private readonly reservations = new BoundedCache<number>(100_000);

  constructor(options: RepairsOptions) {
    this.options = options;
  }

  /**
   * Cancels a waiting task, and deletes any other entry. Returns false if the entry is leased or reserved, has a pending
   * transition, or is a kept result with the ledger of survivors.
   */
  purge(slot: number, now: number): boolean {
    const { state, logWriter, outbox, watchBuffer, transitions, trees } = this.options;
    const { tasks } = state;
    if (!this.isIdle(slot) || this.isReserved(slot, now)) return false;
    if (tasks.kind[slot] === Kind.task && tasks.state[slot] !== State.dead)
      return transitions.cancel(slot, PURGED, now);
    const ledger = trees.ledgerOfSurvivors(slot);
    if (state.isKept(slot)) {
      if (ledger) return false;
      // A `drop` preserves the outcome of the task in the deduplication window, unless the entry has been migrated.
      if (!state.isOnlyLedger(slot)) logWriter.record.drop(tasks.order[slot]!, tasks.tag[slot]!, slot);
      else
        logWriter.record.finish(tasks.order[slot]!, tasks.tag[slot]!, slot, readOutcome(bodyOf(state, slot)));
      const entry = tasks.entry[slot]!;
      if (
        entry !== NONE &&
        isErasedResult(bodyOf(state, slot)) &&
        this.options.featureLevel() >= ERASED_ID_LEVEL
      )
        logWriter.record.erased(state.dedup.hash(entry));
    } else {
      const failure = tasks.flags[slot]! & Flag.child ? deadLetterOutcome(state, slot) : undefined;
      if (!failure) {
        transitions.finishSilently(slot, Outcome.cancelled, now);
        return true;
      }
      // Keep the failure: the parent's next attempt would have read it from the dead letter.
      logWriter.record.finish(tasks.order[slot]!, tasks.tag[slot]!, slot, failure.outcome);
      if (ledger) outbox.keepTree(slot, ledger, failure, undefined, true);
      else outbox.keepFailure(slot, failure);
      if (!state.isCutOff(slot)) watchBuffer.record(slot, TaskState.CANCELLED);
    }
    logWriter.touch();
    transitions.markPending(slot, PendingTransition.ending, now);
    return true;
  }

  /** Ends a task that was exported to another cluster and may be imported again. Returns false like {@link purge}. */
  markExported(slot: number, now: number): boolean {
    if (!this.isIdle(slot)) return false;
    this.options.transitions.finishSilently(slot, Outcome.moved, now);
    return true;
  }

  /**
   * Deletes a dead letter or a result, and counts it against the limit with this configuration key. The deletion is
   * reported as lost work, unless it `isRoutine`.
   */
  discard(slot: number, limit: string, now: number, isRoutine = false): void {
    const { state, metrics, lostWork } = this.options;
    if (!this.purge(slot, now)) return;
    if (isRoutine) return metrics.discarded.of(limit).add();
    lostWork.add(lossOf(state, slot), limit, state.mailboxes.name(state.tasks.mailbox[slot]!));
  }

  /**
   * Returns a dead letter to its mailbox. Returns false if the slot holds no dead letter, or the task has run out of
   * delivery numbers. `budget` replaces the task's budget. A sub-task with a `detachment` continues with that ledger.
   */
  redrive(
    slot: number,
    now: number,
    budget?: number,
    discards?: readonly Discard[],
    detachment?: LedgerChange,
  ): boolean {
    const { state, uncommitted, logWriter, events, trees } = this.options;
    const { tasks } = state;
    if (tasks.state[slot] !== State.dead || uncommitted.transition[slot] !== PendingTransition.none)
      return false;
    if (state.isKept(slot) || state.isCutOff(slot) || this.isReserved(slot, now)) return false;
    if (tasks.deliveries[slot]! >= MAX_DELIVERIES) return false;
    uncommitted.begin(slot, PendingTransition.requeuing);
    if (detachment) trees.change(slot, detachment);
    events.restart(slot, now, discards);
    this.options.endedTasks.dropRecordOf(slot);
    // The redrive itself marks only a task with a serial key of its own.
    if (hasRunKey(state, slot))
      logWriter.record.events(tasks.order[slot]!, tasks.tag[slot]!, slot, { serialFlags: Flag.replayed });
    logWriter.record.redrive(tasks.order[slot]!, tasks.tag[slot]!, slot);
    trees.replayed(slot, now, budget);
    logWriter.touch();
    return true;
  }

  /** Lets the id of an ended task be published again. Deletes its dead letter or kept result, if `slot` has one. */
  forget(partition: string, id: string, slot: number | undefined, now: number): void {
    const { state, logWriter, uncommitted, trees } = this.options;
    this.options.endedTasks.dropRecord(withoutPartition(partition), id);
    if (slot !== undefined && this.isIdle(slot)) {
      trees.cancelSurvivors(slot, `its ancestor ${id} runs again`, now);
      logWriter.record.finish(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, Outcome.rejected);
      uncommitted.begin(slot, PendingTransition.ending);
    } else logWriter.record.resolved(id, partition, Outcome.rejected);
    logWriter.touch();
  }

  /** Keeps a dead sub-task from a purge and a replay, after which its next run would be dropped as a duplicate. */
  reserve(slot: number, now: number): void {
    this.reservations.set(this.options.state.tasks.order[slot]!, now + RESERVATION_MS);
  }

  private isReserved(slot: number, now: number): boolean {
    return (this.reservations.get(this.options.state.tasks.order[slot]!) ?? 0) > now;
  }

  private isIdle(slot: number): boolean {
    const { uncommitted, leaseTable } = this.options;
    return !leaseTable.isLeased(slot) && uncommitted.transition[slot] === PendingTransition.none;
  }
}

/** What is lost with a dead letter or a result. */
function lossOf(state: ShardState, slot: number): Loss {
  if (state.tasks.kind[slot] !== Kind.result) return 'dead letters';
  return state.isKept(slot) ? 'kept results' : 'unread results';
}
