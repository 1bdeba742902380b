import type { SessionEnd } from '../../core/requeue-cause.ts';
import type { SessionTraffic } from '../../core/placement/session-affinity.ts';
import { HubError } from '../../std/errors.ts';
import type { Throttles } from '../../core/throttles.ts';
import type { Clock } from '../../std/clock.ts';
import type { Broker } from '../../broker/broker.ts';
import type { Consumer, Progress } from '../../broker/owner/queues/consumer.ts';
import type { Binding } from '../../broker/sessions/binding.ts';
import type { LocalSession } from '../../broker/sessions/registry.ts';
import type { Delivery } from '../../wire/native/frames/delivery.ts';
import type { Hello } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { LeaseId } from '../../wire/native/frames/lease.ts';
import type { AckTimer } from './ack-timer.ts';
import { Attachments } from './attachments.ts';
import { FIRST_ASSIGNED_NUMBER } from './binding-table.ts';
import type { Caller } from '../../auth/access-control.ts';
import { redactDelivery } from '../tasks/redaction.ts';
import { SessionAuth } from './session-auth.ts';
import { SessionClosing } from './session-closing.ts';
import { SessionFrames } from './session-frames.ts';
import { SessionLiveness } from './session-liveness.ts';
import { durabilityOf } from '../../broker/ingress/durability.ts';
import { refusalOf } from '../../obs/internal-errors.ts';
import type { FramePool } from './frame-pool.ts';
import type { LeaseTokens } from './lease-token.ts';
import type { Transport } from './frame-sender.ts';
import { FrameSender } from './frame-sender.ts';
import { SessionLeases } from './leases.ts';
import { SessionPublishes } from './publishes.ts';
import { ResultWindows } from './result-windows.ts';
import { SessionSettlements } from './settlements.ts';
import { SessionSuggestions } from './suggestions.ts';
import type { TaskLookup } from '../tasks/lookup.ts';
import type { NamespaceQuota } from '../quotas/namespace-quotas.ts';
import { Traffic } from './traffic.ts';
import type { Quotas } from '../quotas/quotas.ts';
import type { Publisher } from '../tasks/publisher.ts';
import { FEATURE_LEVEL } from '../../wire/feature-level.ts';
import { inlineDelivery, unreadablePayload } from '../../wire/native/tasks/payload-ref.ts';
import type { Payloads } from '../payloads/payloads.ts';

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
  /** Default: 0, which refuses uploads. */
  readonly payloadBytes?: number;
}

/** What all sessions of a broker share. */
export interface SessionServices {
  readonly broker: Broker;
  readonly quotas: Quotas;
  readonly publisher: Publisher;
  readonly payloads: Pick<Payloads, 'claim'>;
  readonly lookup: Pick<TaskLookup, 'cancel'>;
  readonly settings: SessionSettings;
  readonly clock: Clock;
}

/** The dependencies of a {@link Session}. */
export interface SessionOptions extends SessionServices {
  readonly id: string;
  /** The client's name and version, for display. */
  readonly client: string;
  /** The caller that opened the session. */
  readonly caller: Caller;
  readonly tokens: LeaseTokens;
  readonly frames: FramePool;
  readonly ackTimer: AckTimer;
}

/**
 * The session of a client. Turns deliveries into server frames. Its {@link frames} turn client frames into broker calls.
 *
 * A session outlives its connection. While it is disconnected, the owners withhold deliveries. After a reconnect, each
 * side resends what the other has not acknowledged.
 */
export class Session implements LocalSession {
  readonly id: string;
  readonly client: string;
  readonly startedAt: number;
  /** The quota of the session's namespace. */
  readonly namespaceQuota: NamespaceQuota;
  incarnation = 0;
  readsPayloadRefs = false;
  replayVersion = 0;
  readonly frames: SessionFrames;
  /** Exists only while results arrive, because most sessions are idle. */
  results: ResultWindows | undefined;
  private readonly options: SessionOptions;
  private readonly broker: Broker;
  private readonly sender: FrameSender;
  private readonly auth: SessionAuth;
  private readonly attachments: Attachments;
  private readonly leases: SessionLeases;
  private readonly publishes: SessionPublishes;
  private readonly settlements: SessionSettlements;
  private readonly suggestions: SessionSuggestions;
  private readonly liveness: SessionLiveness;
  private readonly closing: SessionClosing;
  private readonly tasks = new Traffic();
  /** Attachments whose deliveries were held back because the connection was full. */
  private blocked: Set<number> | undefined;
  /** The feature level of the cluster, as the client knows it. */
  private announcedLevel = FEATURE_LEVEL;

