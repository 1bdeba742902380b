import { HubError, toHubError } from '../../std/errors.ts';
import type { Clock } from '../../std/clock.ts';
import type { Broker } from '../../broker/broker.ts';
import type { Consumer, Progress } from '../../broker/owner/consumer.ts';
import type { Done } from '../../std/done.ts';
import type { Binding } from '../../broker/sessions/binding.ts';
import type { LocalSession } from '../../broker/sessions/registry.ts';
import { BatchAck } from '../../broker/ingress/batch-ack.ts';
import type { ClientFrameVisitor, Ranges } from '../../wire/native/client-frame.ts';
import type { Delivery } from '../../wire/native/delivery.ts';
import type {
  Attach,
  CancelCall,
  CancelOutcome,
  Detach,
  Extend,
  Heartbeat,
  Hello,
  InFlight,
  ProgressUpdate,
  Refusal,
  Window,
} from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { LeaseName } from '../../wire/native/lease.ts';
import { Attachments, OWN_NUMBERS } from './attachments.ts';
import type { Caller } from '../../auth/access-control.ts';
import { SessionAuth } from './session-auth.ts';
import { durabilityOf } from '../tasks/durability.ts';
import { refusalOf } from '../../obs/internal-errors.ts';
import type { FramePool } from './frame-pool.ts';
import type { LeaseTokens } from './lease-token.ts';
import type { Transport } from './frame-sender.ts';
import { FrameSender, RESUMED } from './frame-sender.ts';
import type { PrincipalQuotas } from '../quotas/principal-quotas.ts';
import { SessionLeases } from './leases.ts';
import { SessionPublishes } from './publishes.ts';
import { SessionSettlements } from './settlements.ts';
import type { TaskLookup } from '../tasks/lookup.ts';
import type { NamespaceQuota } from '../quotas/namespace-quotas.ts';
import { Traffic } from './traffic.ts';

/** Settings shared by all sessions of a broker. Clients are told most of them in `Welcome`. Times in milliseconds. */
export interface SessionSettings {
  readonly version: string;
  readonly heartbeatMs: number;
  readonly timeoutMs: number;
  readonly graceMs: number;
  readonly maxWindow: number;
  readonly maxAttachments: number;
  readonly maxAgents: number;
  readonly frameBytes: number;
  readonly taskBytes: number;
  readonly batchTasks: number;
}

/** The dependencies of a {@link Session}. */
export interface SessionOptions {
  readonly id: string;
  readonly client: string;
  /** The caller that opened it. */
  readonly caller: Caller;
  readonly tenant: NamespaceQuota;
  /** Cancels a task on behalf of the client. */
  readonly cancel: TaskLookup['cancel'];
  /** See `SessionLeasesOptions`. */
  readonly seal: LeaseTokens;
  /** The limits of its principal. Absent if principals have none of their own. */
  readonly principals: PrincipalQuotas | undefined;
  /** Shared by all sessions. */
  readonly frames: FramePool;
  readonly broker: Broker;
  readonly clock: Clock;
  readonly settings: SessionSettings;
}

/** The feature level that this version speaks. */
export const LEVEL = 2;

/** The state while the first frame of a connection is read. Nothing is delivered until all of it has been handled. */
interface Opening {
  greeted: boolean;
  /** The attachments that the frame lists. */
  readonly attachments: Set<number>;
  /** Whether the list is complete even if it is empty. */
  readonly isComplete: boolean;
}

/**
 * The session of a client. Turns its frames into calls of the broker, and whatever the broker has for it into frames.
 *
 * A session outlives its connection. While it has none, the owners withhold deliveries. When the client has
 * reconnected, both sides repeat what the other one has not acknowledged.
 */
export class Session implements LocalSession, ClientFrameVisitor {
  readonly session: string;
  readonly client: string;
  readonly stays = false;
  readonly startedAt: number;
  /** The namespace that it is in. */
  readonly tenant: NamespaceQuota;
  incarnation = 0;
  private readonly options: SessionOptions;
  private readonly broker: Broker;
  private readonly outbound: FrameSender;
  private readonly clearance: SessionAuth;
  private readonly attachments: Attachments;
  private readonly leases: SessionLeases;
  private readonly publishes: SessionPublishes;
  private readonly settlements: SessionSettlements;
  private readonly tasks = new Traffic();
  /** Attachments that owners had something for while the connection was full. */
  private readonly blocked = new Set<number>();
  private opening: Opening | undefined;
  private heardAt = 0;
  /** How many times {@link checkAlive} was called since. */
  private checks = 0;
  private ended = false;

