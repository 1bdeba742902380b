import { logVerbosity, setLogVerbosity } from '@grpc/grpc-js';
import type { Api } from '../api/api.ts';
import type { Config } from '../config/schema.ts';
import { A2A_SERVICE, a2aService } from '../frontend/a2a/grpc/service.ts';
import { agentHubService } from '../frontend/agenthub/service.ts';
import { eventBusService } from '../frontend/eventbus/service.ts';
import { adminService } from '../frontend/native/admin-service.ts';
import { brokerService } from '../frontend/native/broker-service.ts';
import { payloadService } from '../frontend/native/payload-service.ts';
import { registryService } from '../frontend/native/registry-service.ts';
import { grpcHealth } from '../frontend/ops/grpc-health.ts';
import type { Metrics } from '../obs/metrics.ts';
import { packageVersion } from '../std/files.ts';
import type { Logger } from '../std/logger.ts';
import { capConnections, systemClock as clock, systemRandom } from '../std/system.ts';
import { CALL_BYTES } from '../transport/grpc/memory-budget.ts';
import { reflection } from '../transport/grpc/reflection.ts';
import type { GrpcParts, Service } from '../transport/grpc/server.ts';
import { GrpcServer } from '../transport/grpc/server.ts';
import { BufferBudget } from '../transport/http/api/buffer-budget.ts';
import type { TlsSource } from '../transport/tls/reloader.ts';
import { Admin } from '../wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../wire/gen/agenthub/v1/broker_pb.ts';
import { Payloads } from '../wire/gen/agenthub/v1/payload_pb.ts';
import { Registry } from '../wire/gen/agenthub/v1/registry_pb.ts';
import { AgentHub } from '../wire/gen/compat/agenthub_pb.ts';
import { EventBus } from '../wire/gen/eventbus/eventbus_pb.ts';
import { Health } from '../wire/gen/health/v1/health_pb.ts';
import { agentOptions } from './a2a.ts';
import type { Departure } from './departure.ts';

const DESCRIBED = [Broker, EventBus, Admin, Registry, Payloads, AgentHub];
/** The services with long calls that a client can't resume at another broker. */
const AWAITED = [A2A_SERVICE, Payloads.typeName];

/** Shared by all servers of a process, because they have no state, and indexing the descriptors takes most of a start. */
let reflectionServices: Service[] | undefined;

/** The dependencies of the gRPC port. */
export interface GrpcPortParts {
  readonly api: Api;
  readonly metrics: Metrics;
  readonly logger: Logger;
  readonly tls: TlsSource | undefined;
  /** Whether any credentials are configured. */
  readonly hasCredentials: boolean;
  /** An additional port for this process alone, if `grpc.port` is shared with other processes. */
  readonly ownPort: number | undefined;
  readonly departure: Departure;
  readonly onAccept: NonNullable<GrpcParts['onAccept']>;
}

/** Creates the gRPC port of a broker, with all services. It does not listen yet. */
export function createGrpc(
  config: Config,
  { api, metrics, logger, tls, hasCredentials, ownPort, departure, onAccept }: GrpcPortParts,
): GrpcServer {
  // grpc-js prints every malformed header to stderr, with its value, which may be a token.
  if (process.env['GRPC_VERBOSITY'] === undefined) setLogVerbosity(logVerbosity.NONE);
  const counts = {
    limit: (key: string) => metrics.limits.of(key).add(),
    broken: (reason: string) => metrics.connectionsBroken.of(reason).add(),
  };
  const options = { ...config.grpc, maxConnections: maxConnections(config), hasCredentials, ownPort, tls };
  const onCall: GrpcParts['onCall'] = (path, stream) => {
    const service = path.slice(1, path.indexOf('/', 1));
    if (service === Health.typeName) departure.checked();
    else if (AWAITED.includes(service)) departure.track(stream);
  };
  return new GrpcServer(
    servicesOf(api, config, departure.stopping.signal),
    { clock, logger, counts, onCall, onAccept },
    options,
  );
}

/** The most connections that the limits admit if each has a session. */
export function connectionLimit(config: Config): number {
  const calls = Math.floor(config.grpc.maxBufferBytes / CALL_BYTES);
  return Math.min(maxConnections(config), calls, config.limits.sessions);
}

function maxConnections({ grpc }: Config): number {
  return capConnections(1 / 2, grpc.maxConnections);
}

function servicesOf(api: Api, config: Config, stopping: AbortSignal): Service[] {
  const { a2a, grpc, limits, service } = config;
  return [
    brokerService(api, clock),
    adminService(api),
    registryService(api),
    payloadService(api),
    eventBusService(api),
    agentHubService(api, { clock, random: systemRandom, version: service.version ?? packageVersion() }),
    a2aService(
      api,
      {
        ...agentOptions(config),
        defaultMailbox: a2a.defaultMailbox,
        taskBytes: limits.taskBytes,
        budget: new BufferBudget(grpc.maxBufferBytes, { key: 'grpc.maxBufferBytes' }),
      },
      stopping,
    ),
    ...grpcHealth(api, [...DESCRIBED.map(({ typeName }) => typeName), A2A_SERVICE]),
    ...(reflectionServices ??= reflection([...DESCRIBED, Health])),
  ];
}
