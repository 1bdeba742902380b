import type { Log } from '../../../log/log.ts';
import { limitKeyOf, RESERVED_SHARE } from '../../../log/log.ts';
import type { Capacity } from '../../../wire/documents/capacity.ts';

/** How near the fullest of these shards is to refusing tasks for lack of storage; `undefined` if no limit is known. */
export function logFill(log: Log, shards: readonly { readonly shard: number }[]): Capacity['logFill'] {
  const { reachedLimit } = log;
  if (reachedLimit !== undefined) return { share: 1, limit: reachedLimit };
  return shards
    .map(({ shard }) => log.usage(shard))
    .filter(({ limit }) => limit < Infinity)
    .map((usage) => {
      const room = usage.limit * (1 - RESERVED_SHARE);
      return { share: usage.taken < room ? Math.max(0, usage.taken / room) : 1, limit: limitKeyOf(usage) };
    })
    .sort((a, b) => b.share - a.share)[0];
}
