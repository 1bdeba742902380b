import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import type { RelayedSession } from './relayed-session.ts';

/** When an owner could not take a settlement, it is sent again after this time, in milliseconds. */
const AGAIN_MS = 100;

/** A serialized settlement in `bytes[start, end)` that no owner has answered yet. */
export interface PendingSettlement {
  readonly relayed: RelayedSession;
  readonly shard: number;
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly done: (error: HubError | undefined) => void;
  /** The owner that has to answer. It is not asked twice, because it would refuse the second time. */
  asked: Settler | undefined;
}

/** An owner on another broker that can settle leases. */
export interface Settler {
  settle(call: number, settlement: PendingSettlement): void;
}

/** Settlements that owners on other brokers have not answered yet, in the order in which they were made. */
export class PendingSettlements {
  private readonly clock: Clock;
  private readonly ownerOf: (shard: number) => Settler | undefined;
  private readonly pending = new ChurnMap<number, PendingSettlement>();

  /** `ownerOf` returns whom to ask about a shard, if there is anybody. */
  constructor(clock: Clock, ownerOf: (shard: number) => Settler | undefined) {
    this.clock = clock;
    this.ownerOf = ownerOf;
  }

  get size(): number {
    return this.pending.size;
  }

  /** Sends the settlement to the owner of its shard, as soon as there is one. */
  add(call: number, settlement: PendingSettlement): void {
    this.pending.set(call, settlement);
    this.ask(call, settlement);
  }

  /** The shard has an owner that was told everything about it. Sends it the settlements that it has not got yet. */
  askFor(shard: number): void {
    for (const [call, settlement] of this.pending) if (settlement.shard === shard) this.ask(call, settlement);
  }

  /** Whoever was asked about the shard will not answer any more. Its next owner will be asked. */
  release(shard: number): void {
    for (const settlement of this.pending.values())
      if (settlement.shard === shard) settlement.asked = undefined;
  }

  /** Owners have forgotten the session, and what they were asked for it. Asks again. */
  askAnew(relayed: RelayedSession): void {
    for (const [call, settlement] of this.pending) {
      if (settlement.relayed !== relayed) continue;
      settlement.asked = undefined;
      this.ask(call, settlement);
    }
  }

  /** This broker serves the shard now. Removes the settlements in it, and returns them. */
  *take(shard: number): Generator<PendingSettlement> {
    for (const [call, settlement] of this.pending) {
      if (settlement.shard !== shard) continue;
      this.pending.delete(call);
      yield settlement;
    }
  }

  /** Drops the settlements of a session, because nobody waits for them any more. */
  drop(relayed: RelayedSession): void {
    for (const [call, settlement] of this.pending)
      if (settlement.relayed === relayed) this.pending.delete(call);
  }

  answered(call: number, error?: HubError): void {
    const settlement = this.pending.get(call);
    this.pending.delete(call);
    settlement?.done(error);
  }

  refused(call: number, by: Settler, error: HubError): void {
    const settlement = this.pending.get(call);
    // Otherwise, the next owner has been asked since.
    if (settlement?.asked !== by) return;
    if (error.code !== 'unavailable') return this.answered(call, error);
    settlement.asked = undefined;
    this.clock.after(AGAIN_MS, () => {
      if (this.pending.get(call) === settlement) this.ask(call, settlement);
    });
  }

  private ask(call: number, settlement: PendingSettlement): void {
    const owner = this.ownerOf(settlement.shard);
    if (!owner || settlement.asked === owner) return;
    settlement.asked = owner;
    owner.settle(call, settlement);
  }
}
