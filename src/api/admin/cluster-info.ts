import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import { requireOperation } from '../../auth/operations.ts';
import type { Broker } from '../../broker/broker.ts';
import { shardUnavailable } from '../../broker/rpc/unavailable.ts';
import { checkQualified } from '../../core/namespace.ts';
import type {
  DescribeClusterResponse,
  LocateResponse,
  MailboxPart,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  DescribeClusterResponseSchema,
  LocateResponseSchema,
  MailboxPartSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { durabilityOf } from '../tasks/durability.ts';
import { MemberViews } from './members.ts';
import type { BrokerStatus } from './status.ts';

/** Tells callers about the brokers of the cluster, and which broker owns a mailbox. */
export class ClusterInfo {
  private readonly broker: Broker;
  private readonly members: MemberViews;
  private readonly logKind: string;

  constructor(broker: Broker, status: BrokerStatus, logKind: string) {
    this.broker = broker;
    this.members = new MemberViews(broker, () => status.view());
    this.logKind = logKind;
  }

  /** Describes the cluster. Callers outside the default namespace see no load, because it includes other namespaces. */
  async describe(caller: Caller): Promise<DescribeClusterResponse> {
    const { broker, members } = this;
    requireOperation(caller, 'describeCluster');
    return create(DescribeClusterResponseSchema, {
      log: this.logKind,
      durability: durabilityOf(broker.log.durability),
      shards: broker.shards.count,
      brokers: caller.names.isDefault ? await members.views() : members.addresses(),
      broker: broker.id,
    });
  }

  /** Returns the owner of each partition of a mailbox that the caller may publish to or read. */
  locate(mailbox: string, caller: Caller): LocateResponse {
    checkQualified(mailbox, 'mailbox');
    if (!caller.permissions.mayPublishTo(mailbox))
      caller.require({ verb: 'read', resource: mailbox }, 'mailbox');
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
    const shard = broker.shardOf(mailbox);
    const owner = broker.shards.owner(shard) ? broker.id : cluster.claim(shard)?.broker;
    if (owner === undefined) throw shardUnavailable(shard, cluster);
    const address = cluster.members().find(({ id }) => id === owner)?.address ?? '';
    return create(MailboxPartSchema, { mailbox, shard, broker: owner, address });
  }
}
