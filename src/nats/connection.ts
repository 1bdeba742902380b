import { isIP } from 'node:net';
import type { ConnectionOptions, NatsConnection, ServerInfo, StreamInfo } from 'nats';
import { Events } from 'nats';
import { redactUrl } from '../std/redact-url.ts';
import type { Logger } from '../std/logger.ts';
import { parseNatsUrls } from '../config/nats-url.ts';
import { systemClock } from '../std/system.ts';
import type { NatsAuthOptions } from './credentials.ts';
import { NatsCredentials } from './credentials.ts';
import { fromNatsError } from './errors.ts';
import { patchClient, resolveOption } from './client-patches.ts';
import { HostResolver } from './host-resolver.ts';
import type { ServerProblems } from './server-problems.ts';
import type { SlowDisks } from './slow-disks.ts';
import type { NatsTls } from './tls.ts';
import { tlsOptions } from './tls.ts';

/** What a connection to NATS is used for. */
export type NatsRole = 'writing' | 'reading' | 'replaying' | 'bus' | 'documents' | 'history';

/** Is notified of new connections, to collect their metrics. */
export interface ConnectionRegistry {
  add(role: NatsRole, nats: NatsConnection): void;
}

/** Is notified of new connections, to keep them at servers that work. */
export interface ConnectionMonitor extends ConnectionRegistry {
  readonly problems: ServerProblems;
  readonly disks: SlowDisks;
  /** Whether the connection's server is known to be cut off or slow, while another one works. */
  isAtBadServer(nats: NatsConnection): boolean;
  /** Call with a request that was just sent. Replaces the stream's leader if it keeps answering late. Never rejects. */
  observeLeader(nats: NatsConnection, request: Promise<StreamInfo>): Promise<void>;
}

/** Where to find NATS, and how to log in. */
export interface NatsAccess extends NatsAuthOptions, NatsTls {
  /**
   * Each is `host:port` or a URL, see {@link parseNatsUrls}. The broker connects to any one of them. One `tls://`
   * requires TLS of all servers, including those that are discovered later.
   */
  readonly servers: readonly string[];
  /** The prefix of all names that belong to this cluster, including its inboxes. */
  readonly prefix: string;
  /** Credentials shared by all connections of a broker. Without them, the fields of this object are read once. */
  readonly credentials?: NatsCredentials | undefined;
  /** Notified of every connection that is made. */
  readonly metrics?: ConnectionRegistry | undefined;
  /** Without it, a connection leaves only a server that does not answer pings. */
  readonly monitor?: ConnectionMonitor | undefined;
  /** Shared by all connections of a process. Without it, each connection remembers its own addresses. */
  readonly resolver?: HostResolver | undefined;
  readonly logger: Logger;
}

/** Events of a connection. */
export interface ConnectionEvents {
  lost?(): void;
  restored(): void;
  /** The server refused a publish to that subject. */
  denied?(subject: string): void;
}

/** The ping interval in milliseconds. */
const PING_MS = 1000;
/** Intervals without any traffic after which a server is considered dead. Its peers elect new leaders after 4 to 9 s. */
const MAX_PINGS = 4;
const RECONNECT_MS = 200;
const CONNECT_MS = 5000;
/** How often a new connection tries to get another server than a bad one. */
const MAX_REDIALS = 5;
/** How long {@link connectToProbe} waits for a server, in milliseconds. */
const PROBE_MS = 2000;

/**
 * Connects to NATS. If the connection is lost later, it reconnects for as long as it takes.
 *
 * @throws HubError `unavailable` if no server responds, `unauthenticated` if the login is refused, `invalid` if a file
 * can't be read or a URL is wrong, `precondition` if TLS fails.
 */
export async function connectNats(access: NatsAccess, name: string, role: NatsRole): Promise<NatsConnection> {
  const where = redactUrl(access.servers.join(', '));
  const options = connectionOptions(access, name);
  const credentials = access.credentials ?? new NatsCredentials(access);
  try {
    let nats = await credentials.connect(options);
    for (let left = MAX_REDIALS; left > 0 && access.monitor?.isAtBadServer(nats); left--) {
      await nats.close();
      nats = await credentials.connect(options);
    }
    void patchClient(nats, access.logger);
    access.metrics?.add(role, nats);
    access.monitor?.add(role, nats);
    return nats;
  } catch (error) {
    throw fromNatsError(error, `connecting to NATS at ${where}`);
  }
}

