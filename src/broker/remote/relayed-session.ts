import type { Clock } from '../../std/clock.ts';
import type { EdgeVisitor } from '../../wire/peer/gateway-ops.ts';
import type { LeaseName } from '../../wire/native/lease.ts';
import type { Arrivals } from './relayed-leases.ts';
import { RelayedLeases } from './relayed-leases.ts';
import type { LocalSession } from '../sessions/registry.ts';

/** Receives the acknowledgements of listener copies. */
type Giver = Pick<EdgeVisitor, 'taken'>;

/** A local session, as remote owners know it. */
export class RelayedSession {
  /** Its reference number on links. */
  ref: number;
  readonly session: LocalSession;
  readonly leases: RelayedLeases;
  /** Shards whose owners knew of an attachment, and so may have delivered leases that never arrived. */
  readonly seatedIn = new Set<number>();
  /** Whether deliveries to it are paused. */
  paused: boolean;
  private readonly clock: Clock;
  /** Listener copies that have not been acknowledged to their owners, by attachment. */
  private readonly copies = new Map<number, { readonly giver: Giver; count: number }>();

  constructor(ref: number, session: LocalSession, arrivals: Arrivals, clock: Clock) {
    this.ref = ref;
    this.session = session;
    this.paused = !session.connected;
    this.leases = new RelayedLeases(arrivals);
    this.clock = clock;
  }

  /** Removes the lease, and notifies the session if it held it. */
  end(lease: LeaseName): void {
    if (this.leases.end(lease)) this.session.leaseEnded(lease);
  }

  /**
   * Counts a listener copy. It is acknowledged to `sender` at the end of the tick, unless the session is paused by
   * then.
   */
  copied(attachment: number, giver: Giver): void {
    const isFirst = this.copies.size === 0;
    const known = this.copies.get(attachment);
    if (known?.giver === giver) known.count++;
    else this.copies.set(attachment, { giver, count: 1 });
    if (!isFirst) return;
    this.clock.soon(() => {
      if (!this.paused) this.tellTaken();
    });
  }

  /** Acknowledges the received copies to their owners. Call when the session can accept more. */
  tellTaken(): void {
    for (const [attachment, { giver, count }] of this.copies) giver.taken(this.ref, attachment, count);
    this.copies.clear();
  }
}
