import { create } from '@bufbuild/protobuf';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import { promised } from '../../../std/done.ts';
import type { WatchTasksRequest, WatchTasksResponse } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  Broker as BrokerDescriptor,
  WatchTasksRequestSchema,
  WatchTasksResponseSchema,
} from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { rpcMethodOf } from '../../rpc/method.ts';
import type { Router } from '../../rpc/router.ts';
import type { ShardRpc } from '../../rpc/shard-rpc.ts';

/** Reads the task events of a mailbox from the owners of its partitions. */
export class TaskWatch {
  private readonly shardMap: ShardMap;
  private readonly rpc: ShardRpc<WatchTasksRequest, WatchTasksResponse>;

  constructor(router: Router, shardMap: ShardMap) {
    this.shardMap = shardMap;
    this.rpc = router.defineShardRpc(
      rpcMethodOf(BrokerDescriptor.method.watchTasks),
      true,
      (request, [owner], done) => done(undefined, owner.streams.watchBuffer.read(request)),
    );
  }

  /** Returns the events since the last call. Other watchers share the events, so callers must not modify them. */
  async read(request: WatchTasksRequest): Promise<WatchTasksResponse> {
    const { mailbox, after } = request;
    const { shardMap } = this;
    // The cursor is a list of `shard:position`, one for each shard with a partition of the mailbox.
    const positions = new Map(after.split(',').map((part) => part.split(':') as [string, string]));
    const shards = new Set(shardMap.partitions(mailbox).map((partition) => shardMap.shardOf(partition)));
    const responses = await Promise.all(
      [...shards].map(async (shard) => {
        // A shard that is missing from the cursor has received a partition since the last call.
        const position = after === '' ? '' : (positions.get(String(shard)) ?? 'none');
        const shardRequest = create(WatchTasksRequestSchema, { ...request, after: position });
        const response = await promised<WatchTasksResponse>((done) =>
          this.rpc.call(shard, shardRequest, done),
        );
        return { ...response, next: `${shard}:${response.next}` };
      }),
    );
    return create(WatchTasksResponseSchema, {
      events: responses.flatMap(({ events }) => events).sort((a, b) => Number(a.atMs - b.atMs)),
      next: responses.map(({ next }) => next).join(),
      incomplete: responses.some(({ incomplete }) => incomplete),
    });
  }
}
