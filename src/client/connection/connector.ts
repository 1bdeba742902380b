import type { Clock, Random, Timer } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type { GoAway, Welcome } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Logger } from '../base/logger.ts';
import { Addresses } from './addresses.ts';
import { Heartbeats } from './heartbeats.ts';
import type { Link, LinkEvents, Transport } from './link.ts';
import { LinkWaiters } from './link-waiters.ts';
import { findFallback } from './redirect-fallback.ts';
import { SilenceWatch } from './silence-watch.ts';
import { explained, unreachable } from './unreachable.ts';

/**
 * - `connecting`: connecting for the first time
 * - `connected`
 * - `draining`: the broker is about to stop; running tasks finish, and new publishes wait
 * - `reconnecting`: the connection was lost; the session resumes on the next one
 * - `closed`: permanently
 */
export type SessionState = 'connecting' | 'connected' | 'draining' | 'reconnecting' | 'closed';

/** Options of a {@link Connector}. */
export interface ConnectorOptions {
  /** One or more broker addresses, separated by commas. */
  readonly address: string;
  /** Timeout of one connection attempt, in milliseconds. */
  readonly dialMs: number;
  /** Timeout of the initial connection, over all attempts, in milliseconds. */
  readonly connectMs: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly onStateChange: (state: SessionState, why: HubError | undefined) => void;
}

/** The session that a {@link Connector} keeps connected. */
export interface ConnectedSession {
  /** The first frame of a new connection. */
  hello(link: Link): Buffer;
  /** Handles a frame from the broker. Throws if it is malformed. */
  receive(bytes: Buffer): void;
  /** The connection accepts frames again. */
  drained(): void;
  welcomed(link: Link, welcome: Welcome): void;
  sendHeartbeat(): void;
  sendGoodbye(link: Link): void;
  /** The broker drains, so that new tasks must wait for the next connection. */
  pause(): void;
  /** Whether no task is leased, and no settlement is unacknowledged. */
  isIdle(): boolean;
  /** The connection has failed or must be replaced. {@link disconnected} follows. */
  interrupted(why: HubError): void;
  disconnected(): void;
  /** Gives up the session's id, and returns true, if the error shows that another client has that id. */
  dropIdIfTaken(why: HubError): boolean;
  /** The session has ended for good. Takes the place of `onStateChange`. */
  ended(why: HubError): void;
}

interface PendingOpen {
  readonly deadline: number;
  readonly resolve: () => void;
  readonly reject: (error: HubError) => void;
}

const DEFAULT_HEARTBEAT_MS = 3_000;
/** How long `close` waits for the broker to end the stream. */
const GOODBYE_TIMEOUT_MS = 1_000;
/** Share of a draining broker's deadline that may be used to finish running tasks. */
const DRAIN_SHARE = 0.8;
/** Errors that a retry can't fix. */
const FATAL_CODES = new Set<HubError['code']>(['unauthenticated', 'permission', 'invalid', 'unimplemented']);

/** Opens, watches and replaces the connections of a session. It knows nothing about tasks. */
export class Connector {
  state: SessionState = 'connecting';
  link: Link | undefined;
  /** Set while the connection is usable. */
  welcome: Welcome | undefined;
  private readonly transport: Transport;
  private readonly options: ConnectorOptions;
  private readonly session: ConnectedSession;
  private readonly addresses: Addresses;
  private readonly waiters: LinkWaiters;
  private heartbeats: Heartbeats | undefined;
  private silence: SilenceWatch | undefined;
  /** The failure messages that were logged since the last successful connection. */
  private readonly loggedFailures = new Set<string>();
  /** Runs until the next dial, or the timeout of a dial. */
  private timer: Timer | undefined;
  private drainTimer: Timer | undefined;
  /** The check of the last redirect address. */
  private probe: Timer | undefined;
  /** Runs while the session waits for the welcome at a redirect address. */
  private fallback: Timer | undefined;
  private opening: PendingOpen | undefined;
  private onGoodbyeDone: (() => void) | undefined;
  private endReason: HubError | undefined;

  constructor(transport: Transport, options: ConnectorOptions, session: ConnectedSession) {
    this.transport = transport;
    this.options = options;
    this.session = session;
    this.addresses = new Addresses(options.address, options.clock);
    this.waiters = new LinkWaiters(options.clock);
  }

  /** Connects for the first time. Rejects after `connectMs`, or at once if the error is not retryable. */
  open(): Promise<void> {
    const deadline = this.options.clock.now() + this.options.connectMs;
    return new Promise((resolve, reject) => {
      this.opening = { deadline, resolve, reject };
      this.dial();
    });
  }

