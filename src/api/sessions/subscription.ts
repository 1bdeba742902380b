import type { Broker } from '../../broker/broker.ts';
import type { ConsumerSpec } from '../../broker/owner/queues/consumer.ts';
import type { Binding } from '../../broker/sessions/binding.ts';
import { createBinding } from '../../broker/sessions/binding.ts';
import type { LocalSession } from '../../broker/sessions/registry.ts';
import type { Delivery } from '../../wire/native/frames/delivery.ts';
import type { SessionTraffic } from '../../core/placement/session-affinity.ts';
import { NO_TRAFFIC } from '../../core/placement/session-affinity.ts';
import { CreditWindow } from '../../core/credit.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { Action } from '../../auth/policy/permissions.ts';
import type { Caller } from '../../auth/access-control.ts';
import { redactDelivery } from '../tasks/redaction.ts';
import type { NamespaceQuota } from '../quotas/namespace-quotas.ts';
import { inlineDelivery } from '../../wire/native/tasks/payload-ref.ts';

/**
 * A stream that accepts no data for this long is closed, in milliseconds. The timeout is long because many agents
 * process tasks inside their read loop, and don't resubscribe. Keepalive detects dead connections.
 */
const STALL_MS = 300_000;
const STALLED = new HubError(
  'exhausted',
  `the client has not read from the stream for ${STALL_MS / 1000} s; subscribe again and read faster`,
);
/** The allowed backlog follows the client's speed, averaged over about this time, in milliseconds. */
const SMOOTHING_MS = 100;
/** The maximum number of buffered best-effort messages, which are dropped if the buffer is full. */
const MAX_BEST_EFFORT = 1000;
/** The maximum number of buffered bytes. A single message may be larger. */
const MAX_BUFFERED_BYTES = 1024 * 1024;

/** Translates the native message in `bytes[start, end)` into the subscription's protocol. */
export type Translate = (bytes: Uint8Array, start: number, end: number, acceptedMs: number) => Buffer;

/** The agent of a subscription, and its filters. */
export type SubscriptionFilter = Pick<ConsumerSpec, 'agent' | 'types' | 'taskIds'>;

/** The subscribing caller, and the permission that it needs for as long as the stream is open. */
export interface Grant {
  readonly caller: Caller;
  readonly action: Action;
  /** The request field that a refusal names. */
  readonly field: string;
}

/** The response stream of a subscription. */
export interface StreamSink {
  /** The address of the client, for display. */
  readonly peer: string;
  /** Sends a message, and calls `written` when the transport has accepted it. */
  write(message: Buffer, written?: () => void): void;
  /** Ends the stream with an error. */
  fail(error: HubError): void;
  /** Registers a listener for the end of the stream, whichever side ends it. */
  onClose(listener: () => void): void;
}

/** The dependencies of a {@link Subscription}. */
export interface SubscriptionOptions {
  /** 16 hexadecimal digits. */
  readonly id: string;
  /** The kind of stream, for display. */
  readonly client: string;
  readonly namespaceQuota: Pick<NamespaceQuota, 'names' | 'delivered'>;
  readonly broker: Broker;
  readonly sink: StreamSink;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Whether the subscription counts as an agent. */
  readonly hostsAgent: boolean;
  readonly grant: Grant;
  /** Called when the stream has ended, whichever side ended it. */
  readonly closed: () => void;
}

/**
 * A response stream of a protocol without acknowledgements, as a sink for copies. A message counts as delivered once it
 * is written.
 *
 * All messages of one event loop tick are written together, and only one write is in progress at a time. The buffer
 * size follows the client's speed, because buffered messages are lost if the connection breaks.
 */
