import type { NatsConnection } from 'nats';
import { sleep } from '../std/clock.ts';
import { stopwatch, systemClock } from '../std/system.ts';
import type { ConnectionRegistry, NatsRole } from './connection.ts';
import { serverOf, watchConnection } from './connection.ts';

/** How long {@link NatsMetrics.state} waits for a round trip, in milliseconds. */
const PING_MS = 250;

interface Watched {
  readonly nats: NatsConnection;
  connected: boolean;
  disconnects: number;
  roundTripSeconds: number;
  /** The measurement in progress. */
  ping?: Promise<number | undefined> | undefined;
}

/** A summary of all connections of a broker. The server is the one that carries the messages between brokers. */
export interface ConnectionSummary {
  readonly connected: boolean;
  readonly server?: string;
  readonly version?: string;
  readonly rttMs?: number | undefined;
  readonly reconnects: number;
}

/** A value for each connection. */
export type PerConnection = readonly (readonly [role: NatsRole, value: number])[];

/** Collects metrics about the connections of one broker to NATS, to be read when metrics are scraped. */
export class NatsMetrics implements ConnectionRegistry {
  readonly #connections = new Map<NatsRole, Watched>();

  /** Starts collecting metrics about a connection. */
  add(role: NatsRole, nats: NatsConnection): void {
    const watched: Watched = { nats, connected: true, disconnects: 0, roundTripSeconds: 0 };
    this.#connections.set(role, watched);
    void watchConnection(nats, {
      lost: () => {
        if (watched.connected) watched.disconnects++;
        watched.connected = false;
      },
      restored: () => (watched.connected = true),
    });
  }

  /** 1 for each connection that is up, 0 for the others. */
  connected(): PerConnection {
    return this.#each(({ connected, nats }) => (connected && !nats.isClosed() ? 1 : 0));
  }

  disconnects(): PerConnection {
    return this.#each(({ disconnects }) => disconnects);
  }

  /** The round-trip times in seconds, as measured after the last call. Each call starts the next measurement. */
  roundTrips(): PerConnection {
    return this.#each((watched) => {
      void ping(watched);
      return watched.roundTripSeconds;
    });
  }

  sentBytes(): PerConnection {
    return this.#each(({ nats }) => nats.stats().outBytes);
  }

  receivedBytes(): PerConnection {
    return this.#each(({ nats }) => nats.stats().inBytes);
  }

  sentMessages(): PerConnection {
    return this.#each(({ nats }) => nats.stats().outMsgs);
  }

  receivedMessages(): PerConnection {
    return this.#each(({ nats }) => nats.stats().inMsgs);
  }

  /** Summarizes the open connections, and measures a round trip. Has no `rttMs` if the server is slow to respond. */
  async state(): Promise<ConnectionSummary> {
    const bus = this.#connections.get('bus');
    const rttMs = bus && (await Promise.race([ping(bus), sleep(systemClock, PING_MS).then(() => undefined)]));
    const open = [...this.#connections.values()].filter(({ nats }) => !nats.isClosed());
    const reconnects = Math.max(
      0,
      ...open.map(({ disconnects, connected }) => disconnects - (connected ? 0 : 1)),
    );
    const info = bus?.nats.info;
    if (!bus || !info || open.some(({ connected }) => !connected)) return { connected: false, reconnects };
    return { connected: true, server: serverOf(bus.nats), version: info.version, rttMs, reconnects };
  }

  #each(read: (watched: Watched) => number): PerConnection {
    return Array.from(this.#connections, ([role, watched]) => [role, read(watched)] as const);
  }
}

/** Measures a round trip in milliseconds, or joins the measurement in progress. `undefined` if the connection is down. */
function ping(watched: Watched): Promise<number | undefined> {
  if (!watched.connected || watched.nats.isClosed()) return Promise.resolve(undefined);
  // The client's own result is in whole milliseconds, which is 0 on most local networks.
  const elapsed = stopwatch();
  return (watched.ping ??= watched.nats
    .rtt()
    .then(
      () => {
        const ms = Math.round(elapsed() * 1000) / 1000;
        watched.roundTripSeconds = ms / 1000;
        return ms;
      },
      () => undefined,
    )
    .finally(() => (watched.ping = undefined)));
}
