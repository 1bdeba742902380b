import type { Placement } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { readRules } from '../../wire/native/placement.ts';

/** Placement as JSON: the document that `placement set` accepts, and the pools. */
export function placementView(placement: Placement) {
  const rules = readRules(placement);
  const pools = placement.pools.map(({ name, firstShard, shards, brokers }) => ({
    name,
    firstShard,
    shards,
    brokers,
  }));
  return { ...rules, pools };
}
