import type { NatsConnection, Subscription } from 'nats';
import { createInbox } from 'nats';
import type { NatsAccess } from '../../nats/connection.ts';
import { connectNats, watchConnection } from '../../nats/connection.ts';
import { fromNatsError } from '../../nats/errors.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import type { Logger } from '../../std/logger.ts';
import type { Bus, BusSubscription } from '../bus.ts';

/** Options of {@link NatsBus.open}. */
export interface NatsBusOptions extends NatsAccess {
  /** Name of the connection in NATS. */
  readonly name: string;
  readonly clock: Clock;
}

/** The timeout of the probe message, in milliseconds. */
const PROBE_TIMEOUT_MS = 5000;
/** Pause before subscribing again after NATS has refused it, in milliseconds. */
const RESUBSCRIBE_MS = 1000;

/** Messages between brokers over core NATS, on a connection of its own. */
export class NatsBus implements Bus {
  connected = true;
  private readonly nats: NatsConnection;
  private readonly prefix: string;
  private readonly clock: Clock;
  private readonly logger: Logger;
  private readonly watchers: ((connected: boolean) => void)[] = [];
  private readonly denied = new Set<string>();

  /**
   * Connects, and checks that published messages arrive.
   *
   * @throws HubError `unavailable`, `unauthenticated`, `permission`, or `invalid` if a file can't be read.
   */
  static async open(options: NatsBusOptions): Promise<NatsBus> {
    const nats = await connectNats(options, `${options.name} (bus)`, 'bus');
    const subject = createInbox(`${options.prefix}.b.probe`);
    try {
      // The request is sent to its own reply subject, so it is its own response.
      await nats.request(subject, undefined, { noMux: true, reply: subject, timeout: PROBE_TIMEOUT_MS });
    } catch (error) {
      await nats.close();
      throw fromNatsError(error, `publishing to other brokers on ${options.prefix}.b.>`);
    }
    return new NatsBus(nats, options);
  }

  private constructor(nats: NatsConnection, { prefix, clock, logger }: NatsBusOptions) {
    this.nats = nats;
    this.prefix = `${prefix}.b.`;
    this.clock = clock;
    this.logger = logger;
    void watchConnection(nats, {
      lost: () => this.setConnected(false),
      restored: () => this.setConnected(true),
      denied: (subject) => this.logOnce(subject, `NATS forbids publishing to ${subject}`),
    });
  }

  publish(subject: string, bytes: Uint8Array): void {
    if (!this.connected || this.nats.isClosed()) return;
    try {
      this.nats.publish(this.prefix + subject, bytes);
    } catch (error) {
      this.logOnce(subject, fromNatsError(error, `publishing ${bytes.length} bytes to ${subject}`).message);
    }
  }

  subscribe(subject: string, onMessage: (bytes: Buffer) => void): BusSubscription {
    let subscription: Subscription;
    let retry: Timer | undefined;
    const listen = (): void => {
      subscription = this.nats.subscribe(this.prefix + subject, {
        callback: (error, message) => {
          // Copy, because the data is a slice of a socket buffer, and would keep all of it in memory.
          if (error === null) return onMessage(Buffer.from(message.data));
          this.logOnce(subject, fromNatsError(error, `subscribing to ${this.prefix}${subject}`).message);
          // The NATS client drops a refused subscription, but it may be allowed soon.
          retry = this.clock.after(RESUBSCRIBE_MS, () => {
            if (!this.nats.isClosed()) listen();
          });
        },
      });
    };
    listen();
    return {
      stop: () => {
        retry?.cancel();
        subscription.unsubscribe();
      },
    };
  }

  watch(watcher: (connected: boolean) => void): void {
    this.watchers.push(watcher);
  }

  /** Sends pending messages, and closes the connection. */
  async close(): Promise<void> {
    // Without a connection, nothing can be sent.
    if (this.connected) await this.nats.flush().catch(() => {});
    await this.nats.close();
  }

  private setConnected(connected: boolean): void {
    if (connected === this.connected) return;
    this.connected = connected;
    for (const watcher of this.watchers) watcher(connected);
  }

  /** Logs a problem with a subject, once. */
  private logOnce(subject: string, message: string): void {
    if (this.denied.has(subject)) return;
    this.denied.add(subject);
    this.logger.error({ subject }, `${message}; brokers can't reach each other`);
  }
}