/**
 * Connects once to each server that is configured or that `nats` advertises, and returns their INFO. Unreachable
 * servers are left out.
 */
export async function probeServers(access: NatsAccess, nats: NatsConnection): Promise<ServerInfo[]> {
  const addresses = serverAddresses(access, [nats]);
  addresses.delete(nats.getServer());
  const infos = await Promise.all(
    Array.from(addresses, async (address) => {
      const probe = await connectToProbe(access, address, 'agenthub (version check)');
      const info = probe?.info;
      await probe?.close();
      return info;
    }),
  );
  return infos.filter((info) => info !== undefined);
}

/** The addresses that are configured, or that the servers of these connections advertise. */
export function serverAddresses(access: NatsAccess, connections: readonly NatsConnection[]): Set<string> {
  const advertised = connections.flatMap(({ info }) => info?.connect_urls ?? []);
  return new Set([...parseNatsUrls(access.servers).addresses, ...advertised]);
}

/** Opens a connection to one address, which is not restored when it is lost. `undefined` if that fails. */
export async function connectToProbe(
  access: NatsAccess,
  address: string,
  name: string,
): Promise<NatsConnection | undefined> {
  try {
    const credentials = access.credentials ?? new NatsCredentials(access);
    return await credentials.connectOnce({
      ...connectionOptions(access, name),
      servers: address,
      timeout: PROBE_MS,
    });
  } catch {
    return undefined;
  }
}

/** The name of a connection's server, or its address if it has no name, and so reports its random id. */
export function serverOf(nats: NatsConnection): string {
  const { info } = nats;
  return info === undefined || info.server_name === info.server_id ? nats.getServer() : info.server_name;
}

/**
 * The prefix of the inboxes of a cluster's brokers. It keeps them apart from other inboxes in the same account, which
 * the brokers may not read.
 */
export function inboxOf(prefix: string): string {
  return `_INBOX.${prefix}`;
}

/** Reports the state of a connection to `events` until the connection is closed. */
export async function watchConnection(nats: NatsConnection, events: ConnectionEvents): Promise<void> {
  let connected = true;
  for await (const status of nats.status()) {
    if (status.type === Events.Disconnect || status.type === Events.Reconnect) {
      // After refused logins, the client reports each further attempt as a disconnect and a reconnect.
      if (connected === (status.type === Events.Reconnect)) continue;
      connected = !connected;
      if (connected) events.restored();
      else events.lost?.();
    } else if (status.type === Events.Error && status.permissionContext?.operation === 'publish') {
      events.denied?.(status.permissionContext.subject);
    }
  }
}

function connectionOptions(access: NatsAccess, name: string): ConnectionOptions & { servers: string[] } {
  const urls = parseNatsUrls(access.servers);
  const tls = tlsOptions({ ...access, tls: access.tls === true || urls.tls });
  const resolver = access.resolver ?? new HostResolver({ clock: systemClock, logger: access.logger });
  for (const address of urls.addresses) {
    const host = address.replace(/:\d+$/, '');
    if (!host.includes(':') && isIP(host) === 0) resolver.prefetch(host);
  }
  return {
    servers: [...urls.addresses],
    name,
    inboxPrefix: inboxOf(access.prefix),
    timeout: CONNECT_MS,
    pingInterval: PING_MS,
    maxPingOut: MAX_PINGS,
    maxReconnectAttempts: -1,
    // Otherwise each request captures a stack trace.
    noAsyncTraces: true,
    // The credentials may be corrected while the broker keeps trying.
    ignoreAuthErrorAbort: true,
    // Until the first connection is established; see `patchClient`.
    ignoreClusterUpdates: true,
    reconnectTimeWait: RECONNECT_MS,
    reconnectJitter: RECONNECT_MS,
    ...resolveOption((host) => resolver.resolve(host)),
    ...(tls && { tls }),
  };
}
