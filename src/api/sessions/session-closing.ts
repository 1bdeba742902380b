import { GOODBYE } from '../../core/requeue-cause.ts';
import type { Broker } from '../../broker/broker.ts';
import type { LocalSession } from '../../broker/sessions/registry.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { Attachments } from './attachments.ts';
import type { FrameSender } from './frame-sender.ts';
import { RESUMED } from './frame-sender.ts';
import type { SessionSettlements } from './settlements.ts';

/** How long deliveries wait for a client with listeners that was asked to leave a draining broker, in milliseconds. */
const LEAVING_MS = 2000;

/**
 * A pause of all deliveries to a session with listeners. A copy counts as delivered when its owner sends it, so no copy
 * may be on its way when the connection ends.
 */
interface DeliveryHold {
  /** Whether the session will be closed, instead of being asked to leave. */
  readonly isFinal: boolean;
  /** Whether the owners have confirmed that they deliver nothing more. */
  isConfirmed: boolean;
  timer: Timer | undefined;
}

/** The parts of a session that {@link SessionClosing} calls. */
export interface SessionClosingParts {
  readonly session: LocalSession & { readonly acceptsDeliveries: boolean; resumeDeliveries(): void };
  readonly broker: Broker;
  readonly clock: Clock;
  readonly sender: FrameSender;
  readonly attachments: Attachments;
  readonly settlements: SessionSettlements;
}

/** Ends the connections of a session, and the session itself. */
export class SessionClosing {
  /** Whether the client has said goodbye, or has resumed the session elsewhere. */
  hasEnded = false;
  private readonly parts: SessionClosingParts;
  private hold: DeliveryHold | undefined;

  constructor(parts: SessionClosingParts) {
    this.parts = parts;
  }

  /** Whether deliveries are paused, because the connection is about to end. */
  get isHolding(): boolean {
    return this.hold !== undefined;
  }

  /** Acknowledges all settlements of this connection as soon as possible from now on. */
  flushAcks(): void {
    const { sender, broker, session } = this.parts;
    if (!sender.acksMayWait) return;
    sender.flushAcks();
    broker.shards.flushDeferred();
    broker.relay.acksFlushed(session.id);
  }

  /** Asks the client to reconnect: to `address`, or to any broker if that is empty. */
  goAway(reason: string, deadlineMs: number, draining: boolean, address: string): void {
    const { sender, clock } = this.parts;
    // The client may wait for its acks before it leaves.
    this.flushAcks();
    const send = (): void =>
      sender.send({ goAway: { reason, address, deadlineMs: Math.ceil(deadlineMs), draining } });
    if (!draining || !this.listens) {
      this.releaseHold();
      return send();
    }
    this.holdDeliveries(false, (hold) => {
      send();
      // A client that settles its tasks before it leaves may need results for them.
      hold.timer = clock.after(LEAVING_MS, () => this.releaseHold());
    });
  }

  /** See `LocalSession.closeAfterCopies`. */
  closeAfterCopies(): boolean {
    if (!this.hold?.isFinal) {
      if (!this.listens) return true;
      this.holdDeliveries(true, () => {});
    }
    const isFinished = this.hold?.isConfirmed === true && !this.parts.sender.hasUnsentCopies;
    if (isFinished) this.close();
    return isFinished;
  }

  private get listens(): boolean {
    const { session, attachments } = this.parts;
    return session.connected && attachments.all().some(({ spec }) => spec.listener);
  }

  private holdDeliveries(isFinal: boolean, confirmed: (hold: DeliveryHold) => void): void {
    const { broker, session } = this.parts;
    this.dropHold();
    const hold: DeliveryHold = (this.hold = { isFinal, isConfirmed: false, timer: undefined });
    broker.relay.pauseAndConfirm(session, () => {
      hold.isConfirmed = true;
      if (this.hold === hold) confirmed(hold);
    });
  }

  private releaseHold(): void {
    const { session } = this.parts;
    if (!this.hold) return;
    this.dropHold();
    if (session.acceptsDeliveries) session.resumeDeliveries();
  }

  /** Ends the pause, without resuming deliveries. */
  dropHold(): void {
    this.hold?.timer?.cancel();
    this.hold = undefined;
  }

  /** Ends the session at this broker, because its client has resumed it elsewhere. */
  replaced(): void {
    const { broker, session, attachments } = this.parts;
    this.hasEnded = true;
    broker.relay.drop(session.id);
    attachments.clear();
    this.close(new HubError('aborted', RESUMED));
  }

  /** Sends the pending frame if the connection is writable, then closes the connection. */
  close(error?: HubError): void {
    const { session, sender } = this.parts;
    if (!session.connected) return;
    sender.close(error);
    this.lost();
  }

  /** Call when the connection has closed. Starts the grace period, unless the session has ended. */
  lost(): void {
    const { broker, session } = this.parts;
    this.dropHold();
    broker.relay.pause(session.id, true);
    if (!this.hasEnded) broker.sessions.lose(session.id);
  }

  /** Ends the session at its client's request. */
  goodbye(): void {
    const { session, broker, settlements } = this.parts;
    this.hasEnded = true;
    // Ending the session releases its leases, which would discard the large results that it has just sent.
    settlements.afterClaims(() => {
      if (broker.sessions.get(session.id) === session) broker.sessions.end(session.id, GOODBYE);
      this.close();
    });
  }
}