export class Subscription implements LocalSession {
  readonly id: string;
  readonly incarnation = 0;
  readonly isPinned = true;
  readonly startedAt: number;
  readonly client: string;
  readonly peer: string;
  readonly agents: number;
  readonly principal: string;
  private readonly options: SubscriptionOptions;
  private readonly credit = new CreditWindow({ acknowledged: false, smoothingMs: SMOOTHING_MS });
  private currentBindings: Binding[] = [];
  private subscription: { readonly mailbox: string; readonly spec: ConsumerSpec } | undefined;
  private translate: Translate | undefined;
  private waiting: Buffer[] = [];
  private waitingBytes = 0;
  private scheduled = false;
  /** The number of messages in the current write, and when it began. */
  private writing = 0;
  private writingSince = 0;
  /** Ends the stream, unless the current write is complete by then. */
  private stall: Timer | undefined;
  private blocked = false;
  private open = true;
  /** After {@link closeAfterCopies}: whether the owners have confirmed that they deliver nothing more. */
  private closing: 'requested' | 'confirmed' | undefined;

  constructor(options: SubscriptionOptions) {
    const { sink } = options;
    this.options = options;
    this.startedAt = options.clock.now();
    this.id = options.id;
    this.client = options.client;
    this.agents = options.hostsAgent ? 1 : 0;
    this.principal = options.grant.caller.principal.name;
    this.peer = sink.peer;
    sink.onClose(() => this.onClosed());
  }

  get connected(): boolean {
    return this.open;
  }

  get isOpen(): boolean {
    return this.open;
  }

  /** Subscribes to copies of the mailbox's current and future messages. */
  attach(mailbox: string, filter: SubscriptionFilter, translate: Translate): void {
    const { clock } = this.options;
    this.translate = translate;
    const spec = {
      ...filter,
      attachedAt: clock.now(),
      sink: this,
      number: 1,
      listener: true,
      consumes: true,
      window: 1,
      maxWindow: 1,
    };
    this.subscription = { mailbox, spec };
    this.rebind();
  }

  rebind(): void {
    const { broker } = this.options;
    if (!this.subscription) return;
    const { mailbox, spec } = this.subscription;
    const partitions = broker.shardMap.partitions(mailbox);
    const former = this.currentBindings;
    const same = partitions.every(
      (partition, at) => former[at]?.mailbox === partition && former[at].shard === broker.shardOf(partition),
    );
    if (same && former.length === partitions.length) return;
    for (const binding of former) broker.binder.detach(binding, this.id);
    this.currentBindings = partitions.map((partition, at) =>
      createBinding(partition, broker.shardOf(partition), { ...spec, number: at + 1 }),
    );
    for (const binding of this.currentBindings) broker.binder.attach(binding, this);
  }

  get namespace(): string {
    return this.options.namespaceQuota.names.namespace;
  }

  bindings(): Iterable<Binding> {
    return this.currentBindings;
  }

  traffic(): SessionTraffic {
    return NO_TRAFFIC;
  }

  binding(attachment: number): Binding | undefined {
    return this.currentBindings[attachment - 1];
  }

  /** Writes a message as soon as the previous write is complete. */
  send(message: Buffer): void {
    if (!this.open) return;
    this.waiting.push(message);
    this.waitingBytes += message.length;
    this.schedule();
  }

  /** Like {@link send}, for a best-effort message. Drops the message and returns false if the buffer is full. */
  offer(message: Buffer): boolean {
    const fits = this.closing !== 'confirmed' && this.hasRoom(MAX_BEST_EFFORT);
    if (fits) this.send(message);
    return fits;
  }

  ready(): boolean {
    if (this.closing) return false;
    const ready = this.hasRoom(this.credit.window);
    if (!ready) this.blocked = true;
    return ready;
  }

  deliver(delivery: Delivery): void {
    const { logger, broker, namespaceQuota, grant } = this.options;
    try {
      const { names } = namespaceQuota;
      if (!this.translate) return;
      if (delivery.isResult) redactDelivery(delivery, grant.caller.currentPermissions());
      if (inlineDelivery(delivery)) return broker.metrics.copiesDropped.add();
      const { bytes, start, end, acceptedMs, isResult } = delivery;
      if (names.isDefault) this.send(this.translate(bytes, start, end, acceptedMs));
      else {
        namespaceQuota.delivered();
        const body = Buffer.from(names.unqualifyBody(bytes, start, end, isResult));
        this.send(this.translate(body, 0, body.length, acceptedMs));
      }
    } catch (error) {
      // An untranslatable message must not crash the broker, which would repeat after every restart.
      logger.error({ session: this.id, error }, 'skipped a message that cannot be translated');
    }
    // Remote owners can't call `ready` before each delivery.
    if (!this.ready()) broker.relay.pause(this.id, true);
  }

