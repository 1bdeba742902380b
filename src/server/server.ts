import { Broker } from '../broker/broker.ts';
import { SessionBalancer } from '../broker/session-balancer.ts';
import type { Config } from '../config/schema.ts';
import { accessWarnings } from '../auth/warnings.ts';
import { logInternalErrors } from '../obs/internal-errors.ts';
import type { OpsTarget } from '../api/admin/ops-target.ts';
import { changePlacement, placementOf } from '../api/admin/placement.ts';
import type { GrpcServer } from '../transport/grpc/server.ts';
import { BrokerStatus } from '../api/admin/status.ts';
import { NamespaceQuotas } from '../api/quotas/namespace-quotas.ts';
import type { LiveThrottles } from './throttles.ts';
import { openThrottles } from './throttles.ts';
import type { CertificateReloader } from '../transport/tls/reloader.ts';
import type { AuthSetup } from './auth.ts';
import { createAuth } from './auth.ts';
import type { Backend } from './backend.ts';
import { openFoundation } from './backend.ts';
import { gauges } from './gauges.ts';
import { createGrpc } from './grpc.ts';
import { openHttp, watchCertificates } from './http.ts';
import { Exposition } from '../obs/exposition.ts';
import { Metrics } from '../obs/metrics.ts';
import { NodeProcess } from '../obs/process.ts';
import { RecentLatencies } from '../obs/sliding-histogram.ts';
import type { Timer } from '../std/clock.ts';
import { sleep } from '../std/clock.ts';
import type { HubError } from '../std/errors.ts';
import type { Logger, LogThreshold } from '../std/logger.ts';
import { stopwatch, systemClock as clock, systemRandom as random } from '../std/system.ts';
import { setV8Flags } from './v8-flags.ts';
import { Api } from '../api/api.ts';
import type { PodOptions } from '../api/admin/drain.ts';
import type { SessionSettings } from '../api/sessions/session.ts';

/** The group commit window of busy owners, in milliseconds. */
const TICK_MS = 2;
/** The maximum interval of heartbeat checks and latency samples, in milliseconds. */
const ROUND_MS = 3000;
/** How often a stopping broker checks whether its leases are settled, in milliseconds. */
const STOP_CHECK_MS = 20;
/**
 * How long a stopping broker waits for the next settlement, in milliseconds. Slower handlers continue without the
 * broker. Handlers that wait for other agents could not finish anyway, because a stopping broker delivers nothing.
 */
const SETTLING_MS = 3_000;
/** A broker with this many agents, or this many tasks per second, counts as full. */
const FULL_AGENTS = 100_000;
const FULL_TASKS_PER_SECOND = 250_000;

/** A broker that runs in this process. */
export interface RunningServer {
  readonly grpcPort: number;
  readonly httpPort: number;
  /** Port for everything except health, if it is a separate one. */
  readonly privateHttpPort?: number;
  readonly broker: Broker;
  /** Resolves with the error if the broker fails fatally. */
  readonly failed: Promise<HubError>;
  /**
   * Stops gracefully: refuses new work, tells sessions to reconnect, waits up to `stop.deadlineMs` for their
   * settlements, and flushes the log.
   */
  stop(): Promise<void>;
}

/** A broker without HTTP ports. */
export interface BrokerProcess extends Omit<RunningServer, 'httpPort' | 'privateHttpPort'> {
  /** What the HTTP ports report on and control. */
  readonly subject: OpsTarget;
  /** Authentication and authorization. */
  readonly entrance: AuthSetup;
  readonly tls: CertificateReloader | undefined;
}

/** Options of a broker that shares its gRPC port with other processes. */
export interface SharedPortOptions extends PodOptions {
  /** An additional port at which clients reach this particular broker. */
  readonly ownPort?: number | undefined;
}

/** Starts a broker with its gRPC and HTTP ports. @param threshold log level, which can be changed over HTTP */
export async function startServer(
  config: Config,
  logger: Logger,
  threshold: LogThreshold = { level: config.log.level },
): Promise<RunningServer> {
  const process = await startBroker(config, logger);
  const { subject, entrance, tls, broker, grpcPort, failed } = process;
  const http = await openHttp(config, { subject, logger, access: entrance.access, tls, threshold }).catch(
    async (error: unknown) => {
      await process.stop();
      throw error;
    },
  );
  for (const warning of accessWarnings(config)) logger.warn({}, warning);
  const ports = { grpcPort, ...http.ports };
  logger.info({ broker: broker.id, ...ports, durability: broker.log.durability }, 'the broker is ready');
  const stop = async (): Promise<void> => {
    await process.stop();
    await http.close();
    logger.info({ broker: broker.id }, 'the broker has stopped');
  };
  return { ...ports, broker, failed, stop };
}

