import { BatchAck } from '../../broker/ingress/batch-ack.ts';
import type { LocalSession } from '../../broker/sessions/registry.ts';
import { refusalOf } from '../../obs/internal-errors.ts';
import type { Done } from '../../std/done.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type {
  Attach,
  CancelCall,
  CancelOutcome,
  Detach,
  Extend,
  Heartbeat,
  InFlight,
  ProgressUpdate,
  Window,
} from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { ClientFrameVisitor, Ranges } from '../../wire/native/frames/client-frame.ts';
import type { NamespaceQuota } from '../quotas/namespace-quotas.ts';
import type { TaskLookup } from '../tasks/lookup.ts';
import type { SessionLeases } from './leases.ts';
import type { SessionPublishes } from './publishes.ts';
import type { ResultWindows } from './result-windows.ts';
import type { SessionAuth } from './session-auth.ts';
import type { SessionClosing, SessionClosingParts } from './session-closing.ts';
import type { SessionSuggestions } from './suggestions.ts';
import { processWrites } from './writes.ts';

/** The state while the first frame of a connection is processed. Deliveries wait for the end of that frame. */
interface Opening {
  hasHello: boolean;
  /** The attachments that the frame lists. */
  readonly attachments: Set<number>;
  /** Whether the list is complete even if it is empty. */
  readonly isComplete: boolean;
}

/** The parts of a session that {@link SessionFrames} calls. */
export interface SessionFramesParts extends Omit<SessionClosingParts, 'session'> {
  readonly session: LocalSession & {
    readonly namespaceQuota: NamespaceQuota;
    readonly results: ResultWindows | undefined;
    removeAttachment(attachment: number): void;
    sendAttached(attachment: number, mailbox: string): void;
    sendAbort(lease: Uint8Array, reason: string): void;
    announceLevel(): void;
  };
  readonly auth: SessionAuth;
  readonly leases: SessionLeases;
  readonly publishes: SessionPublishes;
  readonly suggestions: SessionSuggestions;
  readonly closing: SessionClosing;
  readonly lookup: Pick<TaskLookup, 'cancel'>;
  readonly taskBytes: number;
}

/** Turns the messages in a client's frames into broker calls. */
export class SessionFrames implements ClientFrameVisitor {
  opening: Opening | undefined;
  private readonly parts: SessionFramesParts;

  constructor(parts: SessionFramesParts) {
    this.parts = parts;
  }

  hello(): void {
    if (this.opening?.hasHello !== false)
      throw new HubError('invalid', 'hello must be sent once, in the first frame', { field: 'hello' });
    this.opening.hasHello = true;
  }

  attach(attach: Attach): void {
    const { closing, session, attachments, auth, clock, sender } = this.parts;
    // Ignore messages after a goodbye.
    if (closing.hasEnded) return;
    const { attachment } = attach;
    const listed = this.opening?.attachments;
    const isFirst = listed?.has(attachment) === false;
    listed?.add(attachment);
    try {
      session.namespaceQuota.names.qualifyMessage(attach);
      // A reconnecting client has reused the number, so the previous attachment is obsolete.
      if (isFirst && !attachments.has(attach)) session.removeAttachment(attachment);
      const refusal = auth.refusal(attach);
      if (refusal) auth.caller.refuse(refusal);
      attachments.add(attach, clock.now(), () => session.sendAttached(attachment, attach.mailbox));
      session.results?.resized(attachment);
    } catch (error) {
      sender.send({ attached: [{ attachment, refusal: refusalOf(0, toHubError(error)) }] });
    }
  }

  detach({ attachment }: Detach): void {
    this.parts.session.removeAttachment(attachment);
  }

  publish(
    batch: number,
    durability: number,
    bytes: Uint8Array,
    tasks: Ranges,
    checked?: ReadonlySet<number>,
    chosen?: ReadonlySet<number>,
  ): void {
    this.parts.publishes.publish(batch, { bytes, tasks, durability, checked, chosen });
  }

