import type { Broker } from '../broker/broker.ts';
import type { PartialResponses, ShardRpc } from '../broker/rpc/router.ts';
import type { Done } from '../std/done.ts';

/** Calls the owners of all shards that may hold tasks of the qualified mailbox, or of any mailbox if it is ''. */
export function callOwnersOf<Request, Response>(
  broker: Broker,
  mailbox: string,
  rpc: ShardRpc<Request, Response>,
  request: Request,
  done: Done<PartialResponses<Response>>,
): void {
  // If a mailbox has moved or is partitioned, its tasks may be in any shard.
  if (mailbox === '' || !broker.shardMap.neverHadRules) return rpc.callAvailable(request, done);
  rpc.call(broker.shardOf(mailbox), request, (error, response) =>
    error ? done(error, undefined) : done(undefined, { responses: [response], missingPools: [] }),
  );
}
