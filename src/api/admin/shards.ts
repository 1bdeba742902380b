import { create } from '@bufbuild/protobuf';
import type { Broker } from '../../broker/broker.ts';
import { rpcMethodOf } from '../../broker/rpc/method.ts';
import type { BrokerRpc } from '../../broker/rpc/router.ts';
import { poolOf } from '../../core/placement/pools.ts';
import { HubError } from '../../std/errors.ts';
import type {
  ListShardsRequest,
  ListShardsResponse,
  MoveShardRequest,
  MoveShardResponse,
  ShardView,
  UnpinShardRequest,
  UnpinShardResponse,
} from '../../wire/gen/agenthub/v1/admin_pb.ts';
import {
  Admin,
  ListShardsRequestSchema,
  ListShardsResponseSchema,
  MoveShardResponseSchema,
  ShardViewSchema,
  UnpinShardResponseSchema,
} from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { succeeded } from '../../std/done.ts';
import { milliseconds } from '../../wire/codec/milliseconds.ts';
import { callAll } from '../../broker/rpc/call-all.ts';
import type { BrokerStatus } from './status.ts';

/** The shards of the cluster, as their owners describe them. */
export class ShardViews {
  private readonly broker: Broker;
  private readonly status: BrokerStatus;
  private readonly rpc: BrokerRpc<ListShardsRequest, ListShardsResponse>;

  constructor(broker: Broker, status: BrokerStatus) {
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
      return views[0] ?? this.unserved(shard);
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
        mailboxes: BigInt(state.mailboxes.size),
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
  private unserved(shard: number): ShardView {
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

/** Moves a shard to another broker and pins it there. A broker is named by its id or a unique prefix of it. */
export async function moveShard(
  { cluster, shards }: Broker,
  { shard, broker: name }: MoveShardRequest,
): Promise<MoveShardResponse> {
  checkShard(shard, shards.count);
  if (name === '') throw new HubError('invalid', 'broker must not be empty', { field: 'broker' });
  const ids = cluster.members().map(({ id }) => id);
  const named = ids.includes(name) ? [name] : ids.filter((id) => id.startsWith(name));
  const [broker] = named;
  if (broker === undefined || named.length > 1) {
    const which = broker === undefined ? 'there is no broker' : 'several brokers have ids that begin with';
    throw new HubError('not_found', `${which} ${name}; there are ${ids.join(', ')}`, { field: 'broker' });
  }
  await succeeded((done) => cluster.move(shard, broker, done));
  return create(MoveShardResponseSchema, { broker });
}

/** Removes the pin from a shard, so that any broker may own it again. */
export async function unpinShard(
  { cluster, shards }: Broker,
  { shard }: UnpinShardRequest,
): Promise<UnpinShardResponse> {
  checkShard(shard, shards.count);
  const broker = cluster.pinned(shard) ?? '';
  await succeeded((done) => cluster.unpin(shard, done));
  return create(UnpinShardResponseSchema, { broker });
}

function checkShard(shard: number, shards: number): void {
  if (shard >= shards) {
    throw new HubError('invalid', `shard must be less than ${shards}`, { field: 'shard' });
  }
}
