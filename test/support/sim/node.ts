import { Api } from '../../../src/api/api.ts';
import { Broker } from '../../../src/broker/broker.ts';
import { SessionBalancer } from '../../../src/broker/balancing/session-balancer.ts';
import { WorkMeter } from '../../../src/broker/balancing/work-meter.ts';
import { BusPeers } from '../../../src/cluster/bus-peers.ts';
import { Links } from '../../../src/cluster/links.ts';
import { Membership } from '../../../src/cluster/membership.ts';
import type { AffinityMode } from '../../../src/core/placement/session-affinity.ts';
import type { WorkReport } from '../../../src/core/placement/shard-balancer.ts';
import type { SessionSettings } from '../../../src/api/sessions/session.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-level.ts';
import { Session } from '../../../src/api/sessions/session.ts';
import type { StreamSink } from '../../../src/api/sessions/subscription.ts';
import { Subscriptions } from '../../../src/api/sessions/subscriptions.ts';
import type { SessionAcceptor } from '../../../src/api/sessions/acceptor.ts';
import { Backpressure } from '../../../src/api/sessions/backpressure.ts';
import { HandshakeQueue } from '../../../src/transport/grpc/handshake-queue.ts';
import { UNRESTRICTED_CALLER, createAcceptor, createQuotas } from '../brokers/api.ts';
import { Metrics } from '../../../src/obs/metrics.ts';
import type { HubError } from '../../../src/std/errors.ts';
import type { Logger } from '../../../src/std/logger.ts';
import type { VirtualClock } from '../clock.ts';
import type { SeededRandom } from '../random.ts';
import { strictLogger } from '../strict-logger.ts';
import type { SimBus, SimBusEnd } from './fakes/sim-bus.ts';
import { SimConnectivity } from './fakes/sim-connectivity.ts';
import type { SimStore, SimStoreEnd } from './fakes/sim-store.ts';
import type { Incoming } from './fakes/connection.ts';
import { serve } from './fakes/connection.ts';
import { ProcessClock } from './fakes/process-clock.ts';
import type { ProcessOptions } from './process.ts';
import { asViolation } from './process.ts';
import type { ReplicatedLog, ReplicatedLogEnd } from './fakes/replicated-log.ts';

const STOP_CHECK_MS = 20;

/** Options of a {@link Node}. */
export interface NodeOptions {
  /** Its name, which clients connect to, and its id, which is new at each start. */
  readonly name: string;
  readonly id: string;
  readonly clock: VirtualClock;
  readonly random: SeededRandom;
  readonly logger: Logger;
  readonly bus: SimBus;
  readonly store: SimStore;
  readonly log: ReplicatedLog;
  readonly broker: ProcessOptions['broker'];
  readonly history: ProcessOptions['history'];
  readonly blobs?: ProcessOptions['blobs'];
  readonly session: SessionSettings;
  readonly affinity: AffinityMode;
  /** Replaces the measured work in a heartbeat. Default: the broker reports a utilization of 0. */
  readonly work?: ((broker: string, measured: WorkReport) => WorkReport) | undefined;
  /** The delay of messages to and from the log, in milliseconds, and whether the next one is lost. */
  readonly logDelayMs: () => number;
  readonly logLoss: () => boolean;
  readonly applied: (node: Node, shard: number, sequence: number) => void;
  /** Called when the broker has stopped, with an error or on request. */
  readonly ended: (node: Node, error: HubError | undefined) => void;
}

/** A broker process in a cluster, wired like `src/server`, but without ports. */
export class Node {
  readonly name: string;
  readonly id: string;
  readonly processClock: ProcessClock;
  readonly broker: Broker;
  readonly cluster: Membership;
  readonly bus: SimBusEnd;
  readonly store: SimStoreEnd;
  readonly log: ReplicatedLogEnd;
  readonly connectivity: SimConnectivity;
  readonly handshakes: HandshakeQueue;
  readonly connections = new Set<Incoming>();
  stopping = false;
  private readonly options: NodeOptions;
  private readonly acceptor: SessionAcceptor;
  private readonly balancer: SessionBalancer;
  private readonly workMeter: WorkMeter;
  private readonly backpressure: Backpressure;

  constructor(options: NodeOptions) {
    const { name, id, random, logger, session, clock } = options;
    this.options = options;
    this.name = name;
    this.id = id;
    const processClock = new ProcessClock(clock);
    this.processClock = processClock;
    this.bus = options.bus.end(id, processClock.steady);
    this.store = options.store.end(processClock.steady);
    this.log = options.log.open({
      broker: id,
      clock,
      processClock: processClock.steady,
      blobs: options.blobs?.open(processClock.steady),
      delayMs: options.logDelayMs,
      lost: options.logLoss,
      applied: (shard, sequence) => options.applied(this, shard, sequence),
    });
    this.connectivity = new SimConnectivity(processClock.steady, options.log, this.log);
    const parts = { bus: this.bus, clock: processClock, random, logger, self: id };
    this.cluster = new Membership({
      ...parts,
      store: this.store,
      connectivity: this.connectivity,
      member: { id, address: name, version: '1.0.0', level: FEATURE_LEVEL },
      shards: this.log.shards,
      loadReport: () => ({ ...this.broker.capacity.loadReport(), ...this.load() }),
    });
    this.broker = new Broker({
      ...options.broker,
      cluster: this.cluster,
      links: (gateway, owner) =>
        new Links({ ...parts, isLive: (peer) => this.cluster.isLive(peer) }, { edge: gateway, owner }),
      peers: new BusPeers(parts),
      history: options.history?.(processClock.steady),
      log: this.log,
      clock: processClock,
      random,
      logger: strictLogger(logger, asViolation),
      metrics: new Metrics({ clock: processClock, taskTypes: 10 }),
      memory: () => 0,
      failed: (error) => options.ended(this, error),
    });
    const { broker } = this;
    this.acceptor = createAcceptor({
      broker,
      clock: processClock,
      random,
      settings: session,
      maxSessions: 10_000,
    });
    this.backpressure = new Backpressure(broker.overload, processClock);
    this.handshakes = new HandshakeQueue(processClock, () => broker.overload.accepted());
    this.balancer = new SessionBalancer({ broker, clock: processClock, random, mode: options.affinity });
    this.workMeter = new WorkMeter(broker, processClock, () => 0);
    broker.start(() => this.watch());
  }

