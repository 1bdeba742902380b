import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { Broker } from '../../../../src/broker/broker.ts';
import type { DeliveryDefaults } from '../../../../src/broker/owner/base/delivery-defaults.ts';
import { BusPeers } from '../../../../src/cluster/bus-peers.ts';
import { Links } from '../../../../src/cluster/links.ts';
import { Membership } from '../../../../src/cluster/membership.ts';
import type { Overload } from '../../../../src/core/overload/overload.ts';
import type { SessionAcceptor } from '../../../../src/api/sessions/acceptor.ts';
import type { Caller } from '../../../../src/auth/access-control.ts';
import type { Connection } from '../../../../src/api/sessions/connection.ts';
import { Throttles } from '../../../../src/core/throttles.ts';
import type { History } from '../../../../src/history/history.ts';
import { NO_HISTORY } from '../../../../src/history/history.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import { Metrics } from '../../../../src/obs/metrics.ts';
import type { HubError } from '../../../../src/std/errors.ts';
import { toHubError } from '../../../../src/std/errors.ts';
import type { Logger } from '../../../../src/std/logger.ts';
import { silent } from '../../../../src/std/logger.ts';
import { strictLogger } from '../../strict-logger.ts';
import { Namespaces } from '../../../../src/auth/policy/namespaces.ts';
import type { ServerFrame } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { ClientFrameSchema, ServerFrameSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { NamespaceQuotas } from '../../../../src/api/quotas/namespace-quotas.ts';
import { FEATURE_LEVEL } from '../../../../src/wire/feature-level.ts';
import { UNRESTRICTED_CALLER, createAcceptor } from '../../brokers/api.ts';
import { VirtualClock } from '../../clock.ts';
import { SeededRandom } from '../../random.ts';
import { SimBus } from './sim-bus.ts';
import type { SimStoreEnd } from './sim-store.ts';
import { SimStore } from './sim-store.ts';

type ClientFrameInit = MessageInitShape<typeof ClientFrameSchema>;

/** The grace period of sessions, in milliseconds. */
export const GRACE_MS = 10_000;

/** Options of {@link SimBrokers}. */
export type SimBrokersOptions = Partial<
  Pick<
    SimBrokers,
    | 'taskBytes'
    | 'namespaces'
    | 'level'
    | 'history'
    | 'cacheBytes'
    | 'throttles'
    | 'delivery'
    | 'mailboxDepth'
  > & {
    seed: number;
  }
>;

/** Complete brokers on one virtual clock and one log, with clients that the test drives. */
export class SimBrokers {
  readonly random: SeededRandom;
  readonly clock = new VirtualClock();
  readonly bus: SimBus;
  readonly brokers: SimBroker[] = [];
  readonly log: MemoryLog;
  readonly store: SimStore;
  /** The maximum size of a task, in bytes. */
  readonly taskBytes: number;
  readonly namespaces: Namespaces;
  /** The feature level of the brokers. */
  readonly level: number;
  readonly history: History;
  readonly cacheBytes: number;
  readonly throttles: Throttles;
  readonly delivery: Partial<DeliveryDefaults>;
  readonly mailboxDepth: number;

  constructor(
    shards: number,
    {
      taskBytes = 64 * 1024,
      namespaces = Namespaces.none,
      level = FEATURE_LEVEL,
      history = NO_HISTORY,
      cacheBytes = Infinity,
      throttles = Throttles.none,
      delivery = {},
      mailboxDepth = 1000,
      seed = 1,
    }: SimBrokersOptions = {},
  ) {
    this.random = new SeededRandom(seed);
    this.bus = new SimBus(this.random);
    this.throttles = throttles;
    this.cacheBytes = cacheBytes;
    this.delivery = delivery;
    this.mailboxDepth = mailboxDepth;
    this.level = level;
    this.history = history;
    this.taskBytes = taskBytes;
    this.namespaces = namespaces;
    this.log = new MemoryLog({ clock: this.clock, shards });
    this.store = new SimStore(this.clock, this.random);
  }

  /** Starts brokers one after the other, and lets the shards settle. */
  start(...ids: string[]): SimBroker[] {
    for (const id of ids) {
      const broker = new SimBroker(this, id);
      this.brokers.push(broker);
      this.until(() => broker.broker.phase === 'ready');
    }
    this.clock.advance(3000);
    return this.brokers;
  }

  /** The broker that serves the mailbox. */
  ownerOf(mailbox: string): SimBroker {
    return this.brokers.find(({ broker }) => broker.ownerOf(mailbox))!;
  }

  /** A broker other than these. */
  otherThan(...those: SimBroker[]): SimBroker {
    return this.brokers.find((broker) => !those.includes(broker))!;
  }

  until(holds: () => boolean): void {
    const from = this.clock.now();
    this.clock.run(() => holds() || this.clock.now() - from > 60_000);
    if (!holds()) throw new Error(`it does not hold within a minute: ${String(holds)}`);
  }
}

/** One of the brokers of {@link SimBrokers}. */
export class SimBroker {
  readonly broker: Broker;
  readonly acceptor: SessionAcceptor;
  /** Its connection to the cluster's documents. */
  readonly store: SimStoreEnd;
  /** The warnings that its session acceptor has logged. */
  readonly warnings: object[] = [];
  /** The warnings that the broker itself has logged. */
  readonly logged: Record<string, unknown>[] = [];
  /** What it reports to the other brokers. */
  utilization = 0;

  constructor(
    {
      clock,
      random,
      bus,
      store,
      log,
      taskBytes,
      namespaces,
      level,
      history,
      cacheBytes,
      throttles,
      delivery,
      mailboxDepth,
    }: SimBrokers,
    id: string,
  ) {
    const parts = { bus: bus.end(id, clock), clock, random, logger: silent, self: id };
    this.store = store.end(clock);
    const logger: Logger = {
      ...silent,
      warn: (fields, message) => void this.logged.push({ ...fields, message }),
      child: () => logger,
    };
    this.broker = new Broker({
      cluster: new Membership({
        ...parts,
        store: this.store,
        member: { id, address: id, version: '1.0.0', level },
        shards: log.shards,
        loadReport: () => ({
          ...this.broker.capacity.loadReport(),
          ...namespaceQuotas.loadReport(),
          loadScore: 0,
          utilization: this.utilization,
          agents: 0,
          sessions: 0,
          tasksPerSecond: 0,
        }),
      }),
      links: (gateway, owner) => new Links(parts, { edge: gateway, owner }),
      peers: new BusPeers(parts),
      log,
      clock,
      random,
      logger: strictLogger(logger),
      metrics: new Metrics({ clock, taskTypes: 10 }),
      memory: () => 0,
      history,
      cacheBytes,
      throttles: () => throttles,
      limits: {
        taskBytes,
        batchTasks: 100,
        mailboxes: 1000,
        mailboxDepth,
        mailboxBytes: 1024 * 1024,
        memoryHighWaterBytes: Infinity,
      },
      delivery: {
        maxAttempts: 5,
        backoffInitialMs: 100,
        backoffMaxMs: 1000,
        maxRunMs: 0,
        balance: 'round-robin',
        maxOutageMs: 0,
        setAsideAfter: 3,
        ...delivery,
      },
      retention: {
        taskMs: 1e9,
        resultMs: 1e9,
        deadLetterMs: 1e9,
      },
      graceMs: GRACE_MS,
      tickMs: 2,
      failed: (error) => {
        throw error;
      },
    });
    const namespaceQuotas = new NamespaceQuotas({ broker: this.broker, clock, namespaces: () => namespaces });
    this.acceptor = createAcceptor({
      namespaceQuotas,
      broker: this.broker,
      clock,
      random,
      maxSessions: 100,
      logger: { ...silent, warn: (fields, message) => void this.warnings.push({ ...fields, message }) },
      settings: {
        version: '1.0.0',
        heartbeatMs: 5000,
        timeoutMs: 12_500,
        graceMs: GRACE_MS,
        maxWindow: 100,
        maxAttachments: 100,
        maxAgents: 100,
        frameBytes: 4 * 1024 * 1024,
        taskBytes,
        batchTasks: 100,
      },
    });
    this.broker.start(() => {});
  }

  /** Connects a client, which sends this frame first. */
  connect(first: ClientFrameInit, caller = UNRESTRICTED_CALLER): SimClient {
    return new SimClient(this.acceptor, this.broker.overload, first, caller);
  }
}

/** A client's connection: sends the frames that the test gives it, and records the frames that it receives. */
export class SimClient {
  readonly received: ServerFrame[] = [];
  error: HubError | undefined;
  ended = false;
  /** Whether it reads what it receives. */
  reads = true;
  /** Called for each later frame. */
  onFrame: (frame: ServerFrame) => void = () => {};
  readonly connection: Connection;

  private readonly overload: Overload;

  constructor(acceptor: SessionAcceptor, overload: Overload, first: ClientFrameInit, caller: Caller) {
    this.overload = overload;
    this.connection = acceptor.accept(
      {
        peer: 'test',
        busy: false,
        write: (frame) => {
          this.received.push(fromBinary(ServerFrameSchema, Buffer.from(frame)));
          this.onFrame(this.received.at(-1)!);
          return this.reads;
        },
        end: (error) => {
          this.error = error;
          this.ended = true;
        },
      },
      caller,
    );
    this.send(first);
  }

  send(frame: ClientFrameInit): void {
    this.sendBytes(Buffer.from(toBinary(ClientFrameSchema, create(ClientFrameSchema, frame))));
  }

  /** Sends a serialized frame unchanged, so that its fields can be in any order. */
  sendBytes(frame: Buffer): void {
    if (this.ended) return;
    try {
      this.connection.receive(frame);
    } catch (error) {
      this.error = toHubError(error);
      this.ended = true;
      this.connection.closed();
    }
  }

  /** Resumes reading. */
  read(): void {
    this.reads = true;
    this.connection.drained();
  }

  /** Whether the broker is reading from this connection. */
  get isBeingRead(): boolean {
    return this.overload.mayRead(this.connection, false);
  }

  /** Breaks the connection. */
  disconnect(): void {
    this.ended = true;
    this.connection.closed();
  }

  get welcome() {
    return this.received.flatMap(({ welcome }) => welcome ?? [])[0];
  }

  get deliveries() {
    return this.received.flatMap(({ delivery }) => delivery);
  }

  get aborted() {
    return this.received.flatMap(({ abort }) => abort);
  }

  get settleAcks() {
    return this.received.flatMap(({ settleAck }) => settleAck);
  }

  get attached() {
    return this.received.flatMap(({ attached }) => attached);
  }

  /** The broker's latest heartbeat, which counts the leases that the client holds. */
  get lastHeartbeat() {
    return this.received.flatMap(({ heartbeat }) => heartbeat ?? []).at(-1);
  }
}
