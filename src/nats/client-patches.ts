import type { Socket } from 'node:net';
import type { ConnectionOptions, NatsConnection } from 'nats';
import { DebugEvents, ErrorCode, Events } from 'nats';
import { StoredMsgImpl } from 'nats/lib/jetstream/jsmstream_api.js';
import { ProtocolHandler } from 'nats/lib/nats-base-client/protocol.js';
import { ServerImpl } from 'nats/lib/nats-base-client/servers.js';
import type { Logger } from '../std/logger.ts';
import { systemClock } from '../std/system.ts';
import { SilentServers } from './silent-servers.ts';

/** The private fields of the nats client that are patched. */
interface Internals {
  readonly protocol: {
    /** Dispatches a message to its subscription. */
    processMsg: (...message: unknown[]) => void;
    readonly options: {
      servers: string[];
      reconnectDelayHandler: () => number;
      ignoreClusterUpdates: boolean;
    };
    readonly servers: {
      getServers(): readonly { readonly src: string; lastConnect: number }[];
      addServer(address: string): void;
      /** Adds the servers that the connected server advertises. */
      update(info: NatsConnection['info']): void;
      /** Sets the connected server's host name as the TLS name of servers that were added by IP address. */
      updateTLSName(): void;
    };
    /** The latest attempt to connect. */
    readonly transport: { readonly socket?: Socket; done: boolean };
    readonly lastError?: Error;
  };
}

// The client waits for DNS without a limit, and has no option for that. But it passes its option `resolve` on unchanged.
// oxlint-disable-next-line typescript/unbound-method -- It is called with its instance.
const { resolve: resolveServer } = ServerImpl.prototype;
ServerImpl.prototype.resolve = function (options) {
  const { resolve } = options;
  return resolveServer.call(this, typeof resolve === 'function' ? { ...options, fn: resolve } : options);
};

// The client waits for its whole timeout if the other end closes the connection during the handshake.
// oxlint-disable-next-line typescript/unbound-method -- It is called with its instance.
const { disconnected } = ProtocolHandler.prototype;
ProtocolHandler.prototype.disconnected = function (error) {
  this.connectError?.(error ?? new Error('the connection was closed during the handshake'));
  return disconnected.call(this, error);
};

// The client decodes a stored message byte by byte, which takes most of the time of reading a large one.
StoredMsgImpl.prototype._parse = (base64) => {
  const bytes = new Uint8Array(Buffer.byteLength(base64, 'base64'));
  Buffer.from(bytes.buffer).write(base64, 'base64');
  return bytes;
};

/** The option with which a connection resolves host names through this function. */
export function resolveOption(
  resolve: (host: string) => Promise<string[]>,
): Pick<ConnectionOptions, 'resolve'> {
  return { resolve: resolve as unknown as boolean };
}

/**
 * Works around defects of the nats client. Resolves when the connection is closed.
 *
 * - An exception in a subscription callback stops the read loop. Nothing more is received until pings time out.
 * - When pings time out, the client waits for its pending writes, which a hung server never reads. The operating system
 *   abandons them only after 15 minutes.
 * - A connection attempt that times out is not closed. If the server responds later, the end of that attempt counts as
 *   the loss of the current connection, which is replaced but stays open, and so ends the next one too.
 * - During the first connect, each server that refuses the client advertises the others, so the client retries forever
 *   and never reports the refusal. Server discovery is therefore enabled only here (`ignoreClusterUpdates`).
 * - A configured server that fails during the first connect is forgotten, although it may later be the only one.
 * - A server that is advertised later by IP address is not verified against the host name like the earlier ones.
 * - Protocol errors from the server, such as too many subscriptions, are not reported.
 * - The reconnect delay uses the wall clock. After the clock is set back, the client waits until it has caught up.
 */
export async function patchClient(nats: NatsConnection, logger: Logger): Promise<void> {
  const { protocol } = nats as unknown as Internals;
  const { processMsg: dispatch } = protocol;
  protocol.processMsg = (...message) => {
    try {
      dispatch.apply(protocol, message);
    } catch (error) {
      logger.error(
        { error },
        'handling a NATS message failed: this is a bug in AgentHub; please report this',
      );
    }
  };
  const { options, servers } = protocol;
  const { reconnectDelayHandler: delay } = options;
  options.reconnectDelayHandler = () => {
    const now = systemClock.now();
    for (const server of servers.getServers()) server.lastConnect = Math.min(server.lastConnect, now);
    return delay();
  };
  const remembered = new Set(servers.getServers().map(({ src }) => src));
  for (const address of options.servers) if (!remembered.has(address)) servers.addServer(address);
  options.ignoreClusterUpdates = false;
  servers.update(nats.info);
  servers.updateTLSName();
  let attempt = protocol.transport;
  const silentServers = new SilentServers(nats);
  const logged = new Set<string>();
  for await (const { type, data } of nats.status()) {
    silentServers.observe(type);
    const error = data === ErrorCode.ProtocolError ? protocol.lastError?.message : undefined;
    if (error !== undefined && !logged.has(error)) {
      logged.add(error);
      logger.warn({ error }, 'NATS reported a protocol error on a connection of this broker');
    }
    if (type === Events.Update) servers.updateTLSName();
    if (type === DebugEvents.StaleConnection) protocol.transport.socket?.destroy();
    if (type !== DebugEvents.Reconnecting || attempt === protocol.transport) continue;
    attempt.done = true;
    attempt.socket?.destroy();
    attempt = protocol.transport;
  }
}
