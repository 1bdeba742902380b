import type { BrokerClusterStatus, PoolStatus } from '../../api/status.ts';
import type { LostPod } from './pod-health.ts';
import type { PodView } from '../pod-view.ts';
import { POD_LOST } from './degraded.ts';
import type { ConditionInput } from './input.ts';
import { pluralize, formatList } from '../format.ts';
import { INDEXER_NOT_READY } from './indexer.ts';

/** An Event to record about the cluster. */
export interface PlannedEvent {
  readonly type: 'Normal' | 'Warning';
  /** One word in CamelCase. */
  readonly reason: string;
  readonly message: string;
}

/** The Events for what has changed between the current status and the next one. */
export function eventsOf(input: ConditionInput, next: BrokerClusterStatus): readonly PlannedEvent[] {
  const { cluster, pools, foreignAutoscalers } = input;
  const { status: before } = cluster;
  const events = [...lossEvents(input), ...updateEvents(input, next)];
  const record = (type: PlannedEvent['type'], reason: string, message: string): void =>
    void events.push({ type, reason, message });

  if (next.restore?.warning !== undefined && next.restore.backup !== before.restore?.backup)
    record('Warning', 'Restored', next.restore.warning);

  for (const pool of pools) {
    const previous = before.pools?.find(({ name }) => name === pool.pool.name);
    const where = pools.length > 1 ? `Pool ${pool.pool.name}: ` : '';
    const change = newChange(
      previous,
      next.pools?.find(({ name }) => name === pool.pool.name),
    );
    if (change !== undefined) {
      const what = change.to > change.from ? 'ScalingUp' : 'ScalingDown';
      record('Normal', what, where + change.reason);
    } else if (previous !== undefined && previous.desired !== pool.desired) {
      const what = pool.desired > previous.desired ? 'ScalingUp' : 'ScalingDown';
      record('Normal', what, `${where}${previous.desired} → ${pool.desired}: set in the spec`);
    }
    if (pool.drain !== undefined && previous?.drain?.uid !== pool.drain.uid) {
      record('Normal', 'Draining', `draining ${pool.drain.pod}`);
    }
    for (const { name } of pool.keep) record('Normal', 'DrainCancelled', `${name} is needed again`);
    for (const { pod, reason } of pool.remove) record('Normal', 'Removing', `${pod.name}: ${reason}`);
    if (pool.step?.step === 'remove' && pool.remove.length === 0)
      record('Normal', 'Removing', where + pool.step.reason);
  }

  for (const { type, status, reason, message } of next.conditions ?? []) {
    const previous = before.conditions?.find((condition) => condition.type === type);
    const changed = previous?.status !== status || previous.reason !== reason;
    if (!changed) continue;
    // Each lost pod has its own Event.
    if (type === 'Degraded' && status === 'True' && reason !== POD_LOST) record('Warning', reason, message);
    if (type === 'Degraded' && status === 'False' && previous?.status === 'True')
      record('Normal', 'Recovered', 'the cluster is no longer degraded');
    if (
      [
        'CapacityStale',
        'ShardHot',
        'DataLost',
        'StorageLow',
        'MemoryLow',
        'NatsColocated',
        'PowerFailureUnsafe',
        'BackupFailed',
      ].includes(type) &&
      status === 'True'
    )
      record('Warning', type, message);
    if (type === 'IndexerUnavailable' && status === 'True' && reason !== INDEXER_NOT_READY)
      record('Warning', type, message);
    if (type === 'Available' && status === 'True') record('Normal', 'Available', message);
    if (type === 'Available' && status === 'False' && previous?.status === 'True')
      record('Warning', 'Unavailable', message);
    if (type === 'ScalingActive' && foreignAutoscalers.length > 0 && reason === 'ForeignAutoscaler')
      record('Warning', reason, message);
  }
  return events;
}

function lossEvents({ cluster, health }: ConditionInput): readonly PlannedEvent[] {
  const { lostPods = [] } = cluster.status;
  return health.lost
    .filter(({ name }) => !lostPods.includes(name))
    .map((lost) => ({ type: 'Warning', reason: POD_LOST, message: `lost ${lost.name}: ${causeOf(lost)}` }));
}

function causeOf({ pod }: LostPod): string {
  if (pod?.nodeLostSince !== undefined) return `node ${pod.node ?? ''} is unreachable`;
  if (pod === undefined || pod.deleting) return 'the pod was deleted or evicted';
  return pod.problem?.reason ?? 'the pod is not ready';
}

function updateEvents(
  { cluster, pools, nats }: ConditionInput,
  next: BrokerClusterStatus,
): readonly PlannedEvent[] {
  const [was, is] = [cluster.status, next].map(({ updateStartTime }) => updateStartTime !== undefined);
  if (was === is) return [];
  if (was === true)
    return [{ type: 'Normal', reason: 'UpdateCompleted', message: 'all pods run the current spec' }];
  const brokers = pools.reduce((sum, { pods, revision }) => sum + outdated(pods, revision), 0);
  const servers = nats === undefined ? 0 : outdated(nats.pods, nats.revision);
  const what = [
    ...(brokers > 0 ? [pluralize(brokers, 'broker')] : []),
    ...(servers > 0 ? [pluralize(servers, 'NATS server')] : []),
  ];
  return [{ type: 'Normal', reason: 'UpdateStarted', message: `${formatList(what)} to replace` }];
}

function outdated(pods: readonly PodView[], revision: string): number {
  return pods.filter((pod) => pod.revision !== revision).length;
}

function newChange(before: PoolStatus | undefined, next: PoolStatus | undefined) {
  const last = next?.scaling?.changes?.at(-1);
  const previous = before?.scaling?.changes?.at(-1);
  if (last === undefined || before === undefined) return undefined;
  const same = previous?.time === last.time && previous.to === last.to;
  return same || before.desired === last.to ? undefined : last;
}