  /** The protocol does not confirm subscriptions. */
  attached(): void {}
  /** Copies have no leases. */
  leaseKept(): void {}

  leaseEnded(): void {}
  abort(): void {}
  /** A stream can't be resumed. */
  replaced(): void {}
  /** Progress has its own kind of stream. */
  sendProgress(): void {}
  /** The protocol can't ask clients to reconnect. */
  goAway(): void {}

  reauthorize(): void {
    const { caller, action, field } = this.options.grant;
    if (!caller.isStillValid()) {
      return this.end(
        new HubError('unauthenticated', 'the token was revoked; subscribe again with a new one'),
      );
    }
    const refusal = caller.currentPermissions().refusal(action, field);
    if (refusal) this.end(refusal);
  }

  checkAlive(now: number): void {
    if (now >= this.options.grant.caller.principal.expiresAt) {
      return this.end(
        new HubError(
          'unauthenticated',
          'the token or certificate has expired; subscribe again with a new one',
        ),
      );
    }
    if (this.writing > 0) this.stall ??= this.options.clock.after(STALL_MS, () => this.end(STALLED));
  }

  closeAfterCopies(): boolean {
    if (!this.closing) {
      this.closing = 'requested';
      this.options.broker.relay.pauseAndConfirm(this, () => (this.closing = 'confirmed'));
    }
    return this.closeIfFinished();
  }

  private closeIfFinished(): boolean {
    const isFinished = this.closing === 'confirmed' && this.waiting.length + this.writing === 0;
    if (isFinished) this.close();
    return isFinished;
  }

  close(): void {
    this.end(new HubError('unavailable', 'the broker has stopped; subscribe again', { retryAfterMs: 1000 }));
  }

  /** Ends the stream with an error. Messages that are already being written still arrive. */
  end(error: HubError): void {
    if (this.open) this.options.sink.fail(this.options.namespaceQuota.names.error(error));
  }

  private hasRoom(messages: number): boolean {
    return (
      this.open && this.waiting.length + this.writing < messages && this.waitingBytes < MAX_BUFFERED_BYTES
    );
  }

  private schedule(): void {
    if (this.scheduled || this.writing > 0) return;
    this.scheduled = true;
    this.options.clock.soon(() => {
      this.scheduled = false;
      this.write();
    });
  }

  private write(): void {
    const { sink, clock } = this.options;
    if (!this.open || this.waiting.length === 0) return;
    const messages = this.waiting.splice(0);
    const since = clock.now();
    this.waitingBytes = 0;
    this.writing = messages.length;
    this.writingSince = since;
    const last = messages.length - 1;
    for (const [index, message] of messages.entries())
      sink.write(message, index === last ? () => this.written() : undefined);
  }

  /** Called when the current write has completed. */
  private written(): void {
    const now = this.options.clock.now();
    const durationMs = now - this.writingSince;
    if (durationMs > 0) this.credit.observe(this.writing, now);
    this.writing = 0;
    this.cancelStallTimer();
    if (this.waiting.length > 0) this.schedule();
    if (this.closing) return void this.closeIfFinished();
    if (!this.blocked) return;
    this.blocked = false;
    const { broker } = this.options;
    broker.relay.pause(this.id, false);
    if (this.open) for (const binding of this.currentBindings) broker.binder.resume(binding);
  }

  private onClosed(): void {
    if (!this.open) return;
    this.open = false;
    const unwritten = this.waiting.length + this.writing;
    if (unwritten > 0) this.options.broker.metrics.copiesDropped.add(unwritten);
    this.waiting = [];
    this.cancelStallTimer();
    this.options.closed();
  }

  private cancelStallTimer(): void {
    this.stall?.cancel();
    this.stall = undefined;
  }
}
