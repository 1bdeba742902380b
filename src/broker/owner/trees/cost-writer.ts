import type { DeliveryCost, Increase, OwnCost, Report } from '../../../core/cost/account.ts';
import {
  deliveryCostOf,
  increaseOf,
  lastReportOf,
  NO_INCREASE,
  runningCostOf,
  withDelivery,
  withoutReservations,
  withReport,
} from '../../../core/cost/account.ts';
import { checkStepCount, sumOf, withoutSteps, withStep } from '../../../core/cost/step-estimates.ts';
import { bareName, nameOfNamespace, namespaceOf } from '../../../core/namespace.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Kind, NONE } from '../../../core/shard/task-table.ts';
import { TreeLedger } from '../../../core/shard/tree-ledger.ts';
import { stepRefusal } from '../../../core/shard/tree-limits.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import { BoundedCache } from '../../../std/collections/bounded-cache.ts';
import type { HubError } from '../../../std/errors.ts';
import type { LeaseId } from '../../../wire/native/frames/lease.ts';
import type { LogWriter } from '../log/log-writer.ts';
import { leaseKey } from '../queues/aborted-leases.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import { addresseeOf, fieldsOf } from '../base/task-fields.ts';
import type { BudgetUpdates } from './budget-updates.ts';
import { memberAt } from './budget-updates.ts';
import type { TreeMember } from '../base/membership.ts';
import type { TreeWriter } from './tree-writer.ts';

/** How many aborted leases may still report their cost. */
const MAX_ABORTED = 10_000;

const NO_COST: OwnCost = {};

/** What is needed to count the report of an aborted lease after its task has ended. */
interface AbortedLease {
  readonly member: TreeMember | undefined;
  /** The cost of the task without this delivery. */
  readonly otherCost: number;
  readonly mailbox: string;
  /** Its last report that was counted. */
  counted: Report | undefined;
}

/** Options of {@link CostWriter}. */
export interface CostWriterOptions {
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly leaseTable: LeaseTable;
  readonly writer: TreeWriter;
  readonly updates: BudgetUpdates;
  readonly metrics: Metrics;
}

/** Writes what the deliveries of a task report, and what its steps reserve of a budget, to the task's ledger. */
export class CostWriter {
  private readonly options: CostWriterOptions;
  /** By {@link leaseKey}. */
  private readonly abortedLeases = new BoundedCache<AbortedLease>(MAX_ABORTED);

  constructor(options: CostWriterOptions) {
    this.options = options;
  }

  /** What a delivery has reported with its writes. */
  reportOf(slot: number, lease: LeaseId): Report | undefined {
    const own = this.ownCost(slot);
    return own.account && lastReportOf(deliveryCostOf(own, lease));
  }

  /** Counts the sum that a delivery has reported so far. Ignores a repeated or an earlier report. */
  report(slot: number, lease: LeaseId, report: Report): Increase {
    const increase = increaseOf(this.reportOf(slot, lease), report);
    this.store(slot, lease, report);
    return this.count(addresseeOf(this.options.state, slot), increase);
  }

  /** Counts the whole cost of a delivery. Call before the transition that ends the delivery. */
  settle(slot: number, lease: LeaseId, report: Report): Increase {
    const { state, writer } = this.options;
    if (state.tasks.kind[slot] !== Kind.task) return NO_INCREASE;
    const own = this.ownCost(slot);
    const increase = this.count(addresseeOf(state, slot), increaseOf(this.reportOf(slot, lease), report));
    const change = own.account
      ? withDelivery(own, { ...withReport(deliveryCostOf(own, lease), report), isSettled: true })
      : { reportedCost: (own.reportedCost ?? 0) + report.cost };
    writer.change(slot, { ...change, nodes: [] });
    return increase;
  }

  /**
   * Reserves the estimate of a step in the budget of the task's tree, if there is one. `done` is called when that is
   * committed. After an error, call {@link endSteps} if the error is a refusal.
   *
   * @throws HubError `exhausted` if the task has too many steps with estimates.
   */
  reserve(slot: number, lease: LeaseId, step: string, cost: number, done: (error?: HubError) => void): void {
    const { state, logWriter, writer, updates } = this.options;
    const fields = fieldsOf(state, slot);
    const isDescendant = updates.isNeeded(slot);
    if (!isDescendant && fields.budget === 0) return done();
    const ledger = writer.ledgerOf(slot) ?? new TreeLedger();
    const entry = deliveryCostOf(ledger, lease);
    const steps = withStep(entry.steps, step, cost);
    checkStepCount([...steps.keys()]);
    // A step around this one may have reserved enough.
    const needed = sumOf(steps) - sumOf(withoutSteps(steps, [step]));
    const changed = withDelivery(ledger, { ...entry, steps });
    const refusal = isDescendant
      ? undefined
      : stepRefusal({ ...fields, ledger }, undefined, runningCostOf(changed), needed);
    // A refusal may be final, and this owner may have been replaced by one that knows more of the tree.
    if (refusal) return logWriter.confirm(() => done(refusal));
    if (entry.steps.get(step) !== cost) writer.change(slot, { ...changed, nodes: [] });
    if (isDescendant) updates.ask(slot, needed, done);
    else logWriter.after(() => done());
  }