  constructor(options: SessionOptions) {
    const { broker, clock, quotas, publisher, settings, tokens } = options;
    const namespaceQuota = quotas.namespaceOf(options.caller);
    this.options = options;
    this.broker = broker;
    this.id = options.id;
    this.client = options.client;
    this.startedAt = clock.now();
    this.namespaceQuota = namespaceQuota;
    const sender = (this.sender = new FrameSender(
      clock,
      namespaceQuota.names,
      options.frames,
      options.ackTimer,
      broker.metrics.copiesDropped,
    ));
    const auth = (this.auth = new SessionAuth(options.caller, settings.graceMs));
    const attachments = (this.attachments = new Attachments(broker, this, settings, () =>
      quotas.addAgent(auth.caller),
    ));
    const abort = (lease: Uint8Array, reason: string): void => this.sendAbort(lease, reason);
    const results = (): ResultWindows | undefined => this.results;
    const leases = (this.leases = new SessionLeases({ session: this, broker, tokens, abort, results }));
    const suggestions = (this.suggestions = new SessionSuggestions(broker, sender));
    const context = {
      origin: this.id,
      traffic: this.tasks,
      suggestions,
      reads: (agent: string) => attachments.direct.reads(agent),
      awaitsResult: (agent: string, shard: number) => attachments.direct.awaitResult(agent, shard),
    };
    const publishes = (this.publishes = new SessionPublishes({ context, publisher, auth, sender, clock }));
    const { taskBytes } = settings;
    const settlements = (this.settlements = new SessionSettlements({
      session: this,
      leases,
      broker,
      clock,
      taskBytes,
      claimResult: (ref, done) => options.payloads.claim(ref, undefined, auth.caller, done),
    }));
    this.liveness = new SessionLiveness(clock, settings);
    const parts = { session: this, broker, clock, sender, attachments, settlements };
    const closing = (this.closing = new SessionClosing(parts));
    const { lookup } = options;
    this.frames = new SessionFrames({
      ...parts,
      auth,
      leases,
      publishes,
      suggestions,
      closing,
      lookup,
      taskBytes,
    });
  }

  get connected(): boolean {
    return this.sender.transport !== undefined;
  }

  get isOpen(): boolean {
    return this.connected && !this.frames.opening;
  }

  get agents(): number {
    return this.attachments.agents;
  }

  get peer(): string {
    return this.sender.transport?.peer ?? '';
  }

  get unreadBytes(): number {
    return this.sender.unreadBytes;
  }

  /** Whether the session has published batches that the log has not acknowledged. */
  get publishing(): boolean {
    return this.publishes.pending;
  }

  get silence(): Omit<SessionEnd, 'cause'> {
    return this.liveness.silence;
  }

  get inFlightLeases(): number {
    return this.leases.count;
  }

  /** The name of the session's principal. */
  get principal(): string {
    return this.auth.caller.principal.name;
  }

  get namespace(): string {
    return this.namespaceQuota.names.namespace;
  }

  bindings(): Iterable<Binding> {
    return this.attachments.values();
  }

  traffic(): SessionTraffic {
    return this.tasks.take();
  }

  binding(attachment: number): Binding | undefined {
    return this.attachments.get(attachment);
  }

  attached(binding: Binding): void {
    this.attachments.served(binding);
  }

  rebind(): void {
    this.attachments.rebind();
  }

  // ── Connection ──

