import { isIn, WEBHOOKS_NAMESPACE } from '../../../core/namespace.ts';
import { Flag, Kind, State } from '../../../core/shard/task-table.ts';
import { isUnreadResult } from '../../../core/shard/unread-result.ts';
import type { Clock } from '../../../std/clock.ts';
import { PendingTransition } from '../log/uncommitted.ts';
import type { ResultsOwner, SubtaskResultsOptions } from './subtask-results.ts';
import { SubtaskResults } from './subtask-results.ts';
import type { LedgerOwner } from './kept-ledgers.ts';
import { KeptLedgers } from './kept-ledgers.ts';
import { timeoutOf } from '../base/open-wait.ts';
import type { CountLimits, Excess } from './count-limits.ts';
import { excessesOf } from './count-limits.ts';
import type { LogGroup } from '../log/log-group.ts';
import type { StreamGroup } from '../streams/stream-group.ts';
import type { TreeGroup } from '../trees/tree-group.ts';

/** Scanning this many slots takes less than a millisecond. */
const DEFAULT_SLOTS_PER_SWEEP = 20_000;

/** How long unclaimed tasks, results and dead letters are kept, in milliseconds, and how many per mailbox. */
export interface Retention extends CountLimits {
  readonly taskMs: number;
  readonly resultMs: number;
  readonly deadLetterMs: number;
  /** How long a sub-task's result stays after a restore has added it, because its root may follow. Default: an hour. */
  readonly restoreMs?: number;
}

/** What a {@link RetentionSweeper} needs of its owner. */
interface SweptOwner extends ResultsOwner, Pick<LedgerOwner, 'afterForwarded'> {
  readonly log: Pick<LogGroup, 'uncommitted' | 'logWriter'>;
  readonly streams: Pick<StreamGroup, 'quota'>;
  readonly trees: TreeGroup;
}

/** Enforces {@link Retention} in a shard: dead-letters old tasks, and deletes old or excess results and dead letters. */
export class RetentionSweeper {
  private readonly owner: SweptOwner;
  private readonly clock: Clock;
  private readonly retention: Retention;
  private readonly slotsPerSweep: number;
  private readonly subtaskResults: SubtaskResults;
  private readonly keptLedgers: KeptLedgers;
  private cursor = 0;
  /** When a sweep first saw each task whose requeue has no time in the log, by slot. */
  private readonly firstSeen = new Map<number, { order: number; delivery: number; at: number }>();

  constructor(
    owner: SweptOwner,
    clock: Clock,
    retention: Retention,
    trees: SubtaskResultsOptions,
    slotsPerSweep = DEFAULT_SLOTS_PER_SWEEP,
  ) {
    this.owner = owner;
    this.clock = clock;
    this.retention = retention;
    this.slotsPerSweep = slotsPerSweep;
    this.subtaskResults = new SubtaskResults(owner, clock, trees, retention.restoreMs);
    this.keptLedgers = new KeptLedgers(owner, clock, trees, retention.resultMs);
  }

  /** Scans the next slots of the task table. Call periodically while the owner serves. */
  sweep(): void {
    const { state } = this.owner;
    const { uncommitted } = this.owner.log;
    const { tasks } = state;
    const now = this.clock.now();
    const end = Math.min(tasks.end, this.cursor + this.slotsPerSweep);
    for (let slot = this.cursor; slot < end; slot++) {
      if (tasks.state[slot] === State.free || tasks.state[slot] === State.leased) continue;
      if (uncommitted.transition[slot] !== PendingTransition.none) continue;
      this.expire(slot, now);
    }
    this.cursor = end === tasks.end ? 0 : end;
    this.trim(now);
    this.owner.streams.quota.deadEvents.expire();
    this.subtaskResults.run();
  }

  /** Expires the entry if it is too old. */
  private expire(slot: number, now: number): void {
    const { state } = this.owner;
    const { expiry } = this.owner.tasks;
    const { tasks } = state;
    const isResult = tasks.kind[slot] === Kind.result;
    const isDead = tasks.state[slot] === State.dead;
    if (isDead && isResult && state.streams.get(slot)) this.keptLedgers.sweep(slot, now);
    else if (isDead && state.isCutOff(slot)) this.subtaskResults.discard(slot, undefined);
    else if (isResult || isDead) {
      const since = isDead ? state.deadLetters.get(slot)!.at : tasks.accepted[slot]!;
      const maxAge = isResult ? 'resultMs' : 'deadLetterMs';
      const isKept = isResult && isDead;
      // The history or the requester has another copy of a kept result, so its expiry is routine.
      if (since + this.retention[maxAge] <= now) this.discard(slot, `retention.${maxAge}`, now, isKept);
      else if (isKept && !isUnreadResult(state, slot)) this.subtaskResults.discardIfShort(slot);
    } else if (tasks.kind[slot] !== Kind.schedule && tasks.kind[slot] !== Kind.treeMessage) {
      const what = tasks.state[slot] === State.suspended ? 'got no input' : 'was not delivered';
      // A question with a timeout waits that long, so that its handler can react.
      if (this.waitingSince(slot, now) + this.retention.taskMs <= now && timeoutOf(state, slot) === Infinity)
        expiry.expire(slot, 'retention', `the task ${what} within its retention time`, now);
    }
  }