/** Starts a broker and its gRPC port. */
export async function startBroker(
  wanted: Config,
  logger: Logger,
  sharing: SharedPortOptions = {},
): Promise<BrokerProcess> {
  setV8Flags();
  const config = fitted(wanted);
  // Resources are closed in reverse order: at once if the start fails, otherwise on stop.
  await using open = new AsyncDisposableStack();
  open.defer(logInternalErrors(clock, logger));
  const { taskTypes, namespaces: mostNamespaces } = config.metrics;
  const metrics = new Metrics({ clock, taskTypes, namespaces: mostNamespaces });
  const throttles = openThrottles(config.delivery, { clock, logger, metrics });
  open.defer(() => throttles.close());
  const entrance = createAuth(config, { clock, logger, metrics });
  open.defer(() => entrance.close());
  const tls = watchCertificates(config, logger, metrics);
  open.defer(() => tls?.stop());
  const probe = new NodeProcess(clock);
  open.defer(() => probe.close());
  const foundation = await openFoundation(config, logger, () => ({
    ...broker.occupancy.vitals(),
    ...status.load(),
    ...tenants.vitals(),
  }));
  open.defer(() => foundation.close());

  const { promise: failed, resolve: fail } = Promise.withResolvers<HubError>();
  const broker = createBroker(config, { foundation, metrics, throttles, entrance, probe, logger, fail });
  open.defer(() => broker.stop());
  const { access, namespaces } = entrance;
  const tenants = new NamespaceQuotas({ broker, clock, namespaces, expected: () => access.multiTenant });
  const { version, nats } = foundation;
  const status = new BrokerStatus({
    broker,
    process: probe,
    clock,
    connections: () => grpc.connections,
    version,
    natsUser: () => nats.credentials?.identity,
    full: {
      agents: FULL_AGENTS,
      tasksPerSecond: FULL_TASKS_PER_SECOND,
      memoryBytes: config.limits.memoryHighWaterBytes,
    },
    drainMs: config.stop.deadlineMs,
  });
  const latencies = new RecentLatencies(clock, metrics);
  const api = new Api({
    broker,
    access,
    status,
    latencies,
    clock,
    random,
    logger,
    namespaceQuotas: tenants,
    limits: config.limits,
    settings: sessionSettings(config, version),
    logKind: config.data.log,
    pod: sharing,
  });
  const grpc = createGrpc(config, { api, metrics, logger, tls, ownPort: sharing.ownPort });

  // Start after the API has registered its RPCs, because other brokers may call them at once.
  await new Promise<void>((resolve, reject) => {
    void failed.then(reject);
    broker.start(resolve);
  });
  const rounds = startHousekeeping(config, broker, latencies);
  tls?.start();
  nats.credentials?.watch(clock, logger);
  // The broker has joined its cluster, and must leave it even if listening fails, or others would wait for its shards.
  open.defer(() => shutDown(broker, grpc, rounds, config.stop.deadlineMs));
  const grpcPort = await grpc.listen();

  const exposition = new Exposition(metrics, probe);
  exposition.watch(
    gauges({
      broker,
      status,
      clock,
      tenants,
      mostNamespaces,
      connections: () => grpc.connections,
      memoryHighWaterBytes: config.limits.memoryHighWaterBytes,
      nats: nats.figures,
      certificateRemaining: () => tls?.remainingSeconds ?? [],
    }),
  );
  const closing = open.move();
  return {
    grpcPort,
    broker,
    failed,
    subject: subjectOf(broker, status, exposition),
    entrance,
    tls,
    stop: () => closing.disposeAsync(),
  };
}

/**
 * Limits tasks to a size that an empty log always accepts. The log would refuse a larger task as if it were full, and
 * clients would retry forever. The limit is a quarter of the log, because the newest records can't be freed yet.
 */
