import type { Cluster } from '../../cluster/cluster.ts';
import { resolveRules } from '../../core/placement/requested-rules.ts';
import type { RequestedRules } from '../../core/placement/rules.ts';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import { succeeded } from '../../std/done.ts';
import type { PlacementDocument } from '../../wire/documents/placement-document.ts';

interface PlacementBroker {
  readonly cluster: Cluster;
  readonly shardMap: ShardMap;
}

/** The pools with their broker counts, and the rules that assign mailboxes to pools. */
export function placementOf({ cluster, shardMap }: PlacementBroker): PlacementDocument {
  const { pools, rules } = cluster.layout() ?? shardMap.layout;
  const members = cluster.members();
  return {
    ...rules,
    pools: pools.map(({ name, first, shards }) => ({
      name,
      firstShard: first,
      shards,
      brokers: members.filter(({ pool }) => pool === name).length,
    })),
  };
}

/**
 * Replaces the placement rules, and returns the new placement. `requested.version` is the version to replace.
 *
 * @throws HubError `invalid` if the rules name an unknown pool, `aborted` if they were changed in the meantime.
 */
export async function changePlacement(
  broker: PlacementBroker,
  requested: RequestedRules,
): Promise<PlacementDocument> {
  const rules = resolveRules(requested, placementOf(broker).pools);
  await succeeded((done) => broker.cluster.place(rules, done));
  return placementOf(broker);
}
