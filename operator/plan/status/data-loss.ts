import type { StoreReport } from '../../../src/wire/documents/store-record.ts';
import { CLOCK_TOLERANCE_MS, replacedLog } from '../../../src/wire/documents/store-record.ts';
import type { StoreStatus } from '../../api/store-status.ts';
import type { Blocker, ConditionInput } from './input.ts';
import type { ConditionResult } from './merge-conditions.ts';

/** The annotation that accepts the loss whose id is its value. */
export const ACCEPT_LOSS = 'agenthub.io/accept-loss';
/** Each step of `lastWriteTime` is a write of the status. */
const WRITE_STEP_MS = 60_000;

type NewLoss = Omit<NonNullable<StoreStatus['loss']>, 'accepted'>;

/** The next `status.store`; `undefined` until a broker has reported its log. */
export function storeStatus({ cluster, pools }: ConditionInput): StoreStatus | undefined {
  const reports = pools
    .flatMap(({ pods }) => pods)
    .flatMap(({ reports: { capacity, failure } }) => (failure === undefined && capacity?.store) || []);
  return nextStoreStatus(cluster.status.store, reports, cluster.metadata.annotations[ACCEPT_LOSS]);
}

/** Compares the brokers' reports with what the operator remembers. */
export function nextStoreStatus(
  before: StoreStatus | undefined,
  reports: readonly StoreReport[],
  acceptedId: string | undefined,
): StoreStatus | undefined {
  // Brokers of a replaced log exit within seconds. Until then, the identity must not alternate.
  const id = (reports.find((report) => report.id === before?.id) ?? reports[0] ?? before)?.id;
  if (id === undefined) return undefined;
  const current = reports.filter((report) => report.id === id);
  const isReplaced = before !== undefined && before.id !== id;
  let writtenAt = isReplaced ? 0 : parse(before?.lastWriteTime);
  let reportedAt = parse(before?.lastReportTime);
  let found: NewLoss | undefined;
  for (const { gap } of current) {
    if (!gap || writtenAt <= gap.from + CLOCK_TOLERANCE_MS || writtenAt >= gap.to - CLOCK_TOLERANCE_MS)
      continue;
    const message = `NATS has returned to an older copy of the log, without the records after ${format(gap.from)}`;
    found = { id: `copy-${gap.to.toString(36)}`, kind: 'RecordsLost', message };
    writtenAt = gap.from;
  }
  for (const { loss } of current) {
    if (!loss || loss.time <= reportedAt) continue;
    found = { id: loss.id, kind: loss.kind, message: loss.message };
    reportedAt = loss.time;
  }
  if (isReplaced) found = replacedLog(id);
  const newest = Math.max(0, ...current.map((report) => report.writtenAt));
  if (newest >= writtenAt + WRITE_STEP_MS) writtenAt = newest;
  const loss = found ?? before?.loss;
  const accepted =
    loss?.id === acceptedId ||
    [before, ...current].some((one) => one?.loss?.accepted && one.loss.id === loss?.id);
  return {
    id,
    ...(writtenAt > 0 && { lastWriteTime: format(writtenAt) }),
    ...(reportedAt > 0 && { lastReportTime: format(reportedAt) }),
    ...(loss && { loss: { ...loss, accepted } }),
  };
}

/** The condition `DataLost`, if the log is known. */
export function dataLost(input: ConditionInput): readonly ConditionResult[] {
  const type = 'DataLost';
  const store = storeStatus(input);
  if (!store) return [];
  const { loss } = store;
  if (!loss) return [{ type, status: 'False', reason: 'AsExpected', message: 'no loss of data detected' }];
  if (loss.accepted)
    return [{ type, status: 'False', reason: 'Accepted', message: `accepted: ${loss.message}` }];
  const { name, namespace } = input.cluster.metadata;
  const command = `kubectl annotate --overwrite -n ${namespace} brokercluster ${name} ${ACCEPT_LOSS}=${loss.id}`;
  const message = `${loss.message}; restore a backup if you have one, and accept the loss with: ${command}`;
  return [{ type, status: 'True', reason: loss.kind, message }];
}

/** A loss degrades a cluster, unless the user has chosen memory storage, which every restart of NATS empties. */
export function lossProblems(input: ConditionInput): readonly Blocker[] {
  if (input.cluster.spec.durability.storage === 'memory') return [];
  return dataLost(input).filter(({ status }) => status === 'True');
}

function parse(time: string | undefined): number {
  return time === undefined ? 0 : Date.parse(time);
}

function format(ms: number): string {
  return new Date(ms).toISOString();
}