function fitted(config: Config): Config {
  const { data, nats, limits } = config;
  const logBytes = { memory: 0, file: data.maxBytes, jetstream: nats.maxBytesPerShard }[data.log] || Infinity;
  const taskBytes = Math.min(limits.taskBytes, Math.floor(logBytes / 4));
  return { ...config, limits: { ...limits, taskBytes } };
}

function sessionSettings({ session, limits, grpc }: Config, version: string): SessionSettings {
  return {
    version,
    heartbeatMs: session.heartbeatMs,
    timeoutMs: session.timeoutMs,
    graceMs: session.graceMs,
    maxWindow: limits.window,
    maxAttachments: limits.attachmentsPerSession,
    maxAgents: limits.agentsPerSession,
    frameBytes: grpc.maxMessageBytes,
    taskBytes: limits.taskBytes,
    batchTasks: limits.batchTasks,
  };
}

/** The dependencies of {@link createBroker}. */
interface BrokerParts {
  readonly foundation: Backend;
  readonly metrics: Metrics;
  readonly throttles: LiveThrottles;
  readonly entrance: AuthSetup;
  readonly probe: NodeProcess;
  readonly logger: Logger;
  readonly fail: (error: HubError) => void;
}

function createBroker(config: Config, parts: BrokerParts): Broker {
  const { foundation, metrics, throttles, entrance, probe, logger, fail } = parts;
  const { log, meeting, traces } = foundation;
  const broker = new Broker({
    cluster: meeting.cluster,
    links: meeting.links,
    peers: meeting.peers,
    log,
    clock,
    random,
    logger,
    metrics,
    memory: () => probe.memoryInUse(),
    collect: () => probe.collect(),
    limits: config.limits,
    delivery: config.delivery,
    throttles: throttles.current,
    retention: config.retention,
    graceMs: config.session.graceMs,
    traces,
    tickMs: TICK_MS,
    weightOf: (namespace) => entrance.namespaces().termsOf(namespace).weight,
    failed: fail,
  });
  throttles.watch(() => broker.redispatch());
  entrance.watch(() => {
    for (const session of broker.sessions.values()) session.reauthorize();
  });
  return broker;
}

function subjectOf(broker: Broker, status: BrokerStatus, metrics: Exposition): OpsTarget {
  return {
    health: () => status.health(),
    metrics,
    capacity: async () => status.capacity(await status.tasks()),
    drain: status.drain,
    placement: {
      read: () => placementOf(broker),
      change: (rules) => changePlacement(broker, rules),
    },
  };
}

/**
 * Periodically samples latencies, closes sessions without heartbeats, and balances sessions. Returns a function that
 * stops the timer.
 */
function startHousekeeping(
  { cluster, session: { heartbeatMs } }: Config,
  broker: Broker,
  latencies: RecentLatencies,
): () => void {
  const helm = new SessionBalancer({ broker, clock, random, mode: cluster.sessions });
  let next: Timer;
  const round = (): void => {
    latencies.note();
    next = clock.after(Math.min(ROUND_MS, heartbeatMs), () => {
      const now = clock.now();
      for (const session of broker.sessions.values()) session.checkAlive(now);
      helm.look();
      round();
    });
  };
  round();
  return () => next.cancel();
}

/**
 * Waits until other brokers have taken over the shards and sessions have stopped settling leases, or until `deadlineMs`
 * has passed. Then closes all connections.
 */
async function shutDown(
  broker: Broker,
  grpc: GrpcServer,
  endRounds: () => void,
  deadlineMs: number,
): Promise<void> {
  const passed = stopwatch();
  const left = (): number => deadlineMs - passed();
  broker.evacuate('the broker is stopping', deadlineMs);
  let leases = broker.leases();
  let settledAt = passed();
  const working = (): boolean => {
    const before = leases;
    leases = broker.leases();
    if (leases < before) settledAt = passed();
    return leases > 0 && broker.sessions.connected > 0 && passed() - settledAt < SETTLING_MS;
  };
  while ((broker.shardsToHandOver > 0 || working() || !broker.settled) && left() > 0)
    await sleep(clock, STOP_CHECK_MS);
  endRounds();
  // Sessions keep their other leases, and resume at another broker, or at this one when it is back.
  for (const session of broker.sessions.values()) session.close();
  await grpc.close(Math.max(100, Math.min(1000, left())));
}
