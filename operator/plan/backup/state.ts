import type { BackupStatus, BrokerClusterStatus } from '../../api/status.ts';
import type { Context } from '../context.ts';
import { formatTime, parseTime } from '../format.ts';
import type { ConditionResult } from '../status/merge-conditions.ts';
import type { JobView } from './job-view.ts';
import { isSuspendedByLoss } from './loss.ts';

/** What the status of a cluster says about its backups. */
export interface BackupState {
  /** Undefined until a backup has ended. */
  readonly status: BackupStatus | undefined;
  readonly condition: ConditionResult;
}

/** What the status of a cluster says about `spec.restore`. */
export interface RestoreState {
  readonly status: BrokerClusterStatus['restore'];
  /** What the restore is waiting for; undefined if there is nothing to restore. */
  readonly pending?: string;
  /** Whether the Service for agents is still withheld. */
  readonly isClosed?: boolean;
}

type ConditionState = Omit<ConditionResult, 'type'>;

const SUSPENDED_BY_LOSS: ConditionState = {
  status: 'True',
  reason: 'DataLost',
  message:
    'the schedule is suspended until you accept the loss, so that the earlier backups stay; see the condition DataLost',
};

/** Corrects a condition that would report a finished or a reachable cluster before its restore has ended. */
export function duringRestore(result: ConditionResult, restore: RestoreState | undefined): ConditionResult {
  const { type, status, reason } = result;
  if (restore?.pending === undefined) return result;
  const restoring = { type, reason: 'Restoring', message: restore.pending };
  if (type === 'Progressing' && reason === 'Complete') return { ...restoring, status: 'True' };
  return type === 'Available' && status !== 'False' && restore.isClosed
    ? { ...restoring, status: 'False' }
    : result;
}

/**
 * The state of a cluster's backups; undefined without `spec.backup`.
 *
 * @param jobs oldest first
 */
export function backupState({ cluster, kinds }: Context, jobs: readonly JobView[]): BackupState | undefined {
  if (cluster.spec.backup === undefined) return undefined;
  // Kubernetes deletes old Jobs, so the previous status counts too.
  const status = jobs.reduce(withJob, cluster.status.backup);
  const conditionState =
    obstacle(kinds.cronJob, jobs) ?? (isSuspendedByLoss(cluster) ? SUSPENDED_BY_LOSS : lastOutcome(status));
  return { status, condition: { type: 'BackupFailed', ...conditionState } };
}

function withJob(
  status: BackupStatus | undefined,
  { name, state, time, cause }: JobView,
): BackupStatus | undefined {
  if (state === 'succeeded' && time > (parseTime(status?.lastSuccessTime) ?? 0))
    return { ...status, lastSuccessTime: formatTime(time) };
  if (state === 'failed' && time > (parseTime(status?.lastFailureTime) ?? 0))
    return { ...status, lastFailureTime: formatTime(time), lastFailure: `Job ${name} failed: ${cause}` };
  return status;
}

/** Why no backup can be taken now. */
function obstacle(hasCronJobs: boolean, jobs: readonly JobView[]): ConditionState | undefined {
  if (!hasCronJobs) {
    const message = "the operator can't list CronJobs and Jobs; apply the roles of the current chart";
    return { status: 'True', reason: 'CronJobUnavailable', message };
  }
  const stuck = jobs.find(({ state }) => state === 'stuck');
  return (
    stuck && {
      status: 'True',
      reason: 'JobStuck',
      message: `Job ${stuck.name} does not start: ${stuck.cause}`,
    }
  );
}

function lastOutcome({
  lastSuccessTime,
  lastFailureTime,
  lastFailure = '',
}: BackupStatus = {}): ConditionState {
  if ((parseTime(lastFailureTime) ?? 0) > (parseTime(lastSuccessTime) ?? 0))
    return { status: 'True', reason: 'JobFailed', message: lastFailure };
  if (lastSuccessTime === undefined)
    return { status: 'Unknown', reason: 'NoBackupYet', message: 'no backup has ended yet' };
  return { status: 'False', reason: 'Succeeded', message: 'the last backup succeeded' };
}
