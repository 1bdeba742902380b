import { parseMailbox } from '../../../src/core/mailbox-name.ts';
import { withoutPartition } from '../../../src/core/placement/rules.ts';
import type { HotShard } from '../autoscale/metrics.ts';
import { defaultPool } from '../context.ts';
import { formatList } from '../format.ts';
import type { PodView } from '../pod-view.ts';
import type { ConditionInput } from './input.ts';
import type { ConditionResult } from './merge-conditions.ts';
import { OUTAGE_AFTER_MS } from './shards-served.ts';

/** The maximum number of hot mailboxes in a message. */
const MAX_HOT_MAILBOXES = 5;

/** Whether autoscaling decides the number of brokers. */
export function scalingActive({ cluster, pools, foreignAutoscalers }: ConditionInput): ConditionResult {
  const type = 'ScalingActive';
  const { mode } = cluster.spec.autoscaling;
  if (mode === 'Manual') {
    return {
      type,
      status: 'False',
      reason: 'Manual',
      message: 'autoscaling.mode is Manual: replicas decides',
    };
  }
  if (mode === 'Auto' && foreignAutoscalers.length > 0) {
    const message =
      `HorizontalPodAutoscaler ${formatList(foreignAutoscalers)} sets spec.replicas, which is ignored in mode Auto: ` +
      'delete it, or set autoscaling.mode to Manual';
    return { type, status: 'True', reason: 'ForeignAutoscaler', message };
  }
  const unreported = pools.find(({ scale }) => scale?.limit === 'unknown');
  if (unreported !== undefined) {
    const message = `no broker of pool ${unreported.pool.name} has reported its load`;
    return { type, status: 'False', reason: 'CapacityUnknown', message };
  }
  const where = (name: string): string => (pools.length > 1 ? `${name}: ` : '');
  const reasons = pools.map(({ pool, scale }) => where(pool.name) + (scale?.history.reason ?? ''));
  return {
    type,
    status: 'True',
    reason: mode === 'Auto' ? 'Following' : 'Recommending',
    message: [...reasons, ...ignoredReplicasNote({ cluster, pools })].join('; '),
  };
}

/** Explains why `kubectl scale`, or replicas in the spec, has no effect while autoscaling decides. */
function ignoredReplicasNote({
  cluster,
  pools,
}: Pick<ConditionInput, 'cluster' | 'pools'>): readonly string[] {
  const { autoscaling, replicas } = cluster.spec;
  const own = pools.find(({ pool }) => pool.name === defaultPool(cluster).name);
  if (autoscaling.mode !== 'Auto' || own === undefined || own.desired === replicas) return [];
  return [
    `spec.replicas (${replicas}) is only the initial count: set minReplicas and maxReplicas, or autoscaling.mode to Manual`,
  ];
}

/** Whether brokers fail to report their load. */
export function capacityStale({ pools, now }: ConditionInput): ConditionResult {
  const type = 'CapacityStale';
  const stale = pools.flatMap(({ scale, pods }) => scale?.stale ?? unresponsive(pods, now));
  if (stale.length === 0) {
    return { type, status: 'False', reason: 'Fresh', message: 'every ready broker reports its load' };
  }
  const failures = pools
    .flatMap(({ pods }) => pods)
    .flatMap(({ name, reports }) =>
      stale.includes(name) && reports.failure !== undefined ? [reports.failure] : [],
    );
  const why = failures.length > 0 ? ` (${failures[0]})` : '';
  const message =
    `${formatList(stale)} did not respond to GET /capacity recently${why}: check that the operator can reach the HTTP port, including ` +
    'spec.networkPolicy.http; until then no broker is replaced or scaled down';
  return { type, status: 'True', reason: 'NoAnswer', message };
}

/** Ready brokers that have not responded to the operator for a while, or never. */
function unresponsive(pods: readonly PodView[], now: number): readonly string[] {
  return pods
    .filter(
      ({ ready, since, reports: { failure, receivedAt = since } }) =>
        ready && failure !== undefined && now - receivedAt > OUTAGE_AFTER_MS,
    )
    .map(({ name }) => name);
}

/** Whether the load of a single shard exceeds the target of a broker. */
export function shardHot({ cluster, pools }: ConditionInput): ConditionResult {
  const type = 'ShardHot';
  if (cluster.spec.autoscaling.mode === 'Manual') {
    const message = 'shards are not checked, because autoscaling.mode is Manual';
    return { type, status: 'False', reason: 'Manual', message };
  }
  const shards = pools.flatMap(({ scale }) => scale?.hot ?? []);
  const hot = shards.map(({ shard }) => String(shard));
  if (hot.length === 0) {
    return { type, status: 'False', reason: 'Even', message: 'no shard exceeds the target of one broker' };
  }
  const target = [...new Set(shards.map((shard) => shard.target))].join(' or ');
  const which = hot.length === 1 ? `shard ${hot[0]} alone has` : `shards ${formatList(hot)} each have`;
  const mailboxes = shards.flatMap(busiestMailbox).slice(0, MAX_HOT_MAILBOXES);
  const cause = mailboxes.length === 0 ? '' : ` (${mailboxes.join('; ')})`;
  const remedies = pools.flatMap(
    ({ pool, scale }) => scale?.hot.map((shard) => remedy(shard, pool.name)) ?? [],
  );
  const advice = [...new Set(remedies)].slice(0, MAX_HOT_MAILBOXES).join('; ');
  const message = `${which} more than ${target}${cause}, and more brokers don't help: ${advice}`;
  return { type, status: 'True', reason: 'AboveTarget', message };
}

function remedy({ mailbox }: HotShard, pool: string): string {
  const busiest = mailbox && parseMailbox(withoutPartition(mailbox.name));
  if (busiest?.kind !== 'capability')
    return 'give busy capabilities a rule with spread: auto, or busy agents a pool of their own';
  const rule = `{ taskTypes: ${JSON.stringify(busiest.taskType)}, spread: auto }`;
  return `make ${rule} the first rule of pool ${pool} in spec.pools (only serial keys then order its tasks)`;
}

function busiestMailbox({ shard, mailbox }: HotShard): readonly string[] {
  if (mailbox === undefined) return [];
  const namespace = mailbox.namespace === undefined ? '' : ` in namespace ${mailbox.namespace}`;
  return [`the busiest mailbox of shard ${shard} is ${JSON.stringify(mailbox.name)}${namespace}`];
}
