import { Api } from '../api/api.ts';
import { ControlStore } from '../api/controls/control-store.ts';
import type { OpsTarget } from '../api/ops-target.ts';
import { withBlobs } from '../broker/payloads/history-markers.ts';
import { NamespaceQuotas } from '../api/quotas/namespace-quotas.ts';
import type { SessionSettings } from '../api/sessions/session.ts';
import { accessWarnings } from '../auth/warnings.ts';
import type { BrokerDrain, PodOptions } from '../broker/drain/drain.ts';
import { drainOf } from '../broker/drain/drain.ts';
import { changePlacement, placementOf } from '../broker/admin/placement.ts';
import { Broker } from '../broker/broker.ts';
import { BrokerStatus } from '../broker/queries/cluster/status.ts';
import { Relocator } from '../broker/payloads/relocator.ts';
import { failoverTimes } from '../broker/sessions/failover.ts';
import { SessionBalancer } from '../broker/balancing/session-balancer.ts';
import { WorkMeter } from '../broker/balancing/work-meter.ts';
import type { Config } from '../config/schema.ts';
import type { History } from '../history/history.ts';
import { Exposition } from '../obs/exposition.ts';
import { logInternalErrors } from '../obs/internal-errors.ts';
import { Metrics } from '../obs/metrics.ts';
import { CommitPacer } from '../core/overload/commit-pacer.ts';
import { JetStreamLog } from '../log/jetstream/jetstream-log.ts';
import { NodeProcess } from '../obs/process.ts';
import { RecentLatencies } from '../obs/sliding-histogram.ts';
import type { Timer } from '../std/clock.ts';
import type { HubError } from '../std/errors.ts';
import type { Logger, LogThreshold } from '../std/logger.ts';
import { brokerClock as clock, systemRandom as random } from '../std/system.ts';
import type { CertificateReloader } from '../transport/tls/reloader.ts';
import type { AuthSetup } from './auth.ts';
import { createAuth } from './auth.ts';
import type { Backend } from './backend.ts';
import { openBackend } from './backend.ts';
import { warnOfExceededLevel } from './cluster.ts';
import { Departure } from './departure.ts';
import { gauges } from './gauges.ts';
import { connectionLimit, createGrpc } from './grpc.ts';
import { MAX_MEMORY_BYTES, openHistory } from './history.ts';
import { apiHandler, openHttp, trackedBy, watchCertificates } from './http.ts';
import type { MemoryShare } from './memory-mark.ts';
import { MemoryMark } from './memory-mark.ts';
import { withRetry } from './retry.ts';
import type { HttpEntrance } from './shutdown.ts';
import { shutDown } from './shutdown.ts';
import type { WatchedThrottles } from './throttles.ts';
import { openThrottles, withControls } from './throttles.ts';
import { setV8Flags } from './v8-flags.ts';
import { openWebhooks } from './webhooks.ts';

/** The group commit window of busy owners, in milliseconds. */
const GROUP_COMMIT_MS = 2;
/** The maximum interval of heartbeat checks and latency samples, in milliseconds. */
const HOUSEKEEPING_MS = 3000;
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
   * Stops gracefully: drains, tells sessions to reconnect, waits up to `stop.deadlineMs` for their
   * settlements, and flushes the log.
   */
  stop(): Promise<void>;
}

/** A broker without HTTP ports. */
export interface BrokerProcess extends Omit<RunningServer, 'httpPort' | 'privateHttpPort'> {
  readonly api: Api;
  readonly metrics: Metrics;
  /** What the HTTP ports report on and control. */
  readonly opsTarget: OpsTarget;
  /** Authentication and authorization. */
  readonly auth: AuthSetup;
  readonly tls: CertificateReloader | undefined;
  readonly departure: Departure;
  /** Like {@link RunningServer.stop}. Closes `http` while the broker can still answer the last requests. */
  stop(http?: HttpEntrance): Promise<void>;
}