  /** Returns the reservations of these steps. */
  endSteps(slot: number, lease: LeaseId, ids: readonly string[]): void {
    const entry = deliveryCostOf(this.ownCost(slot), lease);
    const steps = withoutSteps(entry.steps, ids);
    if (steps !== entry.steps) this.replace(slot, { ...entry, steps });
  }

  /** Call when a lease has ended. `TreeWriter.end` returns the reservations of a task that ends. */
  leaseEnded(slot: number): void {
    if (this.ownCost(slot).account) this.returnReservations(slot);
  }

  /** Call when the holder of a task is told to abort. The handler may report more until its lease is settled. */
  aborted(slot: number): void {
    const { state, leaseTable, writer } = this.options;
    if (state.tasks.kind[slot] !== Kind.task) return;
    const member = memberAt(state, slot);
    const lease = leaseTable.leaseOf(slot);
    const { reportedCost = 0, descendantCost = 0 } = writer.ledgerOf(slot) ?? {};
    const counted = this.reportOf(slot, lease);
    const otherCost = reportedCost - (counted?.cost ?? 0) + descendantCost;
    this.abortedLeases.set(leaseKey(lease), {
      member,
      otherCost,
      mailbox: addresseeOf(state, slot),
      counted,
    });
  }

  /** Counts the report of a lease, if that was aborted. A budget gets it only if the task or its root is unfinished. */
  reportLate(lease: LeaseId, report: Report): Increase {
    const { state, leaseTable, logWriter, updates } = this.options;
    const aborted = this.abortedLeases.get(leaseKey(lease));
    if (!aborted) return NO_INCREASE;
    const increase = this.count(aborted.mailbox, increaseOf(aborted.counted, report));
    if (increase !== NO_INCREASE) aborted.counted = report;
    const { order, tag } = lease;
    const slot = state.find(order, tag, lease.slot);
    const { member, otherCost } = aborted;
    if (slot !== NONE && !leaseTable.hasEnded(slot)) this.store(slot, lease, report);
    else if (member) logWriter.after(() => updates.sendLate(member, otherCost + report.cost));
    return increase;
  }

  /** Completes what a former owner may have left undone. Call when sessions have reported their leases. */
  recover(): void {
    for (const slot of this.options.state.tasks.slots())
      if (this.ownCost(slot).account) this.returnReservations(slot);
  }

  /** Returns the reservations of the leases that have ended, and updates the root. */
  private returnReservations(slot: number): void {
    const { leaseTable, updates } = this.options;
    if (leaseTable.hasEnded(slot)) return;
    const held = leaseTable.isLeased(slot) ? leaseTable.delivery(slot) : 0;
    const account = withoutReservations(this.ownCost(slot), held);
    if (account) this.write(slot, { account });
    else updates.send(slot);
  }

  /** Adds to the metric after the commit, because a worker repeats an uncommitted report at the next owner. */
  private count(mailbox: string, increase: Increase): Increase {
    const { logWriter, metrics } = this.options;
    const added = (increase.cost ?? 0) + increase.estimatedCost;
    if (added === 0) return increase;
    const counter = metrics.cost.of(nameOfNamespace(namespaceOf(mailbox)), bareName(mailbox));
    logWriter.after(() => counter.add(added));
    return increase;
  }

  private store(slot: number, lease: LeaseId, report: Report): void {
    const entry = deliveryCostOf(this.ownCost(slot), lease);
    const changed = withReport(entry, report);
    if (changed !== entry) this.replace(slot, changed);
  }

  private replace(slot: number, entry: DeliveryCost): void {
    this.write(slot, withDelivery(this.ownCost(slot), entry));
  }

  private write(slot: number, change: OwnCost): void {
    const { writer, logWriter, updates } = this.options;
    writer.change(slot, { ...change, nodes: [] });
    updates.send(slot);
    logWriter.touchLater();
  }

  private ownCost(slot: number): OwnCost {
    return this.options.writer.ledgerOf(slot) ?? NO_COST;
  }
}
