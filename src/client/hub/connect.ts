import type { Tracer } from '@opentelemetry/api';
import { brokerAddressesFromEnv } from '../../core/broker-address.ts';
import type { Environment } from '../../std/environment.ts';
import type { HubError } from '../../std/errors.ts';
import { silent } from '../../std/logger.ts';
import { systemClock, systemRandom } from '../../std/system.ts';
import { invalidField, checkOptionNames, checkTimeout, name, optionNames } from '../base/checks.ts';
import type { TlsOptions } from '../connection/dial.ts';
import { withEnvironment } from '../connection/environment.ts';
import type { Token } from '../connection/grpc.ts';
import { GrpcTransport } from '../connection/grpc.ts';
import type { Transport } from '../connection/link.ts';
import type { HubOptions } from './hub.ts';
import { Hub } from './hub.ts';
import type { Logger } from '../base/logger.ts';
import { warnings } from '../base/logger.ts';
import { checkNodeVersion } from '../connection/node-version.ts';
import type { SessionState } from '../connection/connector.ts';
import type { HandlerOptions } from '../steps/handler-options.ts';
import { HANDLER_OPTIONS, handlerOptionsOf } from '../steps/handler-options.ts';
import { clientTraces } from '../tasks/traces.ts';

/**
 * Options of {@link connect}. Times are in milliseconds. `address`, `token`, `tls` and `namespace` default to `env`.
 */
export interface ConnectOptions extends HandlerOptions {
  /**
   * A host, `host:port`, `grpc://host:port`, or any other gRPC target; in a cluster without a load balancer several of
   * them, separated by commas. Default: {@link addressFromEnv}.
   */
  readonly address?: string | undefined;
  /** Name of your agent: the default requester of its tasks, and the default name of its workers. */
  readonly agent?: string | undefined;
  /**
   * The bearer token, if the broker needs one. For tokens that expire pass a function: it is called before each
   * connection, and the session continues.
   */
  readonly token?: Token | undefined;
  /**
   * Enables TLS; `{}` trusts Node's root CAs. A function is called before each connection, so that renewed certificates
   * are used.
   */
  readonly tls?: TlsOptions | (() => TlsOptions) | undefined;
  /** The namespace to work in, for administrators of the default namespace. */
  readonly namespace?: string | undefined;
  /**
   * The `AGENTHUB_CLIENT_*` and `AGENTHUB_BROKER_*` variables, which supply the options that are not given; `{}`
   * ignores the environment. Default: `process.env`.
   */
  readonly env?: Environment | undefined;
  /** Name and version of your program, shown to operators. */
  readonly client?: string | undefined;
  /** Largest frame to receive, in bytes. The broker limits the pages of a task's events instead. Default: 64 MiB. */
  readonly maxFrameBytes?: number | undefined;
  /** Bytes of unacknowledged tasks above which `publish` waits. Default: 16 MiB. */
  readonly maxUnacknowledgedBytes?: number | undefined;
  /** How long `connect` tries to reach a broker. Default: 10 s. */
  readonly connectTimeoutMs?: number | undefined;
  /** How long `publish` waits for the acknowledgement. Default: 30 s. */
  readonly publishTimeoutMs?: number | undefined;
  /** Receives log messages; false: none. Default: warnings and errors go to standard error. */
  readonly logger?: Logger | false | undefined;
  /**
   * An OpenTelemetry tracer for the tasks, or false for none. Default: that of the `TracerProvider` registered when
   * `connect` is called, if there is one.
   */
  readonly tracer?: Tracer | false | undefined;
  /** Called when the connection state changes; `why` is the error that caused the change. */
  readonly onStateChange?: ((state: SessionState, why: HubError | undefined) => unknown) | undefined;
}

const CONNECT = optionNames<ConnectOptions>({
  address: true,
  agent: true,
  token: true,
  tls: true,
  namespace: true,
  env: true,
  client: true,
  maxFrameBytes: true,
  maxUnacknowledgedBytes: true,
  connectTimeoutMs: true,
  publishTimeoutMs: true,
  logger: true,
  tracer: true,
  ...HANDLER_OPTIONS,
  onStateChange: true,
});

const DIAL_MS = 5_000;
const CALL_MS = 30_000;
const MIB = 1024 * 1024;

/**
 * Connects to AgentHub. From then on the connection reconnects by itself.
 *
 * @throws HubError `invalid` if an option is not valid; `unavailable` if no broker responds in time;
 *   `unauthenticated` or `permission` if it refuses the client; `precondition` on a Node older than 24, or if the broker
 *   is too old for this SDK.
 */
export function connect(options: ConnectOptions = {}): Promise<Hub> {
  return connectWith(options, (transport, hubOptions) => new Hub(transport, hubOptions));
}

/** Like {@link connect}, for the test harness, which observes the transport. */
export async function connectWith(
  options: ConnectOptions,
  createHub: (transport: Transport, options: HubOptions) => Hub,
): Promise<Hub> {
  checkNodeVersion(process.versions.node);
  // JavaScript callers may pass a bare address. Ignoring it would silently connect to the default broker.
  if (typeof options !== 'object')
    throw invalidField('options', "must be an object: connect({ address: 'localhost:50051' })");
  checkOptionNames(options, CONNECT);
  const { logger = warnings } = options;
  checkTimeout(options.connectTimeoutMs, 'connectTimeoutMs');
  checkTimeout(options.publishTimeoutMs, 'publishTimeoutMs');
  // eslint-disable-next-line no-restricted-properties -- `connect` is the composition root of the SDK
  const { env = process.env, maxFrameBytes = 64 * MIB } = options;
  const { targets, token, namespace, tls } = withEnvironment(options, env);
  if (token !== undefined && typeof token !== 'string' && typeof token !== 'function')
    throw invalidField('token', 'must be text, or a function that returns text');
  if (namespace !== undefined) name(namespace, 'namespace');
  const transport = new GrpcTransport({ clock: systemClock, token, namespace, tls, maxFrameBytes });
  const hub = createHub(transport, {
    address: rotated(targets).join(','),
    agent: name(options.agent ?? '', 'agent'),
    client: name(options.client ?? 'agenthub-js', 'client'),
    dialMs: DIAL_MS,
    connectMs: options.connectTimeoutMs ?? 10_000,
    callMs: CALL_MS,
    publisher: {
      unacknowledgedBytes: options.maxUnacknowledgedBytes ?? 16 * MIB,
      timeoutMs: options.publishTimeoutMs ?? 30_000,
    },
    ...handlerOptionsOf(options),
    clock: systemClock,
    random: systemRandom,
    logger: logger || silent,
    traces: await clientTraces(options.tracer),
    onStateChange: options.onStateChange ?? (() => {}),
  });
  await hub.open();
  return hub;
}

/** Rotates the targets by a random amount, which spreads programs over the brokers. */
function rotated(targets: readonly string[]): string[] {
  const first = Math.floor(systemRandom.float() * targets.length);
  return [...targets.slice(first), ...targets.slice(0, first)];
}

/**
 * The address that `connect` uses by default: `AGENTHUB_CLIENT_HOST` or `AGENTHUB_BROKER_ADDR`, with
 * `AGENTHUB_CLIENT_PORT` or `AGENTHUB_BROKER_PORT`; without them `localhost:50051`.
 *
 * @throws HubError `invalid`, naming the variable.
 */
export function addressFromEnv(env: Environment): string {
  return brokerAddressesFromEnv(env).join(',');
}