/** Options of a broker that shares its gRPC port with other processes. */
export interface SharedPortOptions extends PodOptions {
  /** An additional port at which clients reach this particular broker. */
  readonly ownPort?: number | undefined;
}

/**
 * Starts a broker with its gRPC and HTTP ports.
 *
 * @param threshold log level, which can be changed over HTTP
 * @param memoryShare lets `limits.memoryHighWaterBytes` follow the memory limit; by default it is fixed
 */
export async function startServer(
  config: Config,
  logger: Logger,
  threshold: LogThreshold = { level: config.log.level },
  memoryShare: MemoryShare = {},
): Promise<RunningServer> {
  const process = await startBroker(config, logger, {}, memoryShare);
  const { opsTarget, auth, tls, api, metrics, broker, grpcPort, failed } = process;
  const http = await openHttp(config, {
    opsTarget,
    logger,
    access: auth.access,
    tls,
    threshold,
    metrics,
    api: trackedBy(process.departure, apiHandler(config, api, logger)),
    isDraining: () => broker.phase === 'draining',
  }).catch(async (error: unknown) => {
    await process.stop();
    throw error;
  });
  for (const warning of accessWarnings(config)) logger.warn({}, warning);
  const ports = { grpcPort, ...http.ports };
  logger.info({ broker: broker.id, ...ports, durability: broker.log.durability }, 'the broker is ready');
  const stop = async (): Promise<void> => {
    await process.stop(http);
    logger.info({ broker: broker.id }, 'the broker has stopped');
  };
  return { ...ports, broker, failed, stop };
}

