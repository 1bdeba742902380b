import type { DescMessage, MessageShape } from '@bufbuild/protobuf';
import { backoff } from '../../std/backoff.ts';
import type { Clock, Random, Timer } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import { encodeFrame } from '../../wire/native/frames/client-frame.ts';
import type {
  Abort,
  GoAway,
  PublishAck,
  ServerFrame,
  SettleAck,
  Welcome,
} from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Progress } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { DeliveryScan, ServerFrameVisitor } from '../../wire/native/frames/server-frame.ts';
import { ServerFrameReader } from '../../wire/native/frames/server-frame.ts';
import { Attachments } from './attachments.ts';
import { brokerRefusal } from './broker-check.ts';
import { CancelCalls } from '../publishing/cancel-calls.ts';
import { CONVERTED_REPLAY_VERSION } from '../../wire/feature-level.ts';
import type { Receiver } from './delivery.ts';
import { Delivery, Leases } from './delivery.ts';
import type { Link, LinkEvents, Transport, UnaryMethod } from './link.ts';
import type { Logger } from '../logger.ts';
import { LeaseUpdates } from '../workers/lease-updates.ts';
import { findFallback } from './redirect-fallback.ts';
import { SendBuffer } from './send-buffer.ts';
import { SilenceWatch } from './silence-watch.ts';
import { Pacer } from '../workers/pacer.ts';
import { ProxyCutDetector } from './proxy-cuts.ts';
import type { PublisherLimits } from '../publishing/publisher.ts';
import { Publisher } from '../publishing/publisher.ts';
import { TaskIds } from '../publishing/task-ids.ts';
import { Settler } from '../workers/settler.ts';
import { Transfers } from '../transfers/transfers.ts';
import { explained, unreachable } from './unreachable.ts';
import { WriteSender } from '../workers/write-sender.ts';

/**
 * - `connecting`: connecting for the first time
 * - `connected`
 * - `draining`: the broker is about to stop; running tasks finish, and new publishes wait
 * - `reconnecting`: the connection was lost; the session resumes on the next one
 * - `closed`: permanently
 */
export type SessionState = 'connecting' | 'connected' | 'draining' | 'reconnecting' | 'closed';

/** Options of a {@link Session}. */
export interface SessionOptions {
  /** One or more broker addresses, separated by commas. */
  readonly address: string;
  /** Name and version of the client, shown to operators. */
  readonly client: string;
  /** Timeout of one connection attempt, in milliseconds. */
  readonly dialMs: number;
  /** Timeout of the initial connection, over all attempts, in milliseconds. */
  readonly connectMs: number;
  readonly publisher: PublisherLimits;
  /** Whether the session's workers may get tasks that have steps. Default: true. */
  readonly readsJournals?: boolean;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly onStateChange: (state: SessionState, why: HubError | undefined) => void;
  readonly onProgress: (progress: Progress) => void;
}

interface PendingOpen {
  readonly deadline: number;
  readonly resolve: () => void;
  readonly reject: (error: HubError) => void;
}

interface LinkWaiter {
  readonly resolve: (link: Link) => void;
  readonly reject: (error: HubError) => void;
}

const DEFAULT_WINDOW = 1_000;
const DEFAULT_BATCH = 1_000;
const DEFAULT_HEARTBEAT_MS = 3_000;
/** How long `close` waits for the broker to end the stream. */
const GOODBYE_TIMEOUT_MS = 1_000;
const RECONNECT = { initialMs: 100, maxMs: 2_000 };
/** Heartbeats without a frame from the broker after which the connection counts as lost. */
const MAX_MISSED_HEARTBEATS = 3;
/** How long a redirect address is avoided after it could not be reached. */
const AVOID_MS = 600_000;
/** After failures, the timeout of a connection attempt grows up to this multiple of `dialMs`. */
const MAX_DIAL_TIMEOUT_FACTOR = 4;
/**
 * After the death of its broker, a session makes so many short attempts at the witness, which may be a proxy that sends it back
 * to that broker. Each may take `QUICK_DIAL_MS` longer than the last successful one. They don't count as failures.
 */
