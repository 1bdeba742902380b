import { create } from '@bufbuild/protobuf';
import type { Cluster } from '../../../cluster/cluster.ts';
import { poolOf } from '../../../core/placement/pools.ts';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { Log } from '../../../log/log.ts';
import { milliseconds } from '../../../wire/codec/milliseconds.ts';
import type {
  ListShardsRequest,
  ListShardsResponse,
  ShardView,
} from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import {
  Admin,
  ListShardsRequestSchema,
  ListShardsResponseSchema,
  ShardViewSchema,
} from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { OwnerView } from '../../owner/view.ts';
import { callAll } from '../../rpc/call-all.ts';
import { rpcMethodOf } from '../../rpc/method.ts';
import type { BrokerRpc } from '../../rpc/broker-rpc.ts';
import type { Router } from '../../rpc/router.ts';
import type { ShardManager } from '../../shards/shard-manager.ts';
import type { BrokerStatus } from './status.ts';

interface ShardsBroker {
  readonly id: string;
  readonly router: Router;
  readonly cluster: Cluster;
  readonly log: Log;
  readonly owners: readonly OwnerView[];
  readonly shards: ShardManager;
  readonly shardMap: ShardMap;
  stalled(shard: number): boolean;
}

/** The shards of the cluster, as their owners describe them. */
export class ShardViews {
  private readonly broker: ShardsBroker;
  private readonly status: BrokerStatus;
  private readonly rpc: BrokerRpc<ListShardsRequest, ListShardsResponse>;

  constructor(broker: ShardsBroker, status: BrokerStatus) {
    this.broker = broker;
    this.status = status;
    this.rpc = broker.router.defineBrokerRpc(rpcMethodOf(Admin.method.listShards), (_request, done) =>
      done(undefined, create(ListShardsResponseSchema, { shards: this.local() })),
    );
  }

  /**
   * Lists every shard, including those without an owner. A moving shard is described by the owner with the highest
   * epoch.
   */
  async list(): Promise<ListShardsResponse> {
    const { broker } = this;
    const responses = await callAll(this.rpc, create(ListShardsRequestSchema));
    const reported = responses.flatMap(({ response }) => response?.shards ?? []);
    const shards = Array.from({ length: broker.shards.count }, (_, shard) => {
      const views = reported.filter((view) => view.shard === shard).sort((a, b) => Number(b.epoch - a.epoch));
      return views[0] ?? this.ownerless(shard);
    });
    const { pools } = broker.shardMap.layout;
    for (const view of shards) {
      view.assigned = broker.cluster.assigned(view.shard)?.broker ?? '';
      view.pinned = broker.cluster.pinned(view.shard) ?? '';
      view.pool = poolOf(pools, view.shard)?.name ?? '';
    }
    return create(ListShardsResponseSchema, { shards });
  }

  /** The shards that this broker serves. */
  local(): ShardView[] {
    const { broker, status } = this;
    return broker.owners.map(({ shard, state, begunAt }) => {
      const { first, last, bytes } = broker.log.extent(shard);
      return create(ShardViewSchema, {
        shard,
        owner: broker.id,
        epoch: BigInt(state.epoch.counter),
        firstSequence: BigInt(first),
        lastSequence: BigInt(last),
        lag: BigInt(Math.max(0, last - state.sequence)),
        bytes: BigInt(bytes),
        tasks: BigInt(state.tasks.count),
        mailboxes: BigInt(state.mailboxes.countedSize),
        tasksPerSecond: status.shardRate(shard),
        outbox: BigInt(state.outbox.size),
        assigned: broker.cluster.assigned(shard)?.broker ?? '',
        pinned: broker.cluster.pinned(shard) ?? '',
        stalled: broker.stalled(shard),
        ownedSinceMs: milliseconds(begunAt),
      });
    });
  }

  /** Describes a shard for which no broker has responded, from the metadata and the log. */
  private ownerless(shard: number): ShardView {
    const { broker } = this;
    const claim = broker.cluster.claim(shard);
    const { first, last, bytes } = broker.log.extent(shard);
    return create(ShardViewSchema, {
      shard,
      owner: claim?.broker ?? '',
      epoch: BigInt(claim?.epoch.counter ?? 0),
      firstSequence: BigInt(first),
      lastSequence: BigInt(last),
      bytes: BigInt(bytes),
    });
  }
}
