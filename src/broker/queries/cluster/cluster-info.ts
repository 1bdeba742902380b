import { create } from '@bufbuild/protobuf';
import type { Cluster, Departure, Member } from '../../../cluster/cluster.ts';
import { heldLevelOf } from '../../../cluster/held-level.ts';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { Log } from '../../../log/log.ts';
import { milliseconds } from '../../../wire/codec/milliseconds.ts';
import type {
  BrokerView,
  DescribeClusterRequest,
  DescribeClusterResponse,
  LocateResponse,
  LostBroker,
  MailboxPart,
} from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  BrokerViewSchema,
  DescribeClusterRequestSchema,
  DescribeClusterResponseSchema,
  LocateResponseSchema,
  LostBrokerSchema,
  MailboxPartSchema,
} from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { lossField } from '../../../wire/native/store-loss.ts';
import { durabilityOf } from '../../ingress/durability.ts';
import { callAll } from '../../rpc/call-all.ts';
import { message } from '../../rpc/method.ts';
import type { BrokerRpc } from '../../rpc/broker-rpc.ts';
import type { Router } from '../../rpc/router.ts';
import { shardUnavailable } from '../../rpc/unavailable.ts';
import type { ShardManager } from '../../shards/shard-manager.ts';
import { LIST_DEPARTURES, lostBrokers } from './lost-brokers.ts';
import type { BrokerStatus } from './status.ts';

interface InfoBroker {
  readonly id: string;
  readonly router: Router;
  readonly cluster: Cluster;
  readonly log: Log;
  readonly shards: ShardManager;
  readonly shardMap: ShardMap;
}

/** The timeout for each broker, in milliseconds. A broker that misses it is described from its last heartbeat. */
const TIMEOUT_MS = 1000;

/** Describes the brokers of the cluster, and which broker owns a mailbox. */
export class ClusterInfo {
  private readonly broker: InfoBroker;
  private readonly rpc: BrokerRpc<DescribeClusterRequest, BrokerView>;
  private readonly departures: BrokerRpc<undefined, readonly Departure[]>;
  private readonly status: BrokerStatus;
  private readonly logKind: string;

  constructor(broker: InfoBroker, status: BrokerStatus, logKind: string) {
    this.broker = broker;
    this.rpc = broker.router.defineBrokerRpc(
      {
        name: 'DescribeBroker',
        request: message(DescribeClusterRequestSchema),
        response: message(BrokerViewSchema),
      },
      (_request, done) => done(undefined, create(BrokerViewSchema, status.view())),
    );
    this.departures = broker.router.defineBrokerRpc(LIST_DEPARTURES, (_request, done) =>
      done(undefined, broker.cluster.departures()),
    );
    this.status = status;
    this.logKind = logKind;
  }

  /** Describes the cluster. Without `withLoad`, no other broker is asked, and no loss is shown. */
  async describe(withLoad: boolean): Promise<DescribeClusterResponse> {
    const { broker } = this;
    const [brokers, lost] = withLoad
      ? await Promise.all([this.views(), this.lost()])
      : [this.addresses(), []];
    return create(DescribeClusterResponseSchema, {
      log: this.logKind,
      durability: durabilityOf(broker.log.durability),
      shards: broker.shards.count,
      brokers,
      lostBrokers: lost,
      broker: broker.id,
      featureLevel: broker.cluster.level,
      heldLevel: heldLevelOf(broker.cluster.members()) ?? 0,
      ...(withLoad && lossField(this.status.loss)),
    });
  }

  /** Returns the owner of each partition of a mailbox. */
  locate(mailbox: string): LocateResponse {
    const { shardMap } = this.broker;
    const parts = shardMap.partitions(mailbox).map((partition) => this.locatePartition(partition));
    const { shard, broker, address } = parts[0]!;
    return create(LocateResponseSchema, {
      pool: shardMap.locate(mailbox).pool,
      shard,
      broker,
      address,
      parts: parts.length > 1 ? parts : [],
    });
  }

  /** All brokers, sorted by id. */
  private async views(): Promise<BrokerView[]> {
    const request = create(DescribeClusterRequestSchema);
    const responses = await callAll(this.rpc, request, TIMEOUT_MS);
    const reported = new Map(responses.map(({ broker, response }) => [broker, response]));
    return this.broker.cluster.members().map((member) => this.viewOf(member, reported.get(member.id)));
  }

  private async lost(): Promise<LostBroker[]> {
    const responses = await callAll(this.departures, undefined, TIMEOUT_MS);
    const observed = responses.flatMap(({ response }) => response ?? []);
    return lostBrokers(observed, (id) => this.broker.cluster.isLive(id)).map(({ id, heardAt }) =>
      create(LostBrokerSchema, { id, lastHeartbeatAtMs: milliseconds(heardAt) }),
    );
  }

  /** Addresses and versions only, without load metrics, which would include other namespaces. */
  private addresses(): BrokerView[] {
    return this.broker.cluster
      .members()
      .map(({ id, address, version, level, draining }) =>
        create(BrokerViewSchema, { id, address, version, level, draining }),
      );
  }

  private viewOf(member: Member, reported: BrokerView | undefined): BrokerView {
    const { cluster, shards } = this.broker;
    const { id, address, version, level, joinedAt, draining, pool } = member;
    const report = cluster.loadReport(id);
    let served = 0;
    for (let shard = 0; shard < shards.count; shard++) if (cluster.claim(shard)?.broker === id) served++;
    const known = {
      id,
      version,
      level,
      shards: served,
      sessions: report?.sessions ?? 0,
      agents: report?.agents ?? 0,
      tasksPerSecond: report?.tasksPerSecond ?? 0,
      load: report?.loadScore ?? 0,
      draining,
      cutOff: true,
      stalledShards: 0,
      startedAtMs: milliseconds(joinedAt),
    };
    return create(BrokerViewSchema, { ...(reported ?? known), address, pool });
  }

  private locatePartition(mailbox: string): MailboxPart {
    const { broker } = this;
    const { cluster } = broker;
    const shard = broker.shardMap.shardOf(mailbox);
    const owner = broker.shards.owner(shard) ? broker.id : cluster.claim(shard)?.broker;
    if (owner === undefined) throw shardUnavailable(shard, cluster);
    const address = cluster.members().find(({ id }) => id === owner)?.address ?? '';
    return create(MailboxPartSchema, { mailbox, shard, broker: owner, address });
  }
}
