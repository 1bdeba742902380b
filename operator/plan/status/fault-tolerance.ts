import type { Failure } from '../../api/status.ts';
import { rolloutsOf } from './input.ts';
import type { ConditionInput } from './input.ts';
import { formatList } from '../format.ts';
import type { Durability } from '../nats/durability.ts';
import { durabilityOf } from '../nats/durability.ts';
import { colocatedServers, toleratedLosses } from '../nats/spread.ts';
import { byNode } from '../nodes.ts';
import type { ConditionResult } from './merge-conditions.ts';

/** The failures that lose no acknowledged task. A stronger setting counts only when every pod runs with it. */
export function survivedFailures(input: ConditionInput): Failure[] {
  const { spec, status } = input.cluster;
  const configured = configuredFailures(durabilityOf(spec)).filter(
    (failure) => failure !== 'NatsVolumeLoss' || keepsQuorum(input),
  );
  if (rolloutsOf(input).every(({ state }) => state === 'done')) return configured;
  const { survives = ['BrokerLoss'] } = status;
  return configured.filter((failure) => survives.includes(failure));
}

function configuredFailures({ replicas, storage, sync }: Durability): Failure[] {
  const failures: Failure[] = ['BrokerLoss'];
  if (storage === 'file') failures.push('NatsRestart');
  if (replicas >= 3) failures.push('NatsVolumeLoss');
  if (storage === 'file' && sync === 'always') failures.push('PowerFailure');
  return failures;
}

/** Whether every stream keeps its quorum if one more node fails. The nodes of external servers are unknown. */
function keepsQuorum({ cluster, nats }: ConditionInput): boolean {
  if (nats === undefined) return true;
  const ready = nats.pods.filter((pod) => pod.ready);
  const mostOnOneNode = Math.max(1, ...[...byNode(ready).values()].map(({ length }) => length));
  return nats.servers - ready.length + mostOnOneNode <= toleratedLosses(cluster);
}

/** Present only if NATS stores in files, but acknowledges before it flushes them. */
export function powerFailureUnsafe({ cluster }: ConditionInput): ConditionResult | undefined {
  const { spec, metadata } = cluster;
  const { storage, sync } = durabilityOf(spec);
  if (storage === 'memory' || sync === 'always') return undefined;
  const first = spec.nats.external === undefined ? '' : 'give the NATS servers sync_interval: always, and ';
  const message =
    `spec.durability.sync is interval, so a power failure loses acknowledged tasks; to keep them, ${first}run: ` +
    `kubectl patch brokercluster ${metadata.name} -n ${metadata.namespace} --type merge ` +
    `-p '{"spec":{"durability":{"sync":"always"}}}'`;
  return { type: 'PowerFailureUnsafe', status: 'True', reason: 'SyncInterval', message };
}

/** Whether one node has too many NATS servers; undefined unless managed servers replicate the tasks. */
export function natsColocated({ cluster, nats }: ConditionInput): ConditionResult | undefined {
  if (nats === undefined || toleratedLosses(cluster) === 0) return undefined;
  const type = 'NatsColocated';
  const shared = colocatedServers(cluster, nats.pods).map(
    (pods) => `${formatList(pods.map(({ name }) => name))} share node ${pods[0]?.node ?? ''}`,
  );
  if (shared.length === 0)
    return {
      type,
      status: 'False',
      reason: 'Apart',
      message: 'no node has enough NATS servers to break the quorum',
    };
  const message =
    `${shared.join('; ')}: if that node fails, no task is accepted; add or uncordon a node, and if no server ` +
    'moves there within minutes, delete one of these pods';
  return { type, status: 'True', reason: 'SharedNode', message };
}
