import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import type { RelayedSession } from './relayed-session.ts';

/** The delay before a settlement is resent to an owner that was unavailable, in milliseconds. */
const RETRY_MS = 100;

/** A serialized settlement or write in `bytes[start, end)` that no owner has acknowledged yet. */
export interface PendingSettlement {
  readonly kind: 'settle' | 'write';
  readonly relayed: RelayedSession;
  readonly shard: number;
  readonly bytes: Uint8Array;
  readonly start: number;
  readonly end: number;
  readonly done: (error: HubError | undefined, isExhausted?: boolean) => void;
  /** The owner that it was sent to. It is not sent there twice, because the owner would refuse the second one. */
  sentTo: Settler | undefined;
  /** Whether that owner has found that it uses the task's last attempt. */
  isExhausted?: boolean;
}

/** An owner on another broker that can settle leases. */
export interface Settler {
  settle(call: number, settlement: PendingSettlement): void;
}

/** Settlements that remote owners have not acknowledged yet, in their original order. */
export class PendingSettlements {
  private readonly clock: Clock;
  private readonly ownerOf: (shard: number) => Settler | undefined;
  private readonly pending = new ChurnMap<number, PendingSettlement>();

  /** `ownerOf` returns the reachable owner of a shard, if any. */
  constructor(clock: Clock, ownerOf: (shard: number) => Settler | undefined) {
    this.clock = clock;
    this.ownerOf = ownerOf;
  }

  /** Sends the settlement to the owner of its shard, as soon as there is one. */
  add(call: number, settlement: PendingSettlement): void {
    this.pending.set(call, settlement);
    this.send(call, settlement);
  }

  /**
   * Call when the owner of the shard has received its full report. Sends it the settlements that it does not have yet.
   */
  sendShard(shard: number): void {
    for (const [call, settlement] of this.pending)
      if (settlement.shard === shard) this.send(call, settlement);
  }

  /** Call when the owner of the shard will not respond any more. Its settlements will be sent to the next owner. */
  release(shard: number): void {
    for (const settlement of this.pending.values())
      if (settlement.shard === shard) settlement.sentTo = undefined;
  }

  /** Resends the settlements of a session that the owners have forgotten. */
  resend(relayed: RelayedSession): void {
    for (const [call, settlement] of this.pending) {
      if (settlement.relayed !== relayed) continue;
      settlement.sentTo = undefined;
      this.send(call, settlement);
    }
  }

  /** Removes and returns the settlements of a shard that this broker now serves. */
  *removeShard(shard: number): Generator<PendingSettlement> {
    for (const [call, settlement] of this.pending) {
      if (settlement.shard !== shard) continue;
      this.pending.delete(call);
      yield settlement;
    }
  }

  /** Drops the settlements of a session that no longer waits for them. */
  drop(relayed: RelayedSession): void {
    for (const [call, settlement] of this.pending)
      if (settlement.relayed === relayed) this.pending.delete(call);
  }

  complete(call: number, error?: HubError): void {
    const settlement = this.pending.get(call);
    this.pending.delete(call);
    settlement?.done(error, settlement.isExhausted);
  }

  exhausted(call: number, by: Settler): void {
    const settlement = this.pending.get(call);
    if (settlement?.sentTo === by) settlement.isExhausted = true;
  }

  refused(call: number, by: Settler, error: HubError): void {
    const settlement = this.pending.get(call);
    // Ignore a former owner: the settlement has been sent to the next one.
    if (settlement?.sentTo !== by) return;
    if (error.code !== 'unavailable') return this.complete(call, error);
    settlement.sentTo = undefined;
    this.clock.after(RETRY_MS, () => {
      if (this.pending.get(call) === settlement) this.send(call, settlement);
    });
  }

  private send(call: number, settlement: PendingSettlement): void {
    const owner = this.ownerOf(settlement.shard);
    if (!owner || settlement.sentTo === owner) return;
    settlement.sentTo = owner;
    settlement.isExhausted = false;
    owner.settle(call, settlement);
  }
}