/** Starts a broker and its gRPC port. */
export async function startBroker(
  configured: Config,
  logger: Logger,
  sharedPort: SharedPortOptions = {},
  memoryShare: MemoryShare = {},
): Promise<BrokerProcess> {
  setV8Flags();
  const config = withTaskLimit(configured);
  // Resources are closed in reverse order: at once if the start fails, otherwise on stop.
  await using open = new AsyncDisposableStack();
  open.defer(logInternalErrors(clock, logger));
  const metrics = new Metrics({ clock, ...config.metrics });
  const throttles = openThrottles(config.delivery, { clock, logger, metrics });
  open.defer(() => throttles.close());
  const auth = createAuth(config, { clock, logger, metrics });
  open.defer(() => auth.close());
  const webhooks = openWebhooks(config.webhooks, { clock, logger, metrics });
  open.defer(() => webhooks?.close());
  const tls = watchCertificates(config, logger, metrics);
  open.defer(() => tls?.stop());
  const probe = new NodeProcess(clock);
  open.defer(() => probe.close());
  const memoryMark = new MemoryMark({
    ...memoryShare,
    clock,
    logger,
    configured: config.limits.memoryHighWaterBytes,
  });
  open.defer(() => memoryMark.close());
  const backend = await openBackend(config, logger, () => ({
    ...broker.capacity.loadReport(),
    ...status.load(),
    ...broker.overload.loadReport(),
    ...workMeter.report(),
    ...balancer.loadReport(),
    ...namespaceQuotas.loadReport(),
  }));
  open.defer(() => backend.close());
  const history = await openHistory(config, backend, logger);
  open.defer(() => history.close());
  const controls = new ControlStore(backend.clusterHandle.store, clock, logger);
  open.defer(() => controls.close());
  await withRetry('the document of pauses and throttles', () => controls.refresh(), logger);

  const { promise: failed, resolve: fail } = Promise.withResolvers<HubError>();
  const broker: Broker = createBroker(config, {
    backend,
    history,
    metrics,
    throttles,
    controls,
    auth,
    probe,
    memoryMark,
    logger,
    fail,
    nearQuota: (namespace) => namespaceQuotas.nearLimit(namespace),
  });
  open.defer(() => broker.stop());
  const { access, namespaces } = auth;
  const namespaceQuotas = new NamespaceQuotas({
    broker,
    clock,
    namespaces,
    expected: () => access.multiTenant,
  });
  const { version, nats } = backend;
  const status = new BrokerStatus({
    broker,
    process: probe,
    clock,
    connections: () => grpc.connections,
    connectionLimit: connectionLimit(config),
    version,
    store: () => backend.guard?.report(),
    natsProblems: () => nats.monitor?.problems.list() ?? [],
    disconnectedServers: () => nats.monitor?.problems.disconnectedNow() ?? [],
    natsUser: () => nats.credentials?.identity,
    full: { agents: FULL_AGENTS, tasksPerSecond: FULL_TASKS_PER_SECOND },
  });
  const workMeter = new WorkMeter(broker, clock, () => probe.utilization());
  const balancer = new SessionBalancer({ broker, clock, random, mode: config.cluster.sessions });
  const departure: Departure = new Departure({
    broker,
    clock,
    settings: config.stop,
    keepAliveMs: config.http.idleTimeoutMs,
    noticed: () => grpc.goAway(),
  });
  const drain = drainOf(broker, config.stop.deadlineMs, () => departure.isPending);
  const latencies = new RecentLatencies(clock, metrics);
  const api = new Api({
    broker,
    access,
    store: backend.clusterHandle.store,
    controls,
    openCards: backend.clusterHandle.openCards,
    status,
    drain,
    latencies,
    clock,
    random,
    logger,
    namespaceQuotas,
    limits: config.limits,
    payloadRetention: {
      graceMs: config.retention.payloadGraceMs,
      historyBytes: config.history.maxBytes,
      historySealedBytes: config.data.log === 'memory' ? MAX_MEMORY_BYTES : undefined,
    },
    settings: sessionSettings(config, version),
    logKind: config.data.log,
    pod: sharedPort,
    natsConnection: config.data.log === 'jetstream' ? () => nats.metrics.state() : undefined,
    webhooks,
  });
  const grpc = createGrpc(config, {
    api,
    metrics,
    logger,
    tls,
    hasCredentials: auth.hasCredentials,
    ownPort: sharedPort.ownPort,
    departure,
    onAccept: () => broker.overload.accepted(),
  });

  // Start after the API has registered its RPCs, because other brokers may call them at once.
  await new Promise<void>((resolve, reject) => {
    void failed.then(reject);
    broker.start(resolve);
  });
  warnOfExceededLevel(config, broker.cluster, logger);
  const stopHousekeeping = startHousekeeping(config, broker, balancer, latencies);
  const { log, pools } = backend;
  const relocator = new Relocator({ log, pools, shards: broker.shards, clock, logger });
  relocator.start();
  backend.guard?.watch(() => broker.shards.owner(0) !== undefined, fail);
  open.defer(() => relocator.stop());
  tls?.start();
  nats.credentials?.watch(clock, logger);
  let http: HttpEntrance | undefined;
  // The broker has joined its cluster, and must leave it even if listening fails, or others would wait for its shards.
  open.defer(() => shutDown({ broker, grpc, http, departure, stopHousekeeping }, config.stop));
  open.defer(() => api.webhooks.stop());
  const grpcPort = await grpc.listen();

  const exposition = new Exposition(metrics, probe);
  exposition.watch(
    gauges({
      broker,
      status,
      clock,
      quotas: namespaceQuotas,
      maxNamespaces: config.metrics.namespaces,
      mailboxes: config.metrics.mailboxes,
      maxMailboxes: config.metrics.maxMailboxes,
      connections: () => grpc.connections,
      readers: () => api.readers,
      erasures: () => api.erasures,
      nats: nats.metrics,
      certificateRemaining: () => tls?.remainingSeconds ?? [],
    }),
  );
  const closing = open.move();
  return {
    grpcPort,
    broker,
    failed,
    api,
    metrics,
    opsTarget: opsTargetOf(broker, status, drain, exposition, departure),
    auth,
    tls,
    departure,
    stop: (entrance) => {
      http = entrance;
      return closing.disposeAsync();
    },
  };
}

