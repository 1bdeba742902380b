import type { PlacementRules } from '../../core/placement/rules.ts';
import { succeeded } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';
import type { PlacementDocument } from '../../wire/documents/placement-document.ts';
import type { Broker } from '../broker.ts';

type PlacementBroker = Pick<Broker, 'cluster' | 'shardMap'>;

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
 * Replaces the placement rules, and returns the new placement. `rules.version` is the version that they replace.
 *
 * @throws HubError `invalid` if the rules name an unknown pool, `aborted` if they were changed in the meantime.
 */
export async function changePlacement(
  broker: PlacementBroker,
  rules: PlacementRules,
): Promise<PlacementDocument> {
  const known = placementOf(broker).pools.map(({ name }) => name);
  const check = (pool: string, field: string): void => {
    if (known.includes(pool)) return;
    const message = `${field}: there is no pool ${pool}; there are ${known.join(', ')}`;
    throw new HubError('invalid', `${message}. A pool is created by its first broker`, { field });
  };
  check(rules.defaultPool, 'placement.defaultPool');
  rules.rules.forEach(({ pool }, index) => check(pool, `placement.rules[${index}].pool`));
  await succeeded((done) => broker.cluster.place(rules, done));
  return placementOf(broker);
}
