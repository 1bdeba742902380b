import type { Socket } from 'node:net';
import type { NatsConnection } from 'nats';
import { DebugEvents, ErrorCode, Events } from 'nats';
import type { Logger } from '../std/logger.ts';
import { systemClock } from '../std/system.ts';

/** What the client does not export. */
interface Internals {
  readonly protocol: {
    /** Gives a message to its subscription. */
    processMsg: (...message: unknown[]) => void;
    readonly options: { reconnectDelayHandler: () => number; ignoreClusterUpdates: boolean };
    readonly servers: {
      getServers(): readonly { lastConnect: number }[];
      /** Adds the servers that another one has named. */
      update(info: NatsConnection['info']): void;
      /** Expects the name of the connected server in the certificates of those that were added by address. */
      updateTLSName(): void;
    };
    /** The latest attempt to connect. */
    readonly transport: { readonly socket?: Socket; done: boolean };
    readonly lastError?: Error;
  };
}

/**
 * Corrects how the client reads from a connection, gives it up and makes the next one. Resolves when the connection is
 * closed.
 *
 * - An error in the callback of a subscription would end the reading: nothing more would be heard until pings go
 *   unanswered, a quarter of a minute later.
 * - When the server stops answering pings, the client waits for its pending writes, which a server that hangs never
 *   reads; the operating system gives up on those only after a quarter of an hour.
 * - An attempt that takes too long is left alone. If the server answers it later, its end counts as the loss of the
 *   connection that was made meanwhile, which is then replaced, but stays open, and ends the next one in its turn.
 * - While it connects for the first time, each server that refuses it names the others, which it then tries, again and
 *   again, and nobody hears of the refusal. So it learns of other servers only now (`ignoreClusterUpdates`).
 * - A server that is advertised later, by its IP, would not be verified against the host name like the earlier ones.
 * - What a server complains about, such as too many subscriptions, is told to nobody.
 * - The time of the last attempt is compared with the wall clock. After that was set back, the client would not connect
 *   until it has caught up.
 */
export async function patchClient(nats: NatsConnection, logger: Logger): Promise<void> {
  const { protocol } = nats as unknown as Internals;
  const { processMsg: hear } = protocol;
  protocol.processMsg = (...message) => {
    try {
      hear.apply(protocol, message);
    } catch (error) {
      logger.error({ error }, 'a message from NATS was not handled: a fault of AgentHub; please report this');
    }
  };
  const { options, servers } = protocol;
  const { reconnectDelayHandler: delay } = options;
  options.reconnectDelayHandler = () => {
    const now = systemClock.now();
    for (const server of servers.getServers()) server.lastConnect = Math.min(server.lastConnect, now);
    return delay();
  };
  options.ignoreClusterUpdates = false;
  servers.update(nats.info);
  servers.updateTLSName();
  let attempt = protocol.transport;
  const told = new Set<string>();
  for await (const { type, data } of nats.status()) {
    const error = data === ErrorCode.ProtocolError ? protocol.lastError?.message : undefined;
    if (error !== undefined && !told.has(error)) {
      told.add(error);
      logger.warn({ error }, 'NATS complains about a connection of this broker');
    }
    if (type === Events.Update) servers.updateTLSName();
    if (type === DebugEvents.StaleConnection) protocol.transport.socket?.destroy();
    if (type !== DebugEvents.Reconnecting || attempt === protocol.transport) continue;
    attempt.done = true;
    attempt.socket?.destroy();
    attempt = protocol.transport;
  }
}
