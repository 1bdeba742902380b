import { create } from '@bufbuild/protobuf';
import type {
  DescribeClusterResponse,
  LocateResponse,
  MailboxPart,
} from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  DescribeClusterResponseSchema,
  LocateResponseSchema,
  MailboxPartSchema,
} from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Broker } from '../../broker.ts';
import { durabilityOf } from '../../ingress/durability.ts';
import { shardUnavailable } from '../../rpc/unavailable.ts';
import { MemberViews } from './members.ts';
import type { BrokerStatus } from './status.ts';

type InfoBroker = Pick<Broker, 'id' | 'router' | 'cluster' | 'log' | 'shards' | 'shardMap'>;

/** Describes the brokers of the cluster, and which broker owns a mailbox. */
export class ClusterInfo {
  private readonly broker: InfoBroker;
  private readonly members: MemberViews;
  private readonly logKind: string;

  constructor(broker: InfoBroker, status: BrokerStatus, logKind: string) {
    this.broker = broker;
    this.members = new MemberViews(broker, () => status.view());
    this.logKind = logKind;
  }

  /** Describes the cluster. Without `withLoad`, no other broker is asked. */
  async describe(withLoad: boolean): Promise<DescribeClusterResponse> {
    const { broker, members } = this;
    return create(DescribeClusterResponseSchema, {
      log: this.logKind,
      durability: durabilityOf(broker.log.durability),
      shards: broker.shards.count,
      brokers: withLoad ? await members.views() : members.addresses(),
      broker: broker.id,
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