/**
 * Limits tasks to a size that an empty log always accepts. The log would refuse a larger task as if it were full, and
 * clients would retry forever. The limit is a quarter of the log, because the newest records can't be freed yet.
 */
function withTaskLimit(config: Config): Config {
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
    payloadBytes: limits.payloadBytes,
  };
}

/** The dependencies of {@link createBroker}. */
interface BrokerParts {
  readonly backend: Backend;
  readonly history: History;
  readonly metrics: Metrics;
  readonly throttles: WatchedThrottles;
  readonly controls: ControlStore;
  readonly auth: AuthSetup;
  readonly probe: NodeProcess;
  readonly memoryMark: MemoryMark;
  readonly logger: Logger;
  readonly fail: (error: HubError) => void;
  readonly nearQuota: (namespace: string) => string | undefined;
}

function commitPace(log: JetStreamLog): () => number {
  const busyMs = (): number => performance.eventLoopUtilization().active;
  const pacer = new CommitPacer({ clock, busyMs, appendsInFlight: () => log.appendsInFlight });
  return () => pacer.next();
}

function createBroker(config: Config, parts: BrokerParts): Broker {
  const { backend, history, metrics, controls, auth, probe, logger, fail } = parts;
  const throttles = withControls(parts.throttles, controls);
  const { log, clusterHandle, traces } = backend;
  const broker = new Broker({
    cluster: clusterHandle.cluster,
    links: clusterHandle.links,
    peers: clusterHandle.peers,
    log,
    clock,
    random,
    logger,
    metrics,
    memory: () => probe.memoryInUse(),
    memoryMark: () => parts.memoryMark.bytes(),
    collect: () => probe.collectGarbage(),
    heap: { bytes: () => probe.memory().heapTotal, shrink: () => probe.shrinkHeap() },
    limits: config.limits,
    delivery: config.delivery,
    throttles: throttles.current,
    // The copy of a single broker is always current.
    refreshThrottles: clusterHandle.peers && ((done) => controls.whenFresh(done)),
    retention: config.retention,
    cacheBytes: config.data.log === 'memory' ? Infinity : config.data.cacheBytes,
    history: withBlobs(history, log, random, {
      resultMs: Math.min(config.retention.resultMs, config.history.maxAgeMs),
      journalMs: config.history.maxAgeMs,
    }),
    graceMs: config.session.graceMs,
    failoverMs: failoverTimes(config.session, config.cluster.deadAfterMs),
    traces,
    tickMs: GROUP_COMMIT_MS,
    paceMs: log instanceof JetStreamLog ? commitPace(log) : undefined,
    weightOf: (namespace) => auth.namespaces().settingsOf(namespace).weight,
    nearQuota: parts.nearQuota,
    failed: fail,
  });
  throttles.watch(() => broker.throttlesChanged());
  auth.watch(() => {
    for (const session of broker.sessions.values()) session.reauthorize();
  });
  return broker;
}

function opsTargetOf(
  broker: Broker,
  status: BrokerStatus,
  drain: BrokerDrain,
  metrics: Exposition,
  departure: Departure,
): OpsTarget {
  return {
    health: () => {
      departure.checked();
      return status.health();
    },
    metrics,
    capacity: async () => status.capacity(await status.tasks()),
    drain,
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
  { session: { heartbeatMs } }: Config,
  broker: Broker,
  balancer: SessionBalancer,
  latencies: RecentLatencies,
): () => void {
  let next: Timer;
  const run = (): void => {
    latencies.snapshot();
    next = clock.after(Math.min(HOUSEKEEPING_MS, heartbeatMs), () => {
      const now = clock.now();
      for (const session of broker.sessions.values()) session.checkAlive(now);
      balancer.rebalance();
      run();
    });
  };
  run();
  return () => next.cancel();
}