  /** Deletes a dead letter or a result. The kept result or the journal of a sub-task stays while its parent needs it. */
  private discard(slot: number, limit: string, now: number, isRoutine = false): void {
    const { state, trees } = this.owner;
    if (state.isKept(slot) && state.streams.get(slot)) return;
    const mayBeNeeded = state.isKept(slot) || state.isCutOff(slot) || trees.writer.keepsTree(slot);
    if (!mayBeNeeded || !this.subtaskResults.discard(slot, limit))
      this.owner.tasks.repairs.discard(slot, limit, now, isRoutine);
  }

  /** When the current wait of a task began. Time with a worker does not count. */
  private waitingSince(slot: number, now: number): number {
    const { accepted, notBefore, flags, order, deliveries } = this.owner.state.tasks;
    if (!(flags[slot]! & Flag.lost) || notBefore[slot]! > 0)
      return Math.max(accepted[slot]!, notBefore[slot]!);
    // A loss that is not an attempt has no time, see `ShardState.attemptsBeforeLoss`.
    const seen = this.firstSeen.get(slot);
    if (seen && seen.order === order[slot] && seen.delivery === deliveries[slot]) return seen.at;
    this.firstSeen.set(slot, { order: order[slot]!, delivery: deliveries[slot]!, at: now });
    return now;
  }

  /** Deletes the oldest entries of each mailbox that is above its limit. */
  private trim(now: number): void {
    const { state } = this.owner;
    const { uncommitted } = this.owner.log;
    const { tasks } = state;
    const byMailbox = new Map<number, Excess & { slots: number[] }>();
    for (const excess of excessesOf(state.mailboxes, this.retention))
      byMailbox.set(excess.mailbox, { ...excess, slots: [] });
    if (byMailbox.size === 0) return;
    for (const slot of tasks.slots()) {
      if (tasks.state[slot] !== State.leased && uncommitted.transition[slot] === PendingTransition.none)
        byMailbox.get(tasks.mailbox[slot]!)?.slots.push(slot);
    }
    for (const { mailbox, setting, keeps, slots } of byMailbox.values())
      for (const slot of this.firstToDelete(mailbox, slots, slots.length - keeps))
        this.discard(slot, `retention.${setting}`, now);
  }

  /** The `count` entries of a mailbox that are deleted first, which are usually the oldest. */
  private firstToDelete(mailbox: number, slots: number[], count: number): number[] {
    if (count <= 0) return [];
    const { tasks, deadLetters, mailboxes } = this.owner.state;
    const ageOf = (slot: number): number => deadLetters.get(slot)?.at ?? tasks.order[slot]!;
    const oldestFirst = (a: number, b: number): number =>
      ageOf(a) - ageOf(b) || tasks.order[a]! - tasks.order[b]!;
    // All namespaces share the mailbox of webhooks, and each has a task type of its own there.
    if (isIn(WEBHOOKS_NAMESPACE, mailboxes.name(mailbox))) {
      sortLargestGroupFirst(slots.sort(oldestFirst), (slot) => tasks.type[slot]!);
      return slots.slice(0, count);
    }
    // A mailbox may have millions of entries, and only a typed array sorts that many quickly.
    const ages = new Float64Array(slots.map(ageOf));
    const latest = ages.toSorted()[count - 1]!;
    return slots
      .filter((_, index) => ages[index]! <= latest)
      .sort(oldestFirst)
      .slice(0, count);
  }
}

/** Reorders slots, which are oldest first, so that each one is the oldest of the largest group that remains. */
function sortLargestGroupFirst(slots: number[], groupOf: (slot: number) => number): void {
  const remaining = new Map<number, number>();
  for (const group of Map.groupBy(slots, groupOf).values())
    for (const [index, slot] of group.entries()) remaining.set(slot, group.length - index);
  slots.sort((a, b) => remaining.get(b)! - remaining.get(a)!);
}
