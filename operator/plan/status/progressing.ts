import { PAUSE } from '../context.ts';
import { formatList, pluralize } from '../format.ts';
import type { PoolPlan } from '../pools/pool.ts';
import { rolloutsOf } from './input.ts';
import type { ConditionInput } from './input.ts';
import type { ConditionResult } from './merge-conditions.ts';

/** Whether the cluster is changing towards its desired state. */
export function progressing({ cluster, pools, nats, ...input }: ConditionInput): ConditionResult {
  const type = 'Progressing';
  if (cluster.metadata.annotations[PAUSE] === 'true') {
    return {
      type,
      status: 'False',
      reason: 'Paused',
      message: `nothing is changed while the annotation ${PAUSE} is true`,
    };
  }
  const { rotating, placement, leaving, former } = input;
  if (former[0] !== undefined) {
    const message = `${former[0]} belongs to a deleted BrokerCluster of the same name, and must be removed first`;
    return { type, status: 'True', reason: 'FormerLeaving', message };
  }
  const stuck = rolloutsOf({ pools, nats }).find(
    ({ state }) => state === 'stuck' || state === 'paused' || state === 'manual',
  );
  if (stuck !== undefined && 'reason' in stuck) {
    const reason = { stuck: 'UpdateStuck', paused: 'UpdatePaused', manual: 'UpdateManual' }[
      stuck.state as 'stuck'
    ];
    return { type, status: 'False', reason, message: stuck.reason };
  }
  if (nats !== undefined) {
    const ready = nats.pods.filter((pod) => pod.ready).length;
    if (ready < nats.servers) {
      const message = `${ready} of ${pluralize(nats.servers, 'NATS server')} ready`;
      return { type, status: 'True', reason: 'NatsStarting', message };
    }
    if (nats.rollout.state !== 'done') {
      return { type, status: 'True', reason: 'NatsUpdating', message: nats.rollout.reason };
    }
  }
  for (const { pool, desired, replicas, pods, rollout, step } of pools) {
    const where = pools.length > 1 ? `pool ${pool.name}: ` : '';
    if (rollout.state !== 'done') {
      const message = step === undefined ? ('reason' in rollout ? rollout.reason : '') : stepText(step);
      return { type, status: 'True', reason: 'Updating', message: where + message };
    }
    if (replicas > desired || pods.length > desired) {
      const message = `${where}from ${pods.length} brokers down to ${desired}${step === undefined ? '' : `: ${stepText(step)}`}`;
      return { type, status: 'True', reason: 'ScalingDown', message };
    }
    const ready = pods.filter((pod) => pod.ready).length;
    if (ready < desired) {
      const message = `${where}${ready} of ${pluralize(desired, 'broker')} ready`;
      return { type, status: 'True', reason: 'Starting', message };
    }
  }
  for (const { pool, desired, unsettled } of pools) {
    if (unsettled === undefined || desired === 0) continue;
    const where = pools.length > 1 ? `pool ${pool.name}: ` : '';
    return { type, status: 'True', reason: 'ShardsMoving', message: where + withoutCounts(unsettled) };
  }
  if (placement.pending !== undefined) {
    return { type, status: 'True', reason: 'Placing', message: placement.pending };
  }
  if (leaving.length > 0) {
    const message = `pool ${formatList(leaving)} was removed from the spec, and will be deleted when it is empty`;
    return { type, status: 'True', reason: 'PoolEmptying', message };
  }
  if (rotating !== undefined) {
    const message = `rotating the credentials of NATS: ${rotating}`;
    return { type, status: 'True', reason: 'NatsRotating', message };
  }
  if (input.expanding.length > 0) {
    const message = `waiting for ${formatList(input.expanding)} to reach nats.managed.volume.size; see kubectl describe pvc`;
    return { type, status: 'True', reason: 'VolumesExpanding', message };
  }
  return { type, status: 'False', reason: 'Complete', message: 'the cluster matches the spec' };
}

/** Removes the shard counts, which are volatile. */
function withoutCounts(unsettled: string): string {
  return unsettled.replace(/^\d+ of \d+/, 'some');
}

function stepText(step: NonNullable<PoolPlan['step']>): string {
  // The remaining work is volatile, and is reported in status.pools[].drain.
  return step.step === 'wait' && !step.held ? step.reason.replace(/: \d.*$/, '') : step.reason;
}