const QUICK_DIALS = 5;
const QUICK_DIAL_MS = 750;
/** Share of a draining broker's deadline that may be used to finish running tasks. */
const DRAIN_SHARE = 0.8;
/** Errors that a retry can't fix. */
const FATAL_CODES = new Set<HubError['code']>(['unauthenticated', 'permission', 'invalid', 'unimplemented']);

/**
 * A session, which outlives its connections. After each reconnect it resumes with a higher incarnation and a list of
 * its leases, and resends everything unacknowledged in order.
 *
 * Only this class opens and closes connections; its components decide what to send.
 */
export class Session implements ServerFrameVisitor {
  readonly leases = new Leases();
  readonly publisher: Publisher;
  readonly taskIds: TaskIds;
  readonly settler: Settler;
  readonly attachments: Attachments;
  readonly cancelCalls: CancelCalls;
  readonly leaseUpdates: LeaseUpdates;
  readonly writes: WriteSender;
  readonly transfers: Transfers;
  readonly pacer: Pacer;
  readonly proxyCuts: ProxyCutDetector;
  private readonly transport: Transport;
  private readonly options: SessionOptions;
  private readonly sendBuffer: SendBuffer;
  private readonly reader = new ServerFrameReader();
  private currentState: SessionState = 'connecting';
  /** The id that the broker has given the session; empty before that. */
  id = '';
  private incarnation = 0;
  private link: Link | undefined;
  /** Set while the connection is usable. */
  private welcome: Welcome | undefined;
  /** The feature level of the most recently connected broker. */
  featureLevel = 0;
  /** The namespace of the session; empty for the default one. */
  namespace = '';
  /** The requester that the policy gives this caller, or empty. */
  ownRequester = '';
  /** The address that a broker has redirected the session to, or empty. */
  private redirectAddress = '';
  /**
   * Redirect addresses that were unreachable or refused the session, and until when to avoid them. Clients outside the
   * brokers' network can reach none of them.
   */
  private readonly avoidedUntil = new Map<string, number>();
  /** The address of the current or last connection. */
  private target = '';
  private failures = 0;
  private quickDials = 0;
  private dialedAt = 0;
  private lastDialMs = 0;
  /** The index of the configured address from which failures are counted. */
  private firstAddress = 0;
  private silence: SilenceWatch | undefined;
  /** The failure messages that were logged since the last successful connection. */
  private readonly loggedFailures = new Set<string>();
  /** Runs until the next dial, the timeout of a dial, or the next heartbeat. */
  private timer: Timer | undefined;
  private drainTimer: Timer | undefined;
  /** The check of the last redirect address. */
  private probe: Timer | undefined;
  /** Runs while the session waits for the welcome at a redirect address. */
  private fallback: Timer | undefined;
  private isHeartbeatDue = false;
  /** Heartbeats since the last frame from the broker. */
  private missedHeartbeats = 0;
  private opening: PendingOpen | undefined;
  private onGoodbyeDone: (() => void) | undefined;
  private waitingForLink: LinkWaiter[] = [];
  /** Deliveries of the current frame, for one receiver. */
  private delivered: Delivery[] = [];
  private receiver: Receiver | undefined;
  /**
   * Acks with refusals in the current frame. They are handled last: if the frame also announces a drain, the tasks are
   * published again on the next connection.
   */
  private refusals: PublishAck[] = [];

