import { create } from '@bufbuild/protobuf';
import type { Member } from '../../../cluster/cluster.ts';
import { milliseconds } from '../../../wire/codec/milliseconds.ts';
import type { BrokerView, DescribeClusterRequest } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { BrokerViewSchema, DescribeClusterRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Broker } from '../../broker.ts';
import { callAll } from '../../rpc/call-all.ts';
import { message } from '../../rpc/method.ts';
import type { BrokerRpc } from '../../rpc/router.ts';
import type { BrokerDescription } from './status.ts';

type MembersBroker = Pick<Broker, 'router' | 'cluster' | 'shards'>;

/** The timeout for each broker, in milliseconds. A broker that misses it is described from its last heartbeat. */
const TIMEOUT_MS = 1000;

/** The brokers of the cluster, as they describe themselves. */
export class MemberViews {
  private readonly broker: MembersBroker;
  private readonly rpc: BrokerRpc<DescribeClusterRequest, BrokerView>;

  constructor(broker: MembersBroker, describe: () => BrokerDescription) {
    this.broker = broker;
    this.rpc = broker.router.defineBrokerRpc(
      {
        name: 'DescribeBroker',
        request: message(DescribeClusterRequestSchema),
        response: message(BrokerViewSchema),
      },
      (_request, done) => done(undefined, create(BrokerViewSchema, describe())),
    );
  }

  /** All brokers, sorted by id. */
  async views(): Promise<BrokerView[]> {
    const request = create(DescribeClusterRequestSchema);
    const responses = await callAll(this.rpc, request, TIMEOUT_MS);
    const reported = new Map(responses.map(({ broker, response }) => [broker, response]));
    return this.broker.cluster.members().map((member) => this.viewOf(member, reported.get(member.id)));
  }

  /** Addresses and versions only, without load metrics, which would include other namespaces. */
  addresses(): BrokerView[] {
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
}
