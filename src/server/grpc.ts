import type { Broker } from '../broker/broker.ts';
import { FairQueue } from '../std/fair-queue.ts';
import type { Config } from '../config/schema.ts';
import { AdminService } from '../frontend/native/admin-service.ts';
import type { AccessControl } from '../auth/access-control.ts';
import { EVENT_BUS_METHODS, EventBusService } from '../frontend/eventbus/service.ts';
import { grpcHealth } from '../frontend/ops/grpc-health.ts';
import { CONGESTED_BYTES, BrokerService } from '../frontend/native/broker-service.ts';
import { PrincipalQuotas } from '../api/quotas/principal-quotas.ts';
import { reflection } from '../transport/grpc/reflection.ts';
import type { Service } from '../transport/grpc/server.ts';
import { GrpcServer } from '../transport/grpc/server.ts';
import { LEVEL } from '../api/sessions/session.ts';
import { SessionAcceptor } from '../api/sessions/acceptor.ts';
import type { BrokerStatus } from '../api/admin/status.ts';
import { TaskLookup } from '../api/tasks/lookup.ts';
import type { NamespaceQuotas } from '../api/quotas/namespace-quotas.ts';
import type { TlsSource } from '../transport/tls/reloader.ts';
import type { RecentLatencies } from '../obs/sliding-histogram.ts';
import type { Logger } from '../std/logger.ts';
import { connectionsWithin, systemClock as clock, systemRandom as random } from '../std/system.ts';
import { Admin } from '../wire/gen/agenthub/v1/admin_pb.ts';
import { Broker as BrokerDescriptor } from '../wire/gen/agenthub/v1/broker_pb.ts';
import { EventBus } from '../wire/gen/eventbus/eventbus_pb.ts';
import { Health } from '../wire/gen/health/v1/health_pb.ts';
import { serviceDefinition } from '../wire/native/service.ts';

/** What the gRPC port needs. */
export interface GrpcPortParts {
  readonly broker: Broker;
  readonly version: string;
  readonly status: BrokerStatus;
  readonly tenants: NamespaceQuotas;
  readonly latencies: RecentLatencies;
  readonly access: AccessControl;
  readonly logger: Logger;
  readonly tls: TlsSource | undefined;
}

/** Options of a broker that shares its port with other processes. */
export interface SharedPortOptions {
  /** An additional port at which clients reach this particular broker. */
  readonly ownPort?: number | undefined;
  /** Called when a client has started or cancelled a drain. */
  readonly drains?: (draining: boolean) => void;
  /** Whether that broker is one of these processes. */
  readonly isBeside?: (broker: string) => boolean;
}

/** Creates the gRPC port of a broker, with all services. It does not listen yet. */
export function createGrpc(config: Config, parts: GrpcPortParts, sharing: SharedPortOptions): GrpcServer {
  const { broker, logger, tls } = parts;
  const { metrics } = broker;
  const counts = {
    limit: (key: string) => metrics.limits.of(key).add(),
    broken: (reason: string) => metrics.connectionsBroken.of(reason).add(),
  };
  const maxConnections = connectionsWithin(1 / 2, config.grpc.maxConnections);
  const options = { ...config.grpc, maxConnections, ownPort: sharing.ownPort, tls };
  return new GrpcServer(servicesOf(config, parts, sharing), { clock, random, logger, counts }, options);
}

function servicesOf(
  config: Config,
  parts: GrpcPortParts,
  { drains, isBeside }: SharedPortOptions,
): Service[] {
  const { broker, version, status, tenants, latencies, access, logger } = parts;
  const { limits, session, grpc, data } = config;
  const principals = new PrincipalQuotas({ broker, clock, limits });
  const finder = new TaskLookup(broker, clock);
  const fair = new FairQueue({
    clock,
    divided: () => tenants.divided,
    congested: () => broker.ingress.waitingBytes > CONGESTED_BYTES,
  });
  const sessions = new SessionAcceptor({
    principals,
    broker,
    clock,
    random,
    finder,
    tenants,
    fair,
    maxSessions: limits.sessions,
    logger,
    settings: {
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
    },
  });
  const native = new BrokerService({
    principals,
    broker,
    clock,
    access,
    sessions,
    finder,
    tenants,
    fair,
    log: data.log,
    describe: () => status.view(LEVEL),
  });
  const eventBus = new EventBusService({
    principals,
    broker,
    clock,
    random,
    logger,
    access,
    tenants,
    fair,
    taskBytes: limits.taskBytes,
    maxSessions: limits.sessions,
  });
  const admin = new AdminService({ broker, clock, latencies, status, tenants, access, drains, isBeside });
  return [
    {
      definition: serviceDefinition(BrokerDescriptor, ['connect', 'publish']),
      implementation: native.implementation(),
    },
    { definition: serviceDefinition(EventBus, EVENT_BUS_METHODS), implementation: eventBus.implementation() },
    { definition: serviceDefinition(Admin), implementation: admin.implementation() },
    ...grpcHealth(broker, [BrokerDescriptor.typeName, EventBus.typeName, Admin.typeName]),
    ...reflection([BrokerDescriptor, EventBus, Admin, Health]),
  ];
}