  constructor(transport: Transport, options: SessionOptions) {
    const { clock, random, logger } = options;
    this.transport = transport;
    this.options = options;
    this.sendBuffer = new SendBuffer(clock, () => this.collectOutgoing());
    this.proxyCuts = new ProxyCutDetector(clock, logger);
    this.publisher = new Publisher(this.sendBuffer, this.proxyCuts, clock, random, options.publisher);
    this.taskIds = new TaskIds(random);
    this.leaseUpdates = new LeaseUpdates(this.sendBuffer, logger);
    this.settler = new Settler(this.sendBuffer, this.leases, this.leaseUpdates, clock, logger);
    this.writes = new WriteSender(this.sendBuffer, this.leases, clock);
    this.attachments = new Attachments(this.sendBuffer, clock, logger);
    this.cancelCalls = new CancelCalls(this.sendBuffer, clock, random);
    this.transfers = new Transfers({
      clock,
      random,
      retryMs: options.publisher.timeoutMs,
      currentLink: (timeoutMs) => this.currentLink(timeoutMs),
      renewCredentials: (link, error) => this.renewCredentials(link, error),
    });
    this.pacer = new Pacer(clock, () => this.sendBuffer.flush());
  }

  get state(): SessionState {
    return this.currentState;
  }

  /** Why the session has ended; undefined while it is open. */
  get ended(): HubError | undefined {
    return this.sendBuffer.ended;
  }

  /** The largest window that the broker grants to an attachment. */
  get maxWindow(): number {
    return this.welcome?.limits?.window || DEFAULT_WINDOW;
  }

  /** Connects for the first time. Rejects after `connectMs`, or at once if the error is not retryable. */
  open(): Promise<void> {
    const deadline = this.options.clock.now() + this.options.connectMs;
    return new Promise((resolve, reject) => {
      this.opening = { deadline, resolve, reject };
      this.dial();
    });
  }

  /** Makes a unary call, as soon as there is a connection. Rejects with HubError. */
  async call<I extends DescMessage, O extends DescMessage>(
    method: UnaryMethod<I, O>,
    request: MessageShape<I>,
    timeoutMs: number,
  ): Promise<MessageShape<O>> {
    for (let isRepeat = false; ;) {
      const link = await this.connected(timeoutMs);
      if (link !== this.link) continue;
      try {
        return await link.call(method, request, timeoutMs);
      } catch (error) {
        if (isRepeat || toHubError(error).code !== 'unauthenticated') throw error;
        isRepeat = true;
        this.renewCredentials(link, toHubError(error));
      }
    }
  }

  /** Called when the token of `link` has expired. Reconnects with a new one, as the broker is about to request. */
  renewCredentials(link: Link, { message }: HubError): void {
    if (link === this.link) this.reconnect(new HubError('unavailable', message));
  }

  /** The usable connection, as soon as there is one. Rejects with HubError. */
  async currentLink(timeoutMs: number): Promise<Link> {
    let link: Link;
    // One frame can deliver a task whose handler makes a call, and also end the connection.
    do link = await this.connected(timeoutMs);
    while (link !== this.link);
    return link;
  }