  constructor(options: SessionOptions) {
    const { broker, clock, tenant, settings, principals, seal } = options;
    this.options = options;
    this.broker = broker;
    this.session = options.id;
    this.client = options.client;
    this.startedAt = clock.now();
    this.tenant = tenant;
    const outbound = (this.outbound = new FrameSender(clock, tenant.names, options.frames));
    const clearance = (this.clearance = new SessionAuth(options.caller, settings.graceMs));
    const attachments = (this.attachments = new Attachments(broker, this, settings, () => {
      principals?.host(clearance.caller);
      tenant.host();
    }));
    const abort = (lease: Uint8Array, reason: string): void => this.sayAborted(lease, reason);
    const leases = (this.leases = new SessionLeases({ session: this, broker, seal, abort }));
    this.publishes = new SessionPublishes({
      ...{ session: this.session, clock, broker, tenant, principals, clearance, outbound },
      traffic: this.tasks,
      reads: (agent) => attachments.reads(agent),
    });
    const { taskBytes } = settings;
    this.settlements = new SessionSettlements({ session: this, leases, broker, clock, taskBytes });
  }

  get connected(): boolean {
    return this.outbound.transport !== undefined;
  }

  get isOpen(): boolean {
    return this.connected && !this.opening;
  }

  get agents(): number {
    return this.attachments.agents;
  }

  get peer(): string {
    return this.outbound.transport?.peer ?? '';
  }

  get unreadBytes(): number {
    return this.outbound.unreadBytes;
  }

  /** Whether it has published something that the log has not answered. */
  get publishing(): boolean {
    return this.publishes.pending;
  }

  get inFlightLeases(): number {
    return this.leases.count;
  }

  /** The name of the principal that it belongs to. */
  get principal(): string {
    return this.clearance.caller.principal.name;
  }

  get namespace(): string {
    return this.tenant.names.namespace;
  }

  seats(): Iterable<Binding> {
    return this.attachments.values();
  }

  traffic(): readonly number[] {
    return this.tasks.take();
  }

  seat(attachment: number): Binding | undefined {
    return this.attachments.get(attachment);
  }

  attached(seat: Binding): void {
    this.attachments.served(seat);
  }

  rebind(): void {
    this.attachments.rebind();
  }

  // ── Its connection ───────────────────────────────────────────────────────────────────────────

  /**
   * The client has connected or reconnected. {@link opened} follows once the rest of the first frame has been handled.
   */
  connect(transport: Transport, hello: Hello, resumed: boolean, caller: Caller): void {
    const { options, broker, outbound } = this;
    const { settings } = options;
    this.clearance.renew(caller);
    outbound.connect(transport);
    this.opening = { greeted: false, attachments: new Set(), isComplete: hello.attachmentsComplete };
    this.blocked.clear();
    this.leases.reconnected();
    this.heard(options.clock.now());
    this.incarnation = hello.incarnation;
    broker.sessions.connect(this);
    broker.relay.renewed(this);
    outbound.say({
      welcome: {
        sessionId: this.session,
        resumed,
        heartbeatMs: settings.heartbeatMs,
        graceMs: settings.graceMs,
        durability: durabilityOf(broker.log.durability),
        limits: {
          taskBytes: settings.taskBytes,
          batchTasks: settings.batchTasks,
          frameBytes: settings.frameBytes,
          window: settings.maxWindow,
          attachments: settings.maxAttachments,
        },
        broker: broker.id,
        version: settings.version,
        level: LEVEL,
      },
    });
    if (resumed) this.leases.resumed(hello.inFlight);
    this.reauthorize();
  }

  /**
   * The whole first frame has been handled. Deliveries start only now, so that they respect the windows it contains.
   */
  opened(): void {
    const { opening } = this;
    if (!opening || !this.connected) return;
    this.opening = undefined;
    const { attachments, isComplete } = opening;
    // The client has detached the others in the meantime, but this broker was not told: the frame was lost, or went to
    // another broker.
    if (isComplete || attachments.size > 0)
      for (const { number } of this.attachments.all()) if (!attachments.has(number)) this.leave(number);
    this.broker.relay.pause(this.session, false);
    this.blocked.clear();
    for (const seat of this.attachments.values()) this.broker.seating.resume(seat);
  }