  /** Starts or resumes the session on a connection. Call {@link opened} after the rest of the first frame. */
  connect(transport: Transport, hello: Hello, resumed: boolean, caller: Caller): void {
    const { options, broker, sender } = this;
    const { settings } = options;
    this.auth.renew(caller);
    sender.connect(transport, hello.settleAcksMayWaitBriefly);
    this.closing.dropHold();
    this.frames.opening = { hasHello: false, attachments: new Set(), isComplete: hello.attachmentsComplete };
    this.blocked = undefined;
    this.leases.reconnected();
    this.suggestions.reset();
    this.frameReceived();
    this.incarnation = hello.incarnation;
    this.readsPayloadRefs = hello.readsPayloadRefs;
    this.replayVersion = hello.readsJournals ? Math.max(1, hello.replayVersion) : 0;
    broker.sessions.connect(this);
    broker.relay.reconnected(this);
    sender.send({
      welcome: {
        sessionId: this.id,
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
          chunkBytes: broker.streamLimits.chunkBytes,
          streamBytes: broker.streamLimits.streamBytes,
          payloadBytes: BigInt(broker.log.blobs ? (settings.payloadBytes ?? 0) : 0),
        },
        broker: broker.id,
        version: settings.version,
        level: FEATURE_LEVEL,
        namespace: this.namespace,
        ownRequester: caller.permissions.ownRequester,
      },
    });
    this.announcedLevel = FEATURE_LEVEL;
    this.announceLevel();
    this.releaseUnsent(this.results?.dropAllWaiting());
    if (resumed) this.leases.resumed(hello.inFlight);
    this.reauthorize();
  }

  /** Tells the client if the cluster's level has changed, so that a worker writes nothing that this level refuses. */
  announceLevel(): void {
    const clusterLevel = this.broker.cluster.level;
    if (clusterLevel === this.announcedLevel) return;
    this.announcedLevel = clusterLevel;
    this.sender.send({ clusterLevel });
  }

  /** Starts deliveries after the first frame has been processed, so that they respect the windows in that frame. */
  opened(): void {
    const { opening } = this.frames;
    if (!opening || !this.connected) return;
    this.frames.opening = undefined;
    const { attachments, isComplete } = opening;
    // Remove attachments that the client no longer lists. Its detach frame was lost, or went to another broker.
    if (isComplete || attachments.size > 0)
      for (const { number } of this.attachments.all())
        if (!attachments.has(number)) this.removeAttachment(number);
    this.broker.relay.pause(this.id, this.closing.isHolding);
    this.blocked = undefined;
    for (const binding of this.attachments.values()) this.broker.binder.resume(binding);
  }

  /** Whether this is the current connection. Frames may still arrive on a replaced one. */
  isOn(transport: Transport): boolean {
    return this.sender.transport === transport;
  }

  /** Reports that a connection has closed. The session can still be resumed. */
  disconnected(transport: Transport): void {
    if (!this.isOn(transport)) return;
    this.sender.disconnect();
    this.closing.lost();
  }

  /** Reports that the transport is writable again. */
  drained(): void {
    this.sender.drained();
    if (!this.closing.isHolding) this.resumeDeliveries();
  }

  resumeDeliveries(): void {
    this.broker.relay.pause(this.id, false);
    const { blocked } = this;
    if (!blocked) return;
    this.blocked = undefined;
    for (const number of blocked) {
      const binding = this.attachments.get(number);
      if (binding) this.broker.binder.resume(binding);
    }
  }

  get isPinned(): boolean {
    return this.sender.transport?.isPinned === true;
  }

  goAway(reason: string, deadlineMs: number, draining: boolean, address = ''): void {
    this.closing.goAway(reason, deadlineMs, draining, address);
  }

  closeAfterCopies(): boolean {
    return this.closing.closeAfterCopies();
  }

  replaced(): void {
    this.closing.replaced();
  }

  close(error?: HubError): void {
    this.closing.close(error);
  }

  cutOff(): void {
    if (this.connected) this.sender.send({ cutOff: true });
  }

  /** Closes the connection after a heartbeat timeout, or if the client's credentials are no longer valid. */
  checkAlive(now: number): void {
    if (this.connected && this.liveness.check() === 'silent')
      this.close(new HubError('deadline', 'heartbeat timeout; reconnect'));
    if (this.connected) this.auth.check(now, this.options.clock.elapsed(), this);
    this.sender.trim();
    this.attachments.direct.expire();
    if (this.results?.isEmpty) this.results = undefined;
  }

  reauthorize(): void {
    this.auth.reauthorize();
    for (const { number, mailbox, spec } of this.attachments.all()) {
      const { agent, listener, consumes: consume = false } = spec;
      const refusal = this.auth.refusal({ mailbox, agent, listener, consume });
      if (!refusal) continue;
      this.removeAttachment(number);
      this.sender.send({ attached: [{ attachment: number, refusal: refusalOf(0, refusal) }] });
    }
  }

  throttlesChanged(before: Throttles): void {
    const throttles = this.broker.throttles();
    for (const { number, mailbox, attached } of this.attachments.all()) {
      // An attachment that awaits its first response gets the new value with it.
      if (!attached && before.applyTo(mailbox) !== throttles.applyTo(mailbox))
        this.sendAttached(number, mailbox);
    }
  }

  removeAttachment(attachment: number): void {
    this.attachments.remove(attachment);
    this.blocked?.delete(attachment);
    this.releaseUnsent(this.results?.remove(attachment));
  }

  sendAttached(attachment: number, mailbox: string): void {
    this.sender.send({ attached: [{ attachment, unthrottled: !this.broker.throttles().applyTo(mailbox) }] });
  }

  /** Records the arrival of a frame. */
  frameReceived(): void {
    this.liveness.frameReceived();
  }

  // ── Sink: messages from owners to the client ──

  ready(consumer: Consumer): boolean {
    if (this.acceptsDeliveries) return true;
    if (!this.blocked?.size) this.broker.metrics.stalls.add();
    (this.blocked ??= new Set()).add(consumer.spec.number);
    return false;
  }

  deliver(delivery: Delivery): void {
    const { attachment, lease, isResult } = delivery;
    if (attachment >= FIRST_ASSIGNED_NUMBER) delivery.attachment = this.attachments.numberOf(attachment);
    if (!isResult || !lease || this.resultWindows().admit(delivery, lease)) this.send(delivery);
  }

  private resultWindows(): ResultWindows {
    return (this.results ??= new ResultWindows({
      attachments: this.attachments,
      clock: this.options.clock,
      send: (delivery) => this.send(delivery),
    }));
  }

  private send(delivery: Delivery): void {
    const { namespaceQuota } = this;
    const { lease } = delivery;
    if (lease) {
      if (!delivery.isResult) this.tasks.recordDelivery(lease.shard);
      delivery.lease = this.leases.add(lease);
    }
    redactDelivery(delivery, this.auth.permissions);
    const unreadable = this.readsPayloadRefs ? undefined : inlineDelivery(delivery);
    if (unreadable) return this.withhold(lease, unreadablePayload(unreadable));
    if (!namespaceQuota.names.isDefault) {
      const { bytes, start, end, isResult } = delivery;
      delivery.bytes = namespaceQuota.names.unqualifyBody(bytes, start, end, isResult);
      delivery.start = 0;
      delivery.end = delivery.bytes.length;
      namespaceQuota.delivered();
    }
    if (this.announcedLevel < FEATURE_LEVEL) this.announceLevel();
    this.sender.deliver(delivery);
    // Remote owners can't call `ready` before each delivery.
    if (!this.acceptsDeliveries) this.broker.relay.pause(this.id, true);
  }

  /** Fails the attempt of a task that the client must not get, or drops its copy. */
  private withhold(lease: LeaseId | undefined, error: string): void {
    if (!lease) return this.broker.metrics.copiesDropped.add();
    const masked = this.leases.bytesOf(lease);
    // Deferred, because the owner is in the middle of a dispatch.
    this.options.clock.soon(() => this.settlements.fail(masked, error));
  }

  /** Releases results that were waiting for credit, and that the client will not get. */
  private releaseUnsent(leases: readonly LeaseId[] = []): void {
    for (const lease of leases) this.leases.add(lease);
    for (const lease of leases) this.settlements.release(this.leases.bytesOf(lease));
  }

  get acksMayWait(): boolean {
    return this.sender.acksMayWait;
  }

  get acceptsDeliveries(): boolean {
    return !this.frames.opening && !this.closing.isHolding && this.sender.hasRoom;
  }

  leaseKept(lease: LeaseId): void {
    if (!this.results?.kept(lease)) this.leases.add(lease);
  }

  leaseEnded(lease: LeaseId): void {
    if (!this.results?.ended(lease)) this.leases.remove(lease);
  }

  abort(lease: LeaseId, reason: string): void {
    this.sendAbort(this.leases.bytesOf(lease), reason);
  }

  /** Tells the client to abort a lease, which is given in its masked form. */
  sendAbort(lease: Uint8Array, reason: string): void {
    this.sender.send({ abort: [{ lease, reason }] });
  }

  sendProgress(progress: Progress): void {
    if (this.acceptsDeliveries) this.sender.send({ progress: [progress] });
  }
}
