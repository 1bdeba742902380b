import type { Log } from '../../../log/log.ts';
import type { Clock } from '../../../std/clock.ts';
import { toHubError } from '../../../std/errors.ts';
import { SharedResults } from '../../../std/shared-results.ts';
import type { NatsConnectionState } from '../../../wire/documents/nats-connection.ts';
import { NatsConnectionSchema } from '../../../wire/documents/nats-connection.ts';
import { callAll } from '../../rpc/call-all.ts';
import { json, nothing } from '../../rpc/method.ts';
import type { BrokerResponse, BrokerRpc } from '../../rpc/broker-rpc.ts';
import type { Router } from '../../rpc/router.ts';
import type { ShardManager } from '../../shards/shard-manager.ts';

/** The timeout for each broker, in milliseconds. */
const TIMEOUT_MS = 1000;
/** How long callers share a report, from the start of its collection, in milliseconds. */
const CACHE_MS = 1000;

/** Describes NATS as the brokers of the cluster see it. It makes no request to JetStream. */
export class NatsStatus {
  private readonly options: NatsStatusOptions;
  private readonly rpc: BrokerRpc<undefined, NatsConnectionState> | undefined;
  private readonly reports: SharedResults<NatsReport>;
  /** The last known number of reconnects of each member. */
  private reconnects: ReadonlyMap<string, number> = new Map();

  constructor(options: NatsStatusOptions) {
    const { broker, natsConnection } = options;
    this.options = options;
    this.reports = new SharedResults(options.clock, CACHE_MS);
    this.rpc =
      natsConnection &&
      broker.router.defineBrokerRpc(
        {
          name: 'DescribeNatsConnection',
          request: nothing,
          response: json('state of the connections to NATS', NatsConnectionSchema),
        },
        (_request, done) =>
          void natsConnection().then(
            // A connection to a frozen server stays open for a while, but heartbeats stop returning at once.
            (state) =>
              done(undefined, broker.isIsolated ? { connected: false, reconnects: state.reconnects } : state),
            (error: unknown) => done(toHubError(error), undefined),
          ),
      );
  }

  /** Asks all brokers, unless a recent report can be shared. */
  async describe(): Promise<NatsReport> {
    const { rpc } = this;
    return rpc ? await this.reports.get('', () => this.collect(rpc)) : { connections: [] };
  }

  private async collect(rpc: BrokerRpc<undefined, NatsConnectionState>): Promise<NatsReport> {
    const responses = await callAll(rpc, undefined, TIMEOUT_MS);
    const connections = responses.map((response) => this.connectionOf(response));
    this.reconnects = new Map(connections.map(({ broker, reconnects }) => [broker, reconnects]));
    const own = connections.find(({ broker }) => broker === this.options.broker.id);
    // Without a connection, the log's view of its streams is outdated.
    return own?.connected === true ? { connections, streams: this.streams() } : { connections };
  }

  private connectionOf({ broker, response }: BrokerResponse<NatsConnectionState>): BrokerConnection {
    if (response) return { broker, ...response, responding: true };
    return { broker, connected: false, reconnects: this.reconnects.get(broker) ?? 0, responding: false };
  }

  private streams(): StreamCounts {
    const { log, shards } = this.options.broker;
    const streams = Array.from({ length: shards.count }, (_, shard) => log.replication?.(shard));
    return {
      total: streams.length,
      withoutLeader: streams.filter((stream) => stream?.available === false).length,
      withLaggingReplicas: streams.filter((stream) => stream?.available === true && stream.behind > 0).length,
      replicas: log.copies ?? 1,
    };
  }
}

interface NatsStatusBroker {
  readonly id: string;
  readonly router: Router;
  readonly log: Log;
  readonly shards: ShardManager;
  readonly isIsolated: boolean;
}

/** The dependencies of a {@link NatsStatus}. */
export interface NatsStatusOptions {
  readonly broker: NatsStatusBroker;
  readonly clock: Clock;
  /** Returns the state of this broker's connections. `undefined` without NATS. */
  readonly natsConnection?: (() => Promise<NatsConnectionState>) | undefined;
}

/** The state of NATS. */
export interface NatsReport {
  /** One for each broker, sorted by id. Empty without NATS. */
  readonly connections: BrokerConnection[];
  /** Absent without NATS, and while this broker is not connected. */
  readonly streams?: StreamCounts;
}

interface BrokerConnection extends NatsConnectionState {
  readonly broker: string;
  /** False if the broker could not be asked. It then counts as not connected. */
  readonly responding: boolean;
}

/** The streams of the shards, as of the log's last check of each. */
interface StreamCounts {
  readonly total: number;
  readonly withoutLeader: number;
  readonly withLaggingReplicas: number;
  /** The configured number of replicas of each stream. */
  readonly replicas: number;
}
