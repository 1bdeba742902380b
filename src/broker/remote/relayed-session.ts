import type { Clock } from '../../std/clock.ts';
import type { EdgeVisitor } from '../../wire/peer/gateway-ops.ts';
import type { LeaseName } from '../../wire/native/lease.ts';
import type { Arrivals } from './relayed-leases.ts';
import { RelayedLeases } from './relayed-leases.ts';
import type { LocalSession } from '../sessions/registry.ts';

/** Is told that copies were taken. */
type Giver = Pick<EdgeVisitor, 'taken'>;

/** A session of this broker, as owners on other brokers know it. */
export class RelayedSession {
  /** Its number on links. */
  ref: number;
  readonly session: LocalSession;
  readonly leases: RelayedLeases;
  /** Shards whose owners knew of an attachment, so that they may have given out leases that never arrived. */
  readonly seatedIn = new Set<number>();
  /** Whether nothing can be delivered to it now. */
  paused: boolean;
  private readonly clock: Clock;
  /** Copies that listeners have got, and whose owners have not been told so, by attachment. */
  private readonly copies = new Map<number, { readonly giver: Giver; count: number }>();

  constructor(ref: number, session: LocalSession, arrivals: Arrivals, clock: Clock) {
    this.ref = ref;
    this.session = session;
    this.paused = !session.connected;
    this.leases = new RelayedLeases(arrivals);
    this.clock = clock;
  }

  /** Removes the lease, and tells the session if it had it. */
  end(lease: LeaseName): void {
    if (this.leases.end(lease)) this.session.leaseEnded(lease);
  }

  /** A copy has arrived. `giver` is told at the end of the turn, if the session can take more by then. */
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

  /** Call this when the session can take more. Tells the owners that their copies were taken. */
  tellTaken(): void {
    for (const [attachment, { giver, count }] of this.copies) giver.taken(this.ref, attachment, count);
    this.copies.clear();
  }
}