  /** Whether this is the current connection. An earlier one may still deliver frames. */
  isOn(transport: Transport): boolean {
    return this.outbound.transport === transport;
  }

  /** The connection is gone. The session can still be resumed. */
  disconnected(transport: Transport): void {
    if (!this.isOn(transport)) return;
    this.outbound.disconnect();
    this.lost();
  }

  /** The connection accepts frames again. */
  drained(): void {
    this.outbound.drained();
    this.broker.relay.pause(this.session, false);
    if (this.blocked.size === 0) return;
    const blocked = [...this.blocked];
    this.blocked.clear();
    for (const number of blocked) {
      const seat = this.attachments.get(number);
      if (seat) this.broker.seating.resume(seat);
    }
  }

  /** Asks the client to reconnect: to `address`, or to any broker if that is empty. */
  goAway(reason: string, deadlineMs: number, draining: boolean, address = ''): void {
    this.outbound.say({ goAway: { reason, address, deadlineMs: Math.ceil(deadlineMs), draining } });
  }

  replaced(): void {
    this.ended = true;
    this.broker.relay.drop(this.session);
    this.attachments.clear();
    this.close(new HubError('aborted', RESUMED));
  }

  /** Sends what is pending if the connection accepts it, then closes the connection. */
  close(error?: HubError): void {
    if (!this.connected) return;
    this.outbound.close(error);
    this.lost();
  }

  private lost(): void {
    this.broker.relay.pause(this.session, true);
    if (!this.ended) this.broker.sessions.lose(this.session);
  }

  /** Closes the connection if nothing was heard for too long, or if the client's credentials are no longer valid. */
  checkAlive(now: number): void {
    const { timeoutMs, heartbeatMs } = this.options.settings;
    // The clock may have been set back. If it was set forward, or this process was suspended, all clients seem to have
    // been silent, but only once.
    this.heardAt = Math.min(this.heardAt, now);
    this.checks++;
    if (now - this.heardAt > timeoutMs && this.checks * heartbeatMs > timeoutMs)
      this.close(new HubError('deadline', 'no heartbeat was heard in time; reconnect'));
    if (this.connected) this.clearance.check(now, this);
    this.outbound.rest();
  }

  reauthorize(): void {
    this.clearance.review();
    for (const { number, mailbox, spec } of this.attachments.all()) {
      const refusal = this.clearance.refusal({ mailbox, agent: spec.agent, listener: spec.listener });
      if (!refusal) continue;
      this.leave(number);
      this.outbound.say({ attached: [{ attachment: number, refusal: refusalOf(0, refusal) }] });
    }
  }

  /** Records that the client has sent something. */
  heard(now: number): void {
    this.heardAt = now;
    this.checks = 0;
  }

  // ── Sink: what owners send to the client ─────────────────────────────────────────────────────

  ready(consumer: Consumer): boolean {
    if (this.takesMore) return true;
    if (this.blocked.size === 0) this.broker.metrics.stalls.add();
    this.blocked.add(consumer.spec.number);
    return false;
  }

  deliver(delivery: Delivery): void {
    const { tenant } = this;
    const { attachment, lease } = delivery;
    if (lease) {
      this.tasks.note(lease.shard);
      delivery.lease = this.leases.add(lease);
    }
    if (attachment >= OWN_NUMBERS) delivery.attachment = this.attachments.numberOf(attachment);
    if (!tenant.names.isDefault) {
      const { bytes, start, end, isResult } = delivery;
      delivery.bytes = tenant.names.leaveBody(bytes, start, end, isResult);
      delivery.start = 0;
      delivery.end = delivery.bytes.length;
      tenant.delivered();
    }
    this.outbound.deliver(delivery);
    // Owners on other brokers can't ask before each delivery.
    if (!this.takesMore) this.broker.relay.pause(this.session, true);
  }

  private get takesMore(): boolean {
    return !this.opening && this.outbound.hasRoom;
  }

  leaseKept(lease: LeaseName): void {
    this.leases.add(lease);
  }

  leaseEnded(lease: LeaseName): void {
    this.leases.remove(lease);
  }

  abort(lease: LeaseName, reason: string): void {
    this.sayAborted(this.leases.bytesOf(lease), reason);
  }

  /** Tells the client that it does not hold a lease, given in the form that the client knows. */
  private sayAborted(lease: Uint8Array, reason: string): void {
    this.outbound.say({ abort: [{ lease, reason }] });
  }

