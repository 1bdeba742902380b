import { plan } from '../../../operator/plan/plan.ts';
import { desiredRules } from '../../../operator/plan/pools/placement.ts';
import { templateRevision } from '../../../operator/plan/pools/pool.ts';
import { secretReferences } from '../../../operator/plan/resources/secrets.ts';
import { find } from '../../../operator/plan/snapshot.ts';
import type { Snapshot } from '../../../operator/plan/snapshot.ts';
import type { PodView } from '../../../operator/plan/pod-view.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-level.ts';
import { brokerReports, cluster, newClusterSnapshot, pod, shard } from './support.ts';

const SHARDS = 16;
/** Unless a test sets another number. */
const BROKERS = 3;

/** The snapshot after a user has set this spec, and has created its Secrets. */
export function withSpec(snapshot: Snapshot, spec: object): Snapshot {
  const changed = { ...cluster({ replicas: BROKERS, ...spec }), status: snapshot.cluster.status };
  const secrets = { ...snapshot.secrets };
  for (const { name, keys } of secretReferences(changed))
    secrets[name] = { keys: [...keys, ...(secrets[name]?.keys ?? [])], fingerprint: name };
  return { ...snapshot, cluster: changed, secrets };
}

/** The snapshot `ms` after the operator has applied its objects and written the status. No pod changes. */
export function reconciled(snapshot: Snapshot, ms = 0): Snapshot {
  const { apply, status } = plan(snapshot);
  return { ...snapshot, now: snapshot.now + ms, children: apply, cluster: { ...snapshot.cluster, status } };
}

/** A cluster that matches its spec. Pod `n` of each StatefulSet runs on `node-n`. */
export function runningCluster(spec: object = {}): Snapshot {
  const empty = newClusterSnapshot(cluster(spec));
  const kinds = Object.fromEntries(Object.keys(empty.kinds).map((kind) => [kind, true])) as never;
  const created = reconciled(withSpec({ ...empty, kinds, issuer: 'https://kubernetes.example' }, spec));
  const podsOf = (suffix: string, firstShard = 0): PodView[] => {
    const set = find(created.children, 'StatefulSet', `hub-${suffix}`);
    const length = set?.spec?.replicas ?? 0;
    return Array.from({ length }, (_, ordinal) => {
      const name = `hub-${suffix}-${ordinal}`;
      const shards = Array.from({ length: SHARDS }, (_, at) => shard(firstShard + at)).filter(
        (_, at) => at % length === ordinal,
      );
      const reports = brokerReports(name, { shards, featureLevel: FEATURE_LEVEL });
      return pod(ordinal, {
        name,
        uid: name,
        node: `node-${ordinal}`,
        revision: templateRevision(set)!,
        reports,
      });
    });
  };
  const pools = created.cluster.spec.pools.map(({ name }, at) => ({
    name,
    firstShard: at * SHARDS,
    shards: SHARDS,
    brokers: 1,
  }));
  return reconciled({
    ...created,
    pods: Object.fromEntries(pools.map(({ name, firstShard }) => [name, podsOf(name, firstShard)])),
    natsPods: podsOf('nats'),
    placement: { version: 1, defaultPool: 'default', rules: desiredRules(created.cluster) as never, pools },
  });
}

/** Changes the brokers of the default pool. */
export function withBrokers(
  snapshot: Snapshot,
  change: (pod: PodView) => Partial<PodView> | false,
): Snapshot {
  const pods = snapshot.pods['default']!.map((each) => ({ ...each, ...change(each) }));
  return { ...snapshot, pods: { ...snapshot.pods, default: pods } };
}

/** Changes the NATS servers. */
export function withServers(
  snapshot: Snapshot,
  change: (pod: PodView) => Partial<PodView> | false,
): Snapshot {
  return { ...snapshot, natsPods: snapshot.natsPods.map((each) => ({ ...each, ...change(each) })) };
}

/** A condition of the next status, as `<status> <reason>`. */
export function verdict(snapshot: Snapshot, type: string): string | undefined {
  const found = plan(snapshot).status.conditions?.find((each) => each.type === type);
  return found && `${found.status} ${found.reason}`;
}