  settle(batch: number, bytes: Uint8Array, settlements: Ranges): void {
    const { sender, closing } = this.parts;
    if (closing.hasEnded) return;
    const ack = new BatchAck(settlements.count, ({ refused, exhausted }) => {
      if (refused.length === 0 && !exhausted) return sender.settled(batch);
      const refusals = refused.map(({ index, error }) => refusalOf(index, error));
      sender.send({
        settleAck: [{ batch: BigInt(batch), refused: refusals, exhausted: [...(exhausted ?? [])] }],
      });
    });
    this.parts.settlements.process(bytes, settlements, ack);
  }

  write(batch: number, bytes: Uint8Array, writes: Ranges): void {
    const { sender, broker, closing } = this.parts;
    if (closing.hasEnded) return;
    const ack = new BatchAck(writes.count, ({ refused }) => {
      for (const { error } of refused)
        if (error.limit !== undefined) broker.metrics.limits.of(error.limit).add();
      const refusals = refused.map(({ index, error }) => refusalOf(index, error));
      sender.send({ writeAck: [{ batch: BigInt(batch), refused: refusals }] });
    });
    processWrites(this.parts, bytes, writes, ack);
  }

  extend(extend: Extend): void {
    const { leases, session, broker } = this.parts;
    try {
      const { lease } = leases;
      const owner = leases.unmask(extend.lease);
      if (owner) owner.queues.leaseTable.extend(lease, session.id, extend.runMs);
      else broker.relay.extend(session.id, lease, extend.runMs);
    } catch {
      session.sendAbort(extend.lease, 'the lease has ended');
    }
  }

  progress(update: ProgressUpdate): void {
    const { taskBytes, leases, broker, session } = this.parts;
    const { payload, message, contentType } = update;
    const bytes = payload.length + Buffer.byteLength(message) + Buffer.byteLength(contentType);
    if (bytes > taskBytes) return;
    try {
      const { lease } = leases;
      const owner = leases.unmaskInPlace(update.lease, 0, update.lease.length);
      if (owner) broker.progress.report(owner, lease, session.id, update);
      else broker.relay.progress(session.id, lease.shard, update);
    } catch {
      // Progress is best effort, and meaningless for a lease that has ended.
    }
  }

  cancel(call: CancelCall): void {
    const { clock, sender, publishes, lookup, session, auth } = this.parts;
    const respond: Done<CancelOutcome> = (error, outcome) => {
      const what = error ? { refusal: refusalOf(0, error) } : { outcome };
      // Deferred by one tick, so that the worker's abort is sent first.
      clock.soon(() => sender.send({ cancel: [{ call: call.call, ...what }] }));
    };
    if (call.mailbox === '')
      return respond(new HubError('invalid', 'mailbox must not be empty', { field: 'mailbox' }), undefined);
    // The task may be in a batch that is still being published.
    publishes.after(() => {
      try {
        lookup.cancel(session.namespaceQuota.names.qualifyMessage(call), auth.caller, respond);
      } catch (error) {
        respond(toHubError(error), undefined);
      }
    });
  }

  window({ attachment, window }: Window): void {
    const { attachments, session } = this.parts;
    attachments.resize(attachment, window);
    session.results?.resized(attachment);
  }

  heartbeat({ inFlight, hash }: Heartbeat): void {
    const { leases, sender, session, suggestions } = this.parts;
    if (leases.disagree(inFlight, hash)) sender.send({ listInFlight: true });
    sender.send({ heartbeat: { inFlight: leases.count, hash: leases.hash } });
    session.announceLevel();
    suggestions.refresh();
  }

  inFlight({ leases }: InFlight): void {
    this.parts.leases.listed(leases);
  }

  flushAcks(): void {
    this.parts.closing.flushAcks();
  }

  goodbye(): void {
    this.parts.closing.goodbye();
  }
}
