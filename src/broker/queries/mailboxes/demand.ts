import { z } from 'zod';
import type { PartitionLoad } from '../../../core/demand.ts';
import { demandOf } from '../../../core/demand.ts';
import { noBrokerMessage } from '../../../core/placement/pools.ts';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { Throttles } from '../../../core/throttles.ts';
import { promised } from '../../../std/done.ts';
import { HubError } from '../../../std/errors.ts';
import type { RpcMethod } from '../../rpc/method.ts';
import { json, text } from '../../rpc/method.ts';
import type { Router } from '../../rpc/router.ts';
import type { PartialResponses, ShardRpc } from '../../rpc/shard-rpc.ts';
import { readParts } from '../../scans/scan.ts';
import { ShardLoad } from '../../scans/shard-load.ts';
import type { Migrations } from '../migrations.ts';

interface DemandBroker {
  readonly router: Router;
  readonly migrations: Migrations;
  readonly shardMap: ShardMap;
  readonly throttles: () => Throttles;
}

/** Finds the demand of a mailbox in the whole cluster, for the autoscalers of its workers. */
export class MailboxDemand {
  readonly #broker: DemandBroker;
  readonly #rpc: ShardRpc<string, readonly PartitionLoad[]>;

  constructor(broker: DemandBroker) {
    this.#broker = broker;
    this.#rpc = broker.router.defineShardRpc(GET_LOADS, true, (mailbox, owners, done) => {
      const loads = owners.map((owner) => new ShardLoad(owner));
      const throttles = broker.throttles();
      done(
        undefined,
        readParts(loads, broker.shardMap, mailbox, (load, id) => load.forDemand(id, throttles)),
      );
    });
  }

  /** Rejects with `unavailable` if a partition can't be counted, because too low a number would remove workers. */
  async of(mailbox: string): Promise<number> {
    const broker = this.#broker;
    const { responses, missingPools } = await promised<PartialResponses<readonly PartitionLoad[]>>((done) =>
      broker.migrations.callOwnersOf(mailbox, this.#rpc, mailbox, done),
    );
    const { pool } = broker.shardMap.locate(mailbox);
    if (missingPools.includes(pool))
      throw new HubError('unavailable', noBrokerMessage(pool), { retryAfterMs: 1000 });
    return demandOf(responses.flat());
  }
}

const limitLoad = z.object({
  shared: z.string(),
  max: z.number(),
  perMs: z.number(),
  used: z.number(),
  perTask: z.number(),
});
const partitionLoad = z.object({
  isPaused: z.boolean(),
  running: z.number(),
  ready: z.number(),
  limits: z.array(limitLoad),
});

const GET_LOADS: RpcMethod<string, readonly PartitionLoad[]> = {
  name: 'GetPartitionLoads',
  request: text,
  response: json('partition loads', z.array(partitionLoad)),
};
