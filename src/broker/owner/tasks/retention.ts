import { isIn, WEBHOOKS_NAMESPACE } from '../../../core/namespace.ts';
import { Flag, Kind, State } from '../../../core/shard/task-table.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Owner } from '../owner.ts';
import { PendingTransition } from '../log/uncommitted.ts';
import type { SubtaskResultsOptions } from '../trees/subtask-results.ts';
import { SubtaskResults } from '../trees/subtask-results.ts';
import { timeoutOf } from '../streams/open-wait.ts';

/** Scanning this many slots takes less than a millisecond. */
const DEFAULT_SLOTS_PER_SWEEP = 20_000;

/** How long unclaimed tasks, results and dead letters are kept, in milliseconds, and how many per mailbox. */
export interface Retention {
  readonly taskMs: number;
  readonly resultMs: number;
  readonly deadLetterMs: number;
  readonly deadPerMailbox: number;
  readonly resultsPerMailbox: number;
  /** How long a sub-task's result stays after a restore has added it, because its root may follow. Default: an hour. */
  readonly restoreMs?: number;
}

/** The settings that limit the number of entries in a mailbox. */
type CountLimit = 'deadPerMailbox' | 'resultsPerMailbox';

/** Enforces {@link Retention} in a shard: dead-letters old tasks, and deletes old or surplus results and dead letters. */
export class RetentionSweeper {
  private readonly owner: Owner;
  private readonly clock: Clock;
  private readonly retention: Retention;
  private readonly slotsPerSweep: number;
  private readonly subtaskResults: SubtaskResults;
  private cursor = 0;
  /** When a sweep first saw each task whose requeue has no time in the log, by slot. */
  private readonly firstSeen = new Map<number, { order: number; delivery: number; at: number }>();

  constructor(
    owner: Owner,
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
  }

  /** Scans the next slots of the task table. Call periodically while the owner serves. */
  sweep(): void {
    const { state } = this.owner;
    const { uncommitted } = this.owner.log;
    const { tasks } = state;
    const now = this.clock.now();
    const end = Math.min(tasks.end, this.cursor + this.slotsPerSweep);
    const overLimit = new Map<number, CountLimit>();
    for (let slot = this.cursor; slot < end; slot++) {
      if (tasks.state[slot] === State.free || tasks.state[slot] === State.leased) continue;
      if (uncommitted.transition[slot] !== PendingTransition.none) continue;
      const limit = this.expire(slot, now);
      const mailbox = tasks.mailbox[slot]!;
      if (limit && state.mailboxes.queued[mailbox]! > this.retention[limit]) overLimit.set(mailbox, limit);
    }
    this.cursor = end === tasks.end ? 0 : end;
    if (overLimit.size > 0) this.trim(overLimit, now);
    if (state.streams.bytes > 0) this.trimStreams(now);
    this.subtaskResults.run();
  }

  /** Expires the entry if it is too old. Otherwise returns the count limit that applies to it, if any. */
  private expire(slot: number, now: number): CountLimit | undefined {
    const { state } = this.owner;
    const { transitions } = this.owner.tasks;
    const { tasks } = state;
    const isResult = tasks.kind[slot] === Kind.result;
    const isDead = tasks.state[slot] === State.dead;
    if (isDead && state.isCutOff(slot)) this.subtaskResults.discard(slot, undefined);
    else if (isResult || isDead) {
      const since = isDead ? state.deadLetters.get(slot)!.at : tasks.accepted[slot]!;
      const maxAge = isResult ? 'resultMs' : 'deadLetterMs';
      if (since + this.retention[maxAge] > now) {
        if (isResult && isDead) this.subtaskResults.discardIfShort(slot);
        return isResult ? 'resultsPerMailbox' : 'deadPerMailbox';
      }
      this.discard(slot, `retention.${maxAge}`, now);
    } else if (tasks.kind[slot] !== Kind.schedule && tasks.kind[slot] !== Kind.treeMessage) {
      const what = tasks.state[slot] === State.suspended ? 'got no input' : 'was not delivered';
      // A question with a timeout waits that long, so that its handler can react.
      if (this.waitingSince(slot, now) + this.retention.taskMs <= now && timeoutOf(state, slot) === Infinity)
        transitions.expire(slot, 'retention', `the task ${what} within its retention time`, now);
    }
    return undefined;
  }

  /** Deletes a dead letter or a result. The kept result or the journal of a sub-task stays while its parent needs it. */
  private discard(slot: number, limit: string, now: number): void {
    const { state, trees } = this.owner;
    const mayBeNeeded = state.isKept(slot) || state.isCutOff(slot) || trees.writer.keepsTree(slot);
    if (!mayBeNeeded || !this.subtaskResults.discard(slot, limit))
      this.owner.tasks.transitions.discard(slot, limit, now);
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

  /** Deletes the oldest dead letters with events if their events take too much of the quota, which would fail new tasks. */
  private trimStreams(now: number): void {
    const { state } = this.owner;
    const { quota } = this.owner.streams;
    const { transitions } = this.owner.tasks;
    const { streams, deadLetters } = state;
    if (streams.bytes <= quota.deadLetterBytes) return;
    const oldestFirst = [...deadLetters]
      .filter(([slot]) => (streams.get(slot)?.bytes ?? 0) > 0)
      .sort(([, a], [, b]) => a.at - b.at);
    let excess = oldestFirst.reduce((sum, [slot]) => sum + streams.get(slot)!.bytes, -quota.deadLetterBytes);
    for (const [slot] of oldestFirst) {
      if (excess <= 0) break;
      excess -= streams.get(slot)!.bytes;
      transitions.discard(slot, 'limits.shardStreamBytes', now);
    }
  }

  /** Deletes the oldest entries of each of these mailboxes, down to its limit. */
  private trim(overLimit: ReadonlyMap<number, CountLimit>, now: number): void {
    const { state } = this.owner;
    const { uncommitted } = this.owner.log;
    const { tasks, deadLetters } = state;
    const byMailbox = new Map<number, number[]>();
    for (const slot of tasks.slots()) {
      const mailbox = tasks.mailbox[slot]!;
      if (!overLimit.has(mailbox) || tasks.state[slot] === State.leased) continue;
      if (uncommitted.transition[slot] !== PendingTransition.none) continue;
      const slots = byMailbox.get(mailbox);
      if (slots) slots.push(slot);
      else byMailbox.set(mailbox, [slot]);
    }
    const endedAt = (slot: number): number => deadLetters.get(slot)?.at ?? 0;
    for (const [mailbox, slots] of byMailbox) {
      slots.sort((a, b) => endedAt(a) - endedAt(b) || tasks.order[a]! - tasks.order[b]!);
      // All namespaces share the mailbox of webhooks, and each has a task type of its own there.
      if (isIn(WEBHOOKS_NAMESPACE, state.mailboxes.name(mailbox)))
        sortLargestGroupFirst(slots, (slot) => tasks.type[slot]!);
      const limit = overLimit.get(mailbox)!;
      const excess = slots.length - this.retention[limit];
      for (const slot of slots.slice(0, Math.max(0, excess))) this.discard(slot, `retention.${limit}`, now);
    }
  }
}

/** Reorders slots, which are oldest first, so that each one is the oldest of the largest group that remains. */
function sortLargestGroupFirst(slots: number[], groupOf: (slot: number) => number): void {
  const remaining = new Map<number, number>();
  for (const group of Map.groupBy(slots, groupOf).values())
    for (const [index, slot] of group.entries()) remaining.set(slot, group.length - index);
  slots.sort((a, b) => remaining.get(b)! - remaining.get(a)!);
}