  /** Ends the session permanently. The broker redelivers its tasks to other workers. */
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
        this.sendBuffer.flush();
        // Drop the backlog of a congested connection, so that the goodbye does not wait behind it.
        this.sendBuffer.close();
        link.write(encodeFrame({ goodbye: true }));
        link.end();
      });
    }
    this.terminate(new HubError('cancelled', 'this client has closed its session'));
  }

  // ── Incoming frames ──────────────────────────────────────────────────────────

  published(ack: PublishAck): void {
    if (ack.refused.length === 0) this.publisher.acknowledged(ack);
    // Without a link, this frame has already redirected the session to another broker.
    else if (this.link !== undefined) this.refusals.push(ack);
  }

  settled(ack: SettleAck): void {
    this.settler.acknowledged(ack);
  }

  delivery(scan: DeliveryScan): void {
    if (this.currentState === 'closed') return;
    let receiver = this.attachments.get(scan.attachment)?.receiver;
    if (receiver !== this.receiver) {
      this.flushDeliveries();
      // A handler may have closed the attachment.
      receiver = this.attachments.get(scan.attachment)?.receiver;
    }
    const delivery = new Delivery(scan, receiver);
    if (delivery.lease >= 0) this.leases.add(delivery);
    if (receiver === undefined) {
      // The delivery raced with the detach, or the detach was lost with a connection.
      this.settler.released(delivery);
      this.attachments.sendDetach(scan.attachment);
      return;
    }
    this.receiver = receiver;
    this.delivered.push(delivery);
  }

  control(frame: ServerFrame): void {
    const refusal = brokerRefusal(frame);
    if (refusal !== undefined) return this.failPermanently(refusal);
    this.flushDeliveries();
    const { welcome, goAway } = frame;
    if (welcome !== undefined) this.onWelcome(welcome);
    if (frame.clusterLevel > 0) this.writes.clusterLevel = frame.clusterLevel;
    for (const suggestion of frame.suggestions) this.taskIds.suggested(suggestion);
    for (const attached of frame.attached) this.attachments.attached(attached);
    this.abort(frame.abort);
    for (const progress of frame.progress) this.options.onProgress(progress);
    for (const response of frame.cancel) this.cancelCalls.onResponse(response);
    for (const ack of frame.writeAck) this.writes.acknowledged(ack);
    if (frame.listInFlight) this.sendBuffer.add(encodeFrame({ inFlight: { leases: this.inFlightLeases() } }));
    if (frame.cutOff) this.silence?.suspect();
    if (goAway !== undefined) this.goAway(goAway);
  }

  private receive(bytes: Buffer): void {
    this.missedHeartbeats = 0;
    this.silence?.heard();
    try {
      this.reader.read(bytes, this);
      this.flushDeliveries();
      for (const ack of this.refusals.splice(0)) this.publisher.acknowledged(ack);
    } catch (error) {
      const why = new HubError('internal', "can't parse a frame from the broker", { cause: error });
      this.options.logger.error({ err: error }, why.message);
      return this.reconnect(why);
    }
    if (this.currentState === 'draining') this.reconnectIfDrained();
  }

  /** Passes the collected deliveries to their receiver. */
  private flushDeliveries(): void {
    const { delivered, receiver } = this;
    if (delivered.length === 0) return;
    this.delivered = [];
    receiver?.deliver(delivered);
  }

  private abort(aborts: readonly Abort[]): void {
    const byReason = Map.groupBy(aborts, ({ reason }) => reason);
    for (const [reason, group] of byReason) {
      const deliveries = this.leases.take(group.map(({ lease }) => lease));
      for (const delivery of deliveries) delivery.awaitsStop = true;
      this.drop(deliveries, reason);
    }
  }

  private drop(deliveries: readonly Delivery[], reason: string): void {
    for (const delivery of deliveries) delivery.receiver?.aborted(delivery, reason);
  }

  /** All held leases, and those whose settlement is not yet acknowledged. */
  private inFlightLeases(): Uint8Array[] {
    return [...this.leases.list(), ...this.settler.pending()];
  }

  private goAway({ reason, address, deadlineMs, draining }: GoAway): void {
    const isAvoided = this.options.clock.now() < (this.avoidedUntil.get(address) ?? 0);
    const why = new HubError('unavailable', `the broker asks to reconnect: ${reason}`);
    this.probe?.cancel();
    if (address !== '' && !draining) {
      if (!isAvoided) this.moveIfReachable(address, why);
      return;
    }
    this.redirectAddress = isAvoided ? '' : address;
    // Leases move with the session, so it can reconnect at once. But if a draining broker names no other broker, settle
    // as much as possible first.
    if (!draining || address !== '') return this.reconnect(why);
    this.publisher.pause();
    this.setState('draining', why);
    this.drainTimer?.cancel();
    this.drainTimer = this.options.clock.after(deadlineMs * DRAIN_SHARE, () => this.reconnect(why));
    this.reconnectIfDrained();
  }

  /** Keeps the connection until the address has responded. A client behind a proxy may reach no broker directly. */
  private moveIfReachable(address: string, why: HubError): void {
    this.probe = this.transport.probe(address, this.options.dialMs, (isReachable) => {
      if (!isReachable) return this.avoid(address);
      this.redirectAddress = address;
      this.reconnect(why);
    });
  }

  private avoid(address: string): void {
    this.avoidedUntil.set(address, this.options.clock.now() + AVOID_MS);
  }

  private reconnectIfDrained(): void {
    if (this.leases.count > 0 || !this.settler.idle) return;
    this.reconnect(new HubError('unavailable', 'the broker is draining, and no tasks are in flight'));
  }

  // ── Connections ──────────────────────────────────────────────────────────

  private dial(): void {
    const { address, client, dialMs, clock } = this.options;
    const addresses = address.split(',');
    const isRedirect = this.redirectAddress !== '';
    const target = isRedirect
      ? this.redirectAddress
      : addresses[(this.firstAddress + this.failures) % addresses.length]!;
    this.target = target;
    // Lengthen the timeout after failures. A broker that is slow because all its clients reconnect at once would become
    // slower still if they all timed out and started over.
    const timeoutFactor =
      this.opening === undefined ? Math.min(Math.max(this.failures, 1), MAX_DIAL_TIMEOUT_FACTOR) : 1;
    const waitMs =
      this.quickDials > 0 ? Math.min(dialMs, this.lastDialMs + QUICK_DIAL_MS) : dialMs * timeoutFactor;
    this.dialedAt = clock.elapsed();
    this.timer = clock.after(waitMs, () => {
      this.reconnect(new HubError('unavailable', 'the broker did not answer in time'));
    });
    if (isRedirect) this.watchRedirect(addresses);
    const events: LinkEvents = {
      frame: (bytes) => this.receive(bytes),
      drained: () => this.sendBuffer.drained(),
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
    const inFlight = this.inFlightLeases();
    const hello = {
      sessionId: this.id,
      incarnation: ++this.incarnation,
      client,
      inFlight,
      attachmentsComplete: true,
      readsPayloadRefs: link.payloads !== undefined,
      readsJournals: this.options.readsJournals ?? true,
      replayVersion: CONVERTED_REPLAY_VERSION,
      failsOverQuickly: this.transport.askAbout !== undefined,
      settleAcksMayWaitBriefly: this.settler.acksMayWait,
    };
    link.write(Buffer.concat([encodeFrame({ hello }), this.attachments.helloPart()]));
  }

  private watchRedirect(addresses: readonly string[]): void {
    const others = addresses.filter((address) => address !== this.target);
    if (others.length === 0) return;
    this.fallback = findFallback(this.transport, others, this.options.clock, (address) => {
      // A failed redirect does not count as a failure, so this leads to the address.
      this.firstAddress = addresses.indexOf(address) + addresses.length - (this.failures % addresses.length);
      this.reconnect(new HubError('unavailable', 'the broker did not answer in time'));
    });
  }

  private onWelcome(welcome: Welcome): void {
    const { link, options } = this;
    if (link === undefined || this.welcome !== undefined) return;
    this.welcome = welcome;
    this.failures = this.firstAddress = this.quickDials = 0;
    this.lastDialMs = options.clock.elapsed() - this.dialedAt;
    this.loggedFailures.clear();
    this.missedHeartbeats = 0;
    this.timer?.cancel();
    this.fallback?.cancel();
    const { resumed, sessionId, limits } = welcome;
    if (!resumed) this.drop(this.leases.takeAll(), 'the session has expired at the broker');
    this.proxyCuts.connected(welcome.broker, resumed);
    this.id = sessionId;
    this.featureLevel = welcome.level;
    this.namespace = welcome.namespace;
    this.ownRequester = welcome.ownRequester;
    this.publisher.taskBytes = limits?.taskBytes || Infinity;
    this.settler.taskBytes = this.publisher.taskBytes;
    this.leaseUpdates.taskBytes = this.publisher.taskBytes;
    this.publisher.batchTasks = limits?.batchTasks || DEFAULT_BATCH;
    this.settler.limit = Math.min(DEFAULT_BATCH, this.publisher.batchTasks);
    this.sendBuffer.open(link, limits);
    this.attachments.onConnected();
    this.settler.onConnected();
    this.writes.onConnected(welcome);
    this.transfers.onConnected(welcome);
    this.publisher.onConnected();
    this.cancelCalls.onConnected();
    this.scheduleHeartbeat();
    this.watchBroker(link, welcome);
    this.setState('connected', undefined);
    this.opening?.resolve();
    this.opening = undefined;
    for (const { resolve } of this.waitingForLink.splice(0)) resolve(link);
    options.logger.debug({ session: sessionId, resumed, broker: welcome.broker }, 'connected');
  }

  private watchBroker(link: Link, { broker, heartbeatMs }: Welcome): void {
    const addresses = this.options.address.split(',');
    const others = addresses.filter((address) => address !== this.target);
    const ask = this.transport.askAbout?.bind(this.transport, broker);
    link.welcomed?.(broker);
    this.silence =
      ask &&
      new SilenceWatch({
        clock: this.options.clock,
        heartbeatMs: heartbeatMs || DEFAULT_HEARTBEAT_MS,
        witnesses: others.length > 0 ? others : addresses,
        ask,
        onDead: (witness) => {
          const why = new HubError('unavailable', `the cluster has lost the broker ${broker}`);
          this.redirectAddress = '';
          // The first failure leads to the witness.
          this.firstAddress = addresses.indexOf(witness) + addresses.length - 1;
          link.abandon?.(why);
          this.reconnect(why);
          this.quickDials = QUICK_DIALS;
        },
      });
  }

  /** Drops the connection, and schedules the next attempt. */
  private reconnect(why: HubError): void {
    if (this.currentState === 'closed') return;
    const isFailedRedirect = this.welcome === undefined && this.target === this.redirectAddress;
    this.proxyCuts.disconnected(why, this.sendBuffer.sentBytes);
    this.disconnect();
    if (this.onGoodbyeDone !== undefined) return this.onGoodbyeDone();
    // Another client has this session id: a clone of this machine or, after a broker restart, another principal.
    const isTaken = this.id !== '' && (why.code === 'aborted' || why.field === 'hello.session_id');
    // A refusal at a redirect address is not fatal: it may not come from a broker, and the configured address decides.
    if (!isTaken && FATAL_CODES.has(why.code) && !isFailedRedirect) return this.failPermanently(why);
    if (isTaken) {
      this.id = '';
      // A clone of this process generates the same ids, so the broker would drop our tasks as duplicates.
      this.taskIds.renewToken();
    }
    const { clock, random, logger } = this.options;
    const now = clock.now();
    if (isFailedRedirect) {
      this.avoid(this.redirectAddress);
      this.redirectAddress = '';
    } else if (this.quickDials > 0) this.quickDials--;
    else this.failures++;
    let wait = Math.max(why.retryAfterMs ?? 0, backoff(this.failures, RECONNECT, random.float()));
    if (this.opening !== undefined) {
      if (now >= this.opening.deadline) return this.terminate(unreachable(this.options.address, why));
      wait = Math.min(wait, this.opening.deadline - now);
    }
    const explanation = explained(this.target, why);
    // A single reconnect, as after a redirect, is normal. Warn about repeated failures, once per message.
    const shouldWarn =
      this.failures > 1 && this.opening === undefined && !this.loggedFailures.has(explanation.message);
    if (shouldWarn) this.loggedFailures.add(explanation.message);
    const logLevel = shouldWarn ? 'warn' : 'debug';
    logger[logLevel]({ code: why.code, wait: Math.round(wait) }, `reconnecting: ${explanation.message}`);
    this.setState(this.opening === undefined ? 'reconnecting' : 'connecting', explanation);
    this.timer = clock.after(wait, () => this.dial());
  }

  /** Ends the session after an error that a retry can't fix. */
  private failPermanently(why: HubError): void {
    const { logger } = this.options;
    if (this.opening === undefined)
      logger.error({ code: why.code }, `disconnected permanently: ${why.message}`);
    this.terminate(why);
  }

  private disconnect(): void {
    this.timer?.cancel();
    this.drainTimer?.cancel();
    this.probe?.cancel();
    this.fallback?.cancel();
    this.silence?.stop();
    this.silence = undefined;
    this.link?.destroy();
    this.link = undefined;
    this.welcome = undefined;
    // These remain from a frame that failed to parse, and no receiver has seen them.
    for (const delivery of this.delivered.splice(0)) this.leases.remove(delivery);
    this.refusals = [];
    this.sendBuffer.close();
    this.attachments.disconnected();
    this.taskIds.forgetSuggestions();
  }

  private terminate(why: HubError): void {
    if (this.currentState === 'closed') return;
    this.disconnect();
    this.sendBuffer.ended = why;
    this.setState('closed', why);
    this.drop(this.leases.takeAll(), why.message);
    this.publisher.onSessionEnd(why);
    this.settler.onSessionEnd();
    this.writes.onSessionEnd();
    this.transfers.onSessionEnd(why);
    this.cancelCalls.onSessionEnd(why);
    this.attachments.onSessionEnd(why);
    this.pacer.onSessionEnd();
    this.opening?.reject(why);
    this.opening = undefined;
    for (const { reject } of this.waitingForLink.splice(0)) reject(why);
  }

  private setState(state: SessionState, why: HubError | undefined): void {
    if (state === this.currentState) return;
    this.currentState = state;
    this.options.onStateChange(state, why);
  }

  /** The current connection, or the next one. */
  private connected(timeoutMs: number): Promise<Link> {
    if (this.link !== undefined && this.welcome !== undefined) return Promise.resolve(this.link);
    const { ended } = this;
    if (ended !== undefined) return Promise.reject(ended);
    return new Promise((resolve, reject) => {
      const waiting: LinkWaiter = {
        resolve: (link) => {
          timer.cancel();
          resolve(link);
        },
        reject: (error) => {
          timer.cancel();
          reject(error);
        },
      };
      const timer = this.options.clock.after(timeoutMs, () => {
        this.waitingForLink = this.waitingForLink.filter((one) => one !== waiting);
        reject(new HubError('unavailable', `no connection to the broker within ${timeoutMs} ms`));
      });
      this.waitingForLink.push(waiting);
    });
  }

  // ── Outgoing frames ──────────────────────────────────────────────────────────

  /** Heartbeats come after settlements, so that both sides count the same leases. */
  private collectOutgoing(): void {
    this.settler.flush();
    this.publisher.flush();
    this.leaseUpdates.flush();
    this.writes.flush();
    if (!this.isHeartbeatDue) return;
    this.isHeartbeatDue = false;
    this.sendBuffer.add(
      encodeFrame({ heartbeat: { inFlight: this.leases.count, hash: this.leases.hash() } }),
    );
  }

  private scheduleHeartbeat(): void {
    const intervalMs = this.welcome?.heartbeatMs || DEFAULT_HEARTBEAT_MS;
    this.timer = this.options.clock.after(intervalMs, () => {
      if (++this.missedHeartbeats > MAX_MISSED_HEARTBEATS) {
        // Don't dial the silent address next.
        this.firstAddress = Math.max(0, this.options.address.split(',').indexOf(this.target));
        return this.reconnect(
          new HubError(
            'unavailable',
            `no heartbeat from the broker for ${MAX_MISSED_HEARTBEATS * intervalMs} ms`,
          ),
        );
      }
      this.isHeartbeatDue = true;
      this.sendBuffer.scheduleFlush();
      this.scheduleHeartbeat();
    });
  }
}