  /** The current connection, or the next one. */
  connected(timeoutMs: number): Promise<Link> {
    if (this.link !== undefined && this.welcome !== undefined) return Promise.resolve(this.link);
    return this.endReason === undefined ? this.waiters.wait(timeoutMs) : Promise.reject(this.endReason);
  }

  /** Says goodbye, and ends the session permanently. */
  async close(): Promise<void> {
    const { link } = this;
    this.probe?.cancel();
    if (link !== undefined && this.welcome !== undefined) {
      await new Promise<void>((resolve) => {
        const timer = this.options.clock.after(GOODBYE_TIMEOUT_MS, resolve);
        this.onGoodbyeDone = () => {
          timer.cancel();
          resolve();
        };
        this.session.sendGoodbye(link);
        link.end();
      });
    }
    this.terminate(new HubError('cancelled', 'this client has closed its session'));
  }

  onWelcome(welcome: Welcome): void {
    const { link, options } = this;
    if (link === undefined || this.welcome !== undefined) return;
    this.welcome = welcome;
    this.addresses.welcomed();
    this.loggedFailures.clear();
    this.timer?.cancel();
    this.fallback?.cancel();
    this.session.welcomed(link, welcome);
    this.watchBroker(link, welcome);
    this.setState('connected', undefined);
    this.opening?.resolve();
    this.opening = undefined;
    this.waiters.resolveAll(link);
    const { sessionId, resumed, broker } = welcome;
    options.logger.debug({ session: sessionId, resumed, broker }, 'connected');
  }

  onGoAway({ reason, address, deadlineMs, draining }: GoAway): void {
    const isAvoided = this.addresses.isAvoided(address);
    const why = new HubError('unavailable', `the broker asks to reconnect: ${reason}`);
    this.probe?.cancel();
    if (address !== '' && !draining) {
      if (!isAvoided) this.moveIfReachable(address, why);
      return;
    }
    this.addresses.redirect = isAvoided ? '' : address;
    // Leases move with the session, so it can reconnect at once. But if a draining broker names no other broker, settle
    // as much as possible first.
    if (!draining || address !== '') return this.reconnect(why);
    this.session.pause();
    this.setState('draining', why);
    this.drainTimer?.cancel();
    this.drainTimer = this.options.clock.after(deadlineMs * DRAIN_SHARE, () => this.reconnect(why));
    this.reconnectIfDrained();
  }

  /** The broker reports that it is cut off from its cluster. */
  onCutOff(): void {
    this.silence?.suspect();
  }

  /** Drops the connection, and schedules the next attempt. */
  reconnect(why: HubError): void {
    if (this.state === 'closed') return;
    const { addresses, session } = this;
    const isFailedRedirect = this.welcome === undefined && addresses.target === addresses.redirect;
    session.interrupted(why);
    this.disconnect();
    if (this.onGoodbyeDone !== undefined) return this.onGoodbyeDone();
    const isTaken = session.dropIdIfTaken(why);
    // A refusal at a redirect address is not fatal: it may not come from a broker, and the configured address decides.
    if (!isTaken && FATAL_CODES.has(why.code) && !isFailedRedirect) return this.failPermanently(why);
    const { clock, random, logger } = this.options;
    const now = clock.now();
    addresses.failed(isFailedRedirect);
    let wait = Math.max(why.retryAfterMs ?? 0, addresses.pauseMs(random));
    if (this.opening !== undefined) {
      if (now >= this.opening.deadline) return this.terminate(unreachable(this.options.address, why));
      wait = Math.min(wait, this.opening.deadline - now);
    }
    const explanation = explained(addresses.target, why);
    // A single reconnect, as after a redirect, is normal. Warn about repeated failures, once per message.
    const shouldWarn =
      addresses.failures > 1 && this.opening === undefined && !this.loggedFailures.has(explanation.message);
    if (shouldWarn) this.loggedFailures.add(explanation.message);
    const logLevel = shouldWarn ? 'warn' : 'debug';
    logger[logLevel]({ code: why.code, wait: Math.round(wait) }, `reconnecting: ${explanation.message}`);
    this.setState(this.opening === undefined ? 'reconnecting' : 'connecting', explanation);
    this.timer = clock.after(wait, () => this.dial());
  }

