import { ERRORS } from '../../../src/std/errors.ts';
import type { KubeObject } from '../../api/object.ts';
import { LATEST } from '../../api/spec/backup.ts';
import type { BrokerClusterStatus } from '../../api/status.ts';
import type { Context } from '../context.ts';
import { isOfExposure, nameOf } from '../context.ts';
import { formatTime } from '../format.ts';
import type { Child } from '../resources/child.ts';
import { child } from '../resources/child.ts';
import { fingerprint } from '../resources/hash.ts';
import { withInheritedMetadata } from '../resources/inherited-metadata.ts';
import type { Snapshot } from '../snapshot.ts';
import { find } from '../snapshot.ts';
import type { Blocker, ConditionInput } from '../status/input.ts';
import type { JobView } from './job-view.ts';
import { folderOf, restoreAccess } from './location.ts';
import { EXIT_INCOMPLETE, failOn } from './objects.ts';
import { backupPod, withoutEviction } from './pod.ts';
import type { RestoreState } from './state.ts';

/** Kubernetes waits up to six minutes between attempts, so a corrected Secret is picked up for about half an hour. */
const RETRIES = 10;

/** The decisions about `spec.restore`. */
export interface RestorePlan extends RestoreState {
  readonly blockers: readonly Blocker[];
  /** The Job to create now. An existing Job is never applied, because its template is immutable. */
  readonly create: readonly Child[];
  /** The names of the Jobs that stay. */
  readonly keep: readonly string[];
}

/**
 * Plans the restore that a cluster starts from. The status and the Job only cache its outcome. The brokers record the
 * restore with their data, so another Job changes nothing.
 */
export function planRestore(
  context: Context,
  { restoreJobs = [], children }: Snapshot,
  brokers: Pick<ConditionInput, 'pools' | 'placement'>,
): RestorePlan {
  const { cluster } = context;
  const backup = cluster.spec.restore?.backup;
  const done = (status: BrokerClusterStatus['restore']): RestorePlan => ({
    status,
    blockers: [],
    create: [],
    keep: status ? restoreJobs.filter(({ state }) => state === 'succeeded').map(({ name }) => name) : [],
  });
  if (backup === undefined) return done(undefined);
  if (cluster.status.restore?.backup === backup) return done(cluster.status.restore);
  const wanted = restoreJob(context, backup);
  const job = restoreJobs.find(({ name }) => name === wanted.metadata.name);
  if (job?.state === 'succeeded')
    return done({ backup, completionTime: formatTime(job.time), warning: warningOf(job) });
  const problem = context.kinds.cronJob
    ? job && failureOf(job)
    : "the operator can't list Jobs; apply the roles of the current chart";
  return {
    status: cluster.status.restore,
    pending: job
      ? `Job ${job.name} has not restored the backup of spec.restore yet`
      : 'the backup of spec.restore is restored when all brokers are ready',
    isClosed: find(children, 'Service', nameOf.clients(cluster)) === undefined,
    blockers: problem === undefined ? [] : [{ reason: 'RestoreFailed', message: `spec.restore: ${problem}` }],
    create: restoreJobs.length === 0 && problem === undefined && areSettled(brokers) ? [wanted] : [],
    keep: [wanted.metadata.name],
  };
}

/**
 * The objects to apply. Until the restore has ended, nothing is created that admits agents or takes backups. Existing
 * Services stay, because the cluster may only have lost its status.
 */
export function withRestore(
  wanted: readonly Child[],
  restore: RestorePlan,
  { cluster, children }: Snapshot,
): readonly Child[] {
  if (restore.pending === undefined) return wanted;
  const allowed = wanted.flatMap((object) => {
    const {
      kind,
      metadata: { name },
    } = object;
    const exists = find(children, kind, name) !== undefined;
    if (kind === 'CronJob')
      return exists ? [{ ...object, spec: { ...(object.spec as object), suspend: true } }] : [];
    const admitsAgents = isOfExposure(object) || (kind === 'Service' && name === nameOf.clients(cluster));
    return admitsAgents && !exists ? [] : [object];
  });
  return [...allowed, ...restore.create];
}

/** Whether an object is a Job that must not be deleted. */
export function isKeptJob({ keep }: RestorePlan, { kind, metadata }: KubeObject): boolean {
  return kind === 'Job' && keep.includes(metadata.name);
}

function restoreJob(context: Context, backup: string): Child {
  const { cluster } = context;
  const access = restoreAccess(cluster)!;
  const folder = folderOf(cluster, access);
  const source = backup === LATEST ? ['--dir', folder] : [`${folder}/${backup}`];
  const spec = {
    backoffLimit: RETRIES,
    podFailurePolicy: failOn([EXIT_INCOMPLETE, ERRORS.precondition.exit, ERRORS.corrupt.exit]),
    template: backupPod(context, access, ['restore', '--once', ...source], 'brokers'),
  };
  // A corrected spec gets a new Job, and the Job of an earlier cluster proves nothing. The name ignores
  // `withoutEviction`, so that a running Job without those annotations stays.
  const name = `${nameOf.restore(cluster)}-${fingerprint([cluster.metadata.uid, spec, cluster.spec.inheritedMetadata])}`;
  return withInheritedMetadata(
    cluster,
    child(
      cluster,
      { apiVersion: 'batch/v1', kind: 'Job', name, component: 'backup' },
      { spec: withoutEviction(context, spec) },
    ),
  );
}

/** Tasks must arrive in their own pools, which may confine their data. */
function areSettled({ pools, placement }: Pick<ConditionInput, 'pools' | 'placement'>): boolean {
  return (
    placement.pending === undefined &&
    pools.some(({ desired }) => desired > 0) &&
    pools.every(({ pods, desired }) => pods.filter(({ ready }) => ready).length >= desired)
  );
}

/** A new cluster knows nothing of what has happened in the old one since the backup. */
function warningOf({ name }: JobView): string {
  return (
    'a restore brings back data that was erased, and task tokens that were revoked, during or after the backup; ' +
    `repeat those erasures and revocations. The log of Job ${name} identifies the backup`
  );
}

function failureOf({ name, state, cause, lastError }: JobView): string | undefined {
  if (state === 'stuck') return `Job ${name} does not start: ${cause}`;
  if (state === 'failed')
    return `Job ${name} failed: ${cause}. Delete the Job to try again, or remove spec.restore to use the cluster as it is`;
  return lastError && `Job ${name} will try again after ${lastError}`;
}
