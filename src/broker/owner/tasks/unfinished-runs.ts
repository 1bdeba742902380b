import { runId, scheduleOf } from '../../../core/cron.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Outcome } from '../../../core/shard/state.ts';
import { Flag, Kind, NONE } from '../../../core/shard/task-table.ts';
import type { IdKey } from '../../../std/hash/id-hash.ts';
import { readTaskFields, taskHash } from '../../../wire/native/tasks/task-scan.ts';
import { entryBody, entryKind } from '../../../wire/records/entry.ts';
import { fieldsOf, keysOf } from '../base/task-fields.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { RunIndex } from '../queues/run-index.ts';
import { scheduleName } from '../queues/run-index.ts';

/** Options of {@link UnfinishedRuns}. */
export interface UnfinishedRunsOptions {
  readonly shard: number;
  readonly idKey: IdKey;
  readonly state: ShardState;
  readonly leaseTable: LeaseTable;
  readonly runIndex: RunIndex;
}

/** Finds the run that a schedule must wait for, even if an earlier version of the schedule has created it. */
export class UnfinishedRuns {
  private readonly options: UnfinishedRunsOptions;
  /** The runs on their way through the outbox, by {@link scheduleName}, in the order of their messages' numbers. */
  private readonly inTransit = new Map<string, { readonly id: string; readonly number: number }>();

  constructor(options: UnfinishedRunsOptions) {
    this.options = options;
  }

  /** Call after a replay. Adopts the runs that a former owner has left in the outbox. */
  restore(): void {
    const { state, shard } = this.options;
    for (const { mailbox, entry, number } of state.outbox.pending(shard)) {
      if (entryKind(entry, 0) !== Kind.task) continue;
      const { id } = readTaskFields(entryBody(entry, 0));
      if (scheduleOf(id) !== id) this.sent(mailbox, id, number);
    }
  }

  /** Call when a run is written as the outbox message with this number. */
  sent(mailbox: string, id: string, number: number): void {
    const name = scheduleName(mailbox, scheduleOf(id));
    this.inTransit.delete(name);
    this.inTransit.set(name, { id, number });
  }

  /** The id of an unfinished run of the schedule in this slot. */
  of(schedule: number): string | undefined {
    const { state, leaseTable, runIndex } = this.options;
    const mailbox = state.mailboxes.name(state.tasks.mailbox[schedule]!);
    const { id } = fieldsOf(state, schedule);
    const name = scheduleName(mailbox, id);
    this.forgetArrived();
    const sent = this.inTransit.get(name);
    if (sent) return sent.id;
    const entry = this.latestEntry(schedule, mailbox, id);
    const latest = entry < 0 ? NONE : state.dedup.slot(entry);
    const earlier = runIndex.of(name).filter((slot) => !this.letsRunsQueue(slot, schedule));
    const run = [latest, ...earlier].find((slot) => slot !== NONE && !leaseTable.hasEnded(slot));
    return run === undefined ? undefined : fieldsOf(state, run).id;
  }

  /** Whether the busy policy has rejected the latest run of the schedule, as far as the shard still knows its id. */
  wasRejected(schedule: number): boolean {
    const { state } = this.options;
    const mailbox = state.mailboxes.name(state.tasks.mailbox[schedule]!);
    const entry = this.latestEntry(schedule, mailbox, fieldsOf(state, schedule).id);
    return entry >= 0 && state.dedup.slot(entry) === NONE && state.dedup.outcome(entry) === Outcome.rejected;
  }

  private latestEntry(schedule: number, mailbox: string, id: string): number {
    const { state, idKey } = this.options;
    return state.dedup.findHash(taskHash(idKey, mailbox, runId(id, state.tasks.accepted[schedule]!)));
  }

  /** The replay of an old run should not cost an occurrence, if their common serial key keeps the two apart. */
  private letsRunsQueue(run: number, schedule: number): boolean {
    const { state } = this.options;
    const isReplayed = (state.tasks.flags[run]! & Flag.replayed) !== 0;
    return isReplayed && keysOf(state, run).serialKey === keysOf(state, schedule).serialKey;
  }

  private forgetArrived(): void {
    const { state, shard } = this.options;
    for (const [name, { number }] of this.inTransit) {
      if (number > state.outbox.received(shard)) return;
      this.inTransit.delete(name);
    }
  }
}