  /** Ends the session after an error that a retry can't fix. */
  failPermanently(why: HubError): void {
    const { logger } = this.options;
    if (this.opening === undefined)
      logger.error({ code: why.code }, `disconnected permanently: ${why.message}`);
    this.terminate(why);
  }

  private dial(): void {
    const { addresses } = this;
    const { dialMs, clock } = this.options;
    const isRedirect = addresses.redirect !== '';
    const target = addresses.next();
    const leftMs = (this.opening?.deadline ?? Infinity) - clock.now();
    this.timer = clock.after(addresses.timeoutMs(dialMs, leftMs), () => {
      this.reconnect(new HubError('unavailable', 'the broker did not answer in time'));
    });
    if (isRedirect) this.watchRedirect();
    const events: LinkEvents = {
      frame: (bytes) => this.receive(bytes),
      drained: () => this.session.drained(),
      closed: (error) => this.reconnect(error),
    };
    let link: Link;
    try {
      link = this.transport.open(target, events, isRedirect);
    } catch (cause) {
      const message = `can't dial ${target}: ${toHubError(cause).message}`;
      // On the first connection, the options are wrong. Later, a certificate rotation may be in progress.
      if (this.opening !== undefined) return this.terminate(new HubError('invalid', message, { cause }));
      return this.reconnect(new HubError('unavailable', message, { cause }));
    }
    this.link = link;
    link.write(this.session.hello(link));
  }

  private receive(bytes: Buffer): void {
    this.heartbeats?.heard();
    this.silence?.heard();
    try {
      this.session.receive(bytes);
    } catch (error) {
      const why = new HubError('internal', "can't parse a frame from the broker", { cause: error });
      this.options.logger.error({ err: error }, why.message);
      return this.reconnect(why);
    }
    if (this.state === 'draining') this.reconnectIfDrained();
  }

  /** Keeps the connection until the address has responded. A client behind a proxy may reach no broker directly. */
  private moveIfReachable(address: string, why: HubError): void {
    this.probe = this.transport.probe(address, this.options.dialMs, (isReachable) => {
      if (!isReachable) return this.addresses.avoid(address);
      this.addresses.redirect = address;
      this.reconnect(why);
    });
  }

  private reconnectIfDrained(): void {
    if (!this.session.isIdle()) return;
    this.reconnect(new HubError('unavailable', 'the broker is draining, and no tasks are in flight'));
  }

  private watchRedirect(): void {
    const { others } = this.addresses;
    if (others.length === 0) return;
    this.fallback = findFallback(this.transport, others, this.options.clock, (address) => {
      this.addresses.fallBackTo(address);
      this.reconnect(new HubError('unavailable', 'the broker did not answer in time'));
    });
  }

  private watchBroker(link: Link, { broker, heartbeatMs }: Welcome): void {
    const { addresses } = this;
    const { clock } = this.options;
    const intervalMs = heartbeatMs || DEFAULT_HEARTBEAT_MS;
    this.heartbeats = new Heartbeats({
      clock,
      intervalMs,
      send: () => this.session.sendHeartbeat(),
      onLost: (why) => {
        addresses.skipTarget();
        this.reconnect(why);
      },
    });
    const { others, configured } = addresses;
    const ask = this.transport.askAbout?.bind(this.transport, broker);
    link.welcomed?.(broker);
    this.silence =
      ask &&
      new SilenceWatch({
        clock,
        heartbeatMs: intervalMs,
        witnesses: others.length > 0 ? others : configured,
        ask,
        onDead: (witness) => {
          const why = new HubError('unavailable', `the cluster has lost the broker ${broker}`);
          addresses.failOverTo(witness);
          link.abandon?.(why);
          this.reconnect(why);
          addresses.dialQuickly();
        },
      });
  }

  private disconnect(): void {
    this.timer?.cancel();
    this.drainTimer?.cancel();
    this.probe?.cancel();
    this.fallback?.cancel();
    this.heartbeats?.stop();
    this.silence?.stop();
    this.silence = undefined;
    this.link?.destroy();
    this.link = undefined;
    this.welcome = undefined;
    this.session.disconnected();
  }

  private terminate(why: HubError): void {
    if (this.state === 'closed') return;
    this.disconnect();
    this.state = 'closed';
    this.endReason = why;
    this.session.ended(why);
    this.opening?.reject(why);
    this.opening = undefined;
    this.waiters.rejectAll(why);
  }

  private setState(state: SessionState, why: HubError | undefined): void {
    if (state === this.state) return;
    this.state = state;
    this.options.onStateChange(state, why);
  }
}
