import type { RunningCost } from '../../../core/cost/account.ts';
import { runningCostOf } from '../../../core/cost/account.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { NONE } from '../../../core/shard/task-table.ts';
import { backoff } from '../../../std/backoff.ts';
import type { Clock, Random } from '../../../std/clock.ts';
import type { HubError } from '../../../std/errors.ts';
import { mayHaveBudget } from '../../../wire/native/tasks/task-parent.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import { addresseeOf, fieldsOf, parentOf } from '../base/task-fields.ts';
import type { TreeMember } from '../base/membership.ts';
import { memberOf } from '../base/membership.ts';
import type { TreeWriter } from './tree-writer.ts';

/** Tells the root of a tree what a descendant costs. */
export interface BudgetUpdate extends TreeMember {
  readonly running: RunningCost;
  /** The part of `running` that a new step needs, which the root may refuse; or 0. */
  readonly needed: number;
  /** The descendant has ended, and `running` has a report that has arrived afterwards. */
  readonly isLate: boolean;
}

/** Applies an update at the root's owner. Idempotent. `done` is called when the update is committed. */
export type UpdateBudget = (update: BudgetUpdate, done: (error: HubError | undefined) => void) => void;

/** Options of {@link BudgetUpdates}. */
export interface BudgetUpdatesOptions {
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly leaseTable: LeaseTable;
  readonly writer: TreeWriter;
  readonly updateBudget: UpdateBudget;
  readonly clock: Clock;
  readonly random: Random;
}

/**
 * Sends the running cost of a shard's sub-tasks to their roots. An update has the sums of a committed account, and its
 * version. So updates may be repeated or overtaken, and a new owner only has to send the latest ones again.
 */
export class BudgetUpdates {
  private readonly options: BudgetUpdatesOptions;
  private isClosed = false;

  constructor(options: BudgetUpdatesOptions) {
    this.options = options;
  }

  /** Whether the task may count against the budget of an ancestor while it runs. A detached one has its own budget. */
  isNeeded(slot: number): boolean {
    return mayHaveBudget(0, parentOf(this.options.state, slot));
  }

  /** Call when the account of a task has changed. */
  send(slot: number): void {
    if (!this.isNeeded(slot)) return;
    const { state, logWriter, leaseTable, writer } = this.options;
    const order = state.tasks.order[slot]!;
    const update = this.updateOf(slot, 0);
    // The report of the task's end, or a later update, replaces this one.
    const isCurrent = (): boolean =>
      state.at(order) !== NONE &&
      !leaseTable.hasEnded(slot) &&
      writer.ledgerOf(slot)?.account?.version === update.running.version;
    logWriter.after(() => this.repeat(update, isCurrent));
  }

  /** Like {@link send}, once, for an account with a new step that has added `needed`. The error may be a refusal. */
  ask(slot: number, needed: number, done: (error: HubError | undefined) => void): void {
    const update = this.updateOf(slot, needed);
    this.options.logWriter.after(() => this.call(update, done));
  }

  /** Sends the whole cost of a sub-task that has ended. */
  sendLate(member: TreeMember, reported: number): void {
    const running = { reported, reserved: 0, version: 0 };
    this.repeat({ ...member, running, needed: 0, isLate: true }, () => true);
  }

  close(): void {
    this.isClosed = true;
  }

  private updateOf(slot: number, needed: number): BudgetUpdate {
    const { state, writer } = this.options;
    return {
      ...memberAt(state, slot)!,
      running: runningCostOf(writer.ledgerOf(slot) ?? {}),
      needed,
      isLate: false,
    };
  }

  private repeat(update: BudgetUpdate, isCurrent: () => boolean, attempt = 1): void {
    const { clock, random } = this.options;
    if (!isCurrent()) return;
    this.call(update, (error) => {
      if (!error) return;
      const delayMs = backoff(attempt, { initialMs: 50, maxMs: 2000 }, random.float());
      clock.after(delayMs, () => this.repeat(update, isCurrent, attempt + 1));
    });
  }

  /** A closed owner does not call back: the router then repeats the worker's call at the next owner. */
  private call(update: BudgetUpdate, done: (error: HubError | undefined) => void): void {
    if (this.isClosed) return;
    this.options.updateBudget(update, (error) => {
      if (!this.isClosed) done(error);
    });
  }
}

/** The names of the task in this slot and of its tree, if it is a sub-task. */
export function memberAt(state: ShardState, slot: number): TreeMember | undefined {
  const parent = parentOf(state, slot);
  return parent && memberOf(addresseeOf(state, slot), fieldsOf(state, slot).id, parent);
}