  tell(progress: Progress): void {
    if (this.takesMore) this.outbound.say({ progress: [progress] });
  }

  // ── ClientFrameVisitor: what the client sends ────────────────────────────────────────────────

  hello(): void {
    if (this.opening?.greeted !== false)
      throw new HubError('invalid', 'hello must be said once, in the first frame', { field: 'hello' });
    this.opening.greeted = true;
  }

  attach(attach: Attach): void {
    // Whatever follows a goodbye is ignored.
    if (this.ended) return;
    const { attachment } = attach;
    const listed = this.opening?.attachments;
    const isFirst = listed?.has(attachment) === false;
    listed?.add(attachment);
    const answer = (refusal?: Refusal): void =>
      this.outbound.say({ attached: [refusal ? { attachment, refusal } : { attachment }] });
    try {
      this.tenant.names.entering(attach);
      // The former one is not among those that a client lists when it comes back.
      if (isFirst && !this.attachments.has(attach)) this.leave(attachment);
      const refusal = this.clearance.refusal(attach);
      if (refusal) this.clearance.caller.refuse(refusal);
      this.attachments.add(attach, this.options.clock.now(), answer);
    } catch (error) {
      answer(refusalOf(0, toHubError(error)));
    }
  }

  detach({ attachment }: Detach): void {
    this.leave(attachment);
  }

  private leave(attachment: number): void {
    this.attachments.remove(attachment);
    this.blocked.delete(attachment);
  }

  publish(
    batch: number,
    durability: number,
    bytes: Uint8Array,
    tasks: Ranges,
    checked?: ReadonlySet<number>,
  ): void {
    this.publishes.take(batch, durability, bytes, tasks, checked);
  }

  settle(batch: number, bytes: Uint8Array, settlements: Ranges): void {
    if (this.ended) return;
    const { outbound } = this;
    const ticket = new BatchAck(settlements.count, ({ refused }) => {
      if (refused.length === 0) return outbound.settled(batch);
      const refusals = refused.map(({ index, error }) => refusalOf(index, error));
      outbound.say({ settleAck: [{ batch: BigInt(batch), refused: refusals }] });
    });
    this.settlements.take(bytes, settlements, ticket);
  }

  extend(extend: Extend): void {
    try {
      const { lease } = this.leases;
      const owner = this.leases.open(extend.lease);
      if (owner) owner.holders.extend(lease, this.session, extend.runMs);
      else this.broker.relay.extend(this.session, lease, extend.runMs);
    } catch {
      this.sayAborted(extend.lease, 'the lease has ended');
    }
  }

  progress(update: ProgressUpdate): void {
    const { payload, message, contentType } = update;
    const bytes = payload.length + Buffer.byteLength(message) + Buffer.byteLength(contentType);
    if (bytes > this.options.settings.taskBytes) return;
    try {
      const { lease } = this.leases;
      const owner = this.leases.openIn(update.lease, 0, update.lease.length);
      if (owner) this.broker.progress.report(owner, lease, this.session, update);
      else this.broker.relay.progress(this.session, lease.shard, update);
    } catch {
      // Best effort: nobody needs the progress of a lease that has ended.
    }
  }

  cancel(call: CancelCall): void {
    const answer: Done<CancelOutcome> = (error, outcome) => {
      const what = error ? { refusal: refusalOf(0, error) } : { outcome };
      // In the next turn, so that the worker hears of it first.
      this.options.clock.soon(() => this.outbound.say({ cancel: [{ call: call.call, ...what }] }));
    };
    if (call.mailbox === '')
      return answer(new HubError('invalid', 'mailbox must not be empty', { field: 'mailbox' }), undefined);
    // It may be about a task that is just being published.
    this.publishes.after(() => {
      try {
        this.options.cancel(this.tenant.names.entering(call), this.clearance.caller, answer);
      } catch (error) {
        answer(toHubError(error), undefined);
      }
    });
  }

  window({ attachment, window }: Window): void {
    this.attachments.resize(attachment, window);
  }

  heartbeat({ inFlight, hash }: Heartbeat): void {
    const { leases, outbound } = this;
    if (leases.disagree(inFlight, hash)) outbound.say({ listInFlight: true });
    outbound.say({ heartbeat: { inFlight: leases.count, hash: leases.hash } });
  }

  inFlight({ leases }: InFlight): void {
    this.leases.listed(leases);
  }

  goodbye(): void {
    this.ended = true;
    this.broker.sessions.end(this.session, false);
    this.close();
  }
}
