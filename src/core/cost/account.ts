import type { StepEstimates } from './step-estimates.ts';
import { NO_STEPS, sumOf } from './step-estimates.ts';

/** How many deliveries an account lists. Only the last few can still send a report. */
const MAX_DELIVERIES = 8;

/** The parts of a lease that distinguish the deliveries of a task, also after a crash or an import. */
export interface DeliveryName {
  readonly tag: number;
  readonly delivery: number;
  readonly epoch: number;
}

/** See `agenthub.v1.DeliveryCost`. */
export interface DeliveryCost extends DeliveryName {
  readonly reported: number | undefined;
  /** Absent if it is 0. */
  readonly estimated?: number;
  readonly steps: StepEstimates;
  readonly isSettled: boolean;
}

/** What the last deliveries of a task have reported and reserved while they ran. See `agenthub.v1.CostAccount`. */
export interface CostAccount {
  readonly version: number;
  readonly deliveries: readonly DeliveryCost[];
}

/** What an unfinished task has reported in all its deliveries, and what its running steps have reserved. */
export interface RunningCost {
  readonly reported: number;
  readonly reserved: number;
  /** The {@link CostAccount.version} that has these sums. */
  readonly version: number;
}

/** The part of a ledger that is about the task itself. */
export interface OwnCost {
  readonly reportedCost?: number | undefined;
  readonly account?: CostAccount | undefined;
}

/** The sums that a delivery has sent so far. `estimated` is the part of `cost` that is the estimates of steps. */
export interface Report {
  readonly cost: number;
  readonly estimated: number;
}

/** What a {@link Report} adds to an earlier one. */
export interface Increase {
  /** Without estimates; `undefined` if the handler has reported nothing. */
  readonly cost: number | undefined;
  readonly estimatedCost: number;
}

/** The increase of a report that is repeated or out of date. */
export const NO_INCREASE: Increase = { cost: undefined, estimatedCost: 0 };

/** The last report of a delivery, if it has sent one. */
export function lastReportOf({ reported, estimated = 0 }: DeliveryCost): Report | undefined {
  return reported === undefined ? undefined : { cost: reported, estimated };
}

/** The entry of a delivery after a report, unless that is repeated or out of date. */
export function withReport(entry: DeliveryCost, { cost, estimated }: Report): DeliveryCost {
  return cost > (entry.reported ?? -1)
    ? { ...entry, reported: cost, ...(estimated > 0 && { estimated }) }
    : entry;
}

/** What a report adds to the last one of its delivery. */
export function increaseOf(before: Report | undefined, report: Report): Increase {
  const added = report.cost - (before?.cost ?? 0);
  if (before && added <= 0) return NO_INCREASE;
  const estimatedCost = Math.min(added, Math.max(0, report.estimated - (before?.estimated ?? 0)));
  return {
    cost: estimatedCost > 0 && estimatedCost === added ? undefined : added - estimatedCost,
    estimatedCost,
  };
}

/** The entry of a delivery, or an empty one. */
export function deliveryCostOf({ account }: OwnCost, { tag, delivery, epoch }: DeliveryName): DeliveryCost {
  const known = account?.deliveries.find((one) => isSame(one, { tag, delivery, epoch }));
  return known ?? { tag, delivery, epoch, reported: undefined, steps: NO_STEPS, isSettled: false };
}

/** Replaces the entry of a delivery. Only the increase of its report adds to the task's cost. */
export function withDelivery(own: OwnCost, entry: DeliveryCost): Required<OwnCost> {
  const { reportedCost, account: { version, deliveries } = { version: 0, deliveries: [] } } = own;
  const before = deliveryCostOf(own, entry).reported ?? 0;
  const others = deliveries.filter((one) => !isSame(one, entry));
  return {
    reportedCost: entry.reported === undefined ? reportedCost : (reportedCost ?? 0) + entry.reported - before,
    account: { version: version + 1, deliveries: [...others, entry].slice(-MAX_DELIVERIES) },
  };
}

/** The account without the reservations of all deliveries but the one with this number; `undefined` if it has none. */
export function withoutReservations({ account }: OwnCost, except = 0): CostAccount | undefined {
  const isOver = ({ delivery, steps }: DeliveryCost): boolean => delivery !== except && steps.size > 0;
  if (!account?.deliveries.some(isOver)) return undefined;
  const deliveries = account.deliveries.map((one) => (isOver(one) ? { ...one, steps: NO_STEPS } : one));
  return { version: account.version + 1, deliveries };
}

/** The sums of an unfinished task. */
export function runningCostOf({ reportedCost = 0, account }: OwnCost): RunningCost {
  const reserved = account?.deliveries.reduce((sum, { steps }) => sum + sumOf(steps), 0) ?? 0;
  return { reported: reportedCost, reserved, version: account?.version ?? 0 };
}

/** What an unfinished task counts against a budget. Its reports and its steps use its estimate first. */
export function countedCost(estimate: number, running: RunningCost | undefined): number {
  return running ? Math.max(estimate, running.reported + running.reserved) : estimate;
}

/** What a task has cost, once it has ended. A delivery that was cut off may not have reported everything. */
export function finalCost(own: OwnCost, estimate: number): { cost: number; costReported: boolean } {
  const { reportedCost, account } = own;
  const isCutOff = account?.deliveries.at(-1)?.isSettled === false;
  const costReported = reportedCost !== undefined && !(isCutOff && reportedCost < estimate);
  return { cost: costReported ? reportedCost : estimate, costReported };
}

function isSame(a: DeliveryName, b: DeliveryName): boolean {
  return a.delivery === b.delivery && a.epoch === b.epoch && a.tag === b.tag;
}
