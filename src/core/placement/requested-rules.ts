import { invalid } from '../../std/errors.ts';
import type { Pool } from './pools.ts';
import type { PlacementRule, PlacementRules, RequestedRules } from './rules.ts';
import { MAX_SPREAD } from './rules.ts';

/**
 * The rules to store for a request. `spread: auto` becomes the number of shards of the rule's pool, at most
 * {@link MAX_SPREAD}. A pool's shards never change, so the same request always gives the same rules.
 *
 * @throws HubError `invalid` if the request names a pool that is not among `pools`.
 */
export function resolveRules(
  requested: RequestedRules,
  pools: readonly Pick<Pool, 'name' | 'shards'>[],
): PlacementRules {
  const shardsOf = (pool: string, field: string): number => {
    const found = pools.find(({ name }) => name === pool);
    if (found !== undefined) return found.shards;
    const known = pools.map(({ name }) => name).join(', ');
    throw invalid(
      field,
      `there is no pool ${pool}; there are ${known}. A pool is created by its first broker`,
    );
  };
  shardsOf(requested.defaultPool, 'placement.defaultPool');
  const rules = requested.rules.map((rule, index): PlacementRule => {
    const shards = shardsOf(rule.pool, `placement.rules[${index}].pool`);
    if (!('taskTypes' in rule)) return rule;
    const { spread, ...unsplit } = rule;
    if (spread === undefined) return unsplit;
    return { ...unsplit, spread: spread === 'auto' ? Math.min(shards, MAX_SPREAD) : spread };
  });
  return { ...requested, rules };
}