  get ready(): boolean {
    return !this.processClock.isDead && this.broker.phase === 'ready';
  }

  /** Whether it is ready, or drains. */
  get serves(): boolean {
    return !this.processClock.isDead && (this.broker.phase === 'ready' || this.broker.phase === 'draining');
  }

  /** What it tells a client that asks whether another broker is live. */
  isBrokerLive({ id }: Node): boolean | undefined {
    return Api.prototype.isBrokerLive.call({ broker: this.broker }, id);
  }

  /** Opens a stream of a protocol without acknowledgements, which gets the serialized tasks of an agent. */
  subscribe(agent: string, sink: StreamSink): void {
    const { broker, processClock: clock } = this;
    const { random, logger } = this.options;
    const quotas = createQuotas({ broker, clock, maxSessions: 1000 });
    new Subscriptions({ broker, quotas, clock, random, logger }).open(
      {
        kind: 'tasks',
        protocol: 'plain',
        agent,
        agentField: 'agent',
        types: new Set(),
        translate: (bytes, start, end) => Buffer.from(bytes.subarray(start, end)),
      },
      UNRESTRICTED_CALLER,
      sink,
    );
  }

  *sessions(): Generator<Session> {
    for (const session of this.broker.sessions.values()) if (session instanceof Session) yield session;
  }

  /** Accepts a client's connection. Returns false if the broker is not listening. */
  accept(connection: Incoming): boolean {
    if (this.processClock.isDead || this.broker.phase === 'starting' || this.broker.phase === 'stopped')
      return false;
    this.connections.add(connection);
    serve(connection, this.acceptor, this.backpressure);
    return true;
  }

  /** Kills the process. */
  kill(clientsNoticeMs: () => number): void {
    this.processClock.end();
    this.options.bus.leave(this.id);
    this.store.connect(false);
    this.options.log.forget(this.log);
    for (const connection of this.connections) connection.orphan(clientsNoticeMs());
  }

  /** Breaks or restores its connection to NATS. */
  connect(connected: boolean): void {
    if (this.processClock.isDead) return;
    this.bus.connect(connected);
    this.store.connect(connected);
    this.log.connect(connected);
  }

  /** Cuts or restores its way to the log and the store. The bus is not affected. */
  reachJetStream(isReachable: boolean): void {
    if (this.processClock.isDead) return;
    this.log.isBlackholed = !isReachable;
    this.store.connect(isReachable);
  }

  /** Lengthens its round trip to NATS by this many milliseconds; 0 ends that. */
  slowLink(roundTripMs: number): void {
    for (const end of [this.bus, this.store, this.log]) end.extraDelayMs = roundTripMs / 2;
  }

  /** Drains, as when a client asks for it. */
  drain(deadlineMs: number): void {
    this.broker.evacuate('the broker is draining', deadlineMs);
  }

  /** Stops gracefully, like `RunningServer.stop`. */
  stop(deadlineMs: number): void {
    const { broker, processClock, options } = this;
    if (this.stopping || !this.serves) return;
    this.stopping = true;
    const until = options.clock.now() + deadlineMs;
    broker.evacuate('the broker is stopping', deadlineMs);
    const end = (): void => {
      const isWorking = broker.leases() > 0 && broker.sessions.connected > 0;
      if ((broker.shardsToHandOver > 0 || isWorking || !broker.settled) && options.clock.now() < until)
        return void processClock.after(STOP_CHECK_MS, end);
      for (const session of this.sessions()) session.close();
      processClock.after(100, () => {
        broker.stop();
        this.cluster.stop(() => options.ended(this, undefined));
      });
    };
    end();
  }

  private watch(): void {
    this.processClock.after(this.options.session.heartbeatMs, () => {
      if (this.broker.phase === 'stopped') return;
      for (const session of this.sessions()) session.checkAlive(this.processClock.now());
      this.balancer.rebalance();
      this.watch();
    });
  }

  private load() {
    const { sessions } = this.broker;
    const measured = this.workMeter.report();
    return {
      ...(this.options.work?.(this.id, measured) ?? measured),
      ...this.balancer.loadReport(),
      ...this.broker.overload.loadReport(),
      ...(this.broker.phase === 'draining' ? { draining: true } : {}),
      loadScore: Math.min(1, sessions.size / 10),
      agents: sessions.agents,
      sessions: sessions.size,
      tasksPerSecond: 0,
    };
  }
}
