import type { Epoch } from '../../core/shard/state.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';

/** Number of acknowledged settlements that are remembered: more than can ever have acknowledgements in flight. */
const MAX_ACKNOWLEDGED = 10_000;

/** A settlement that a local owner has accepted. */
export interface AcceptedSettlement {
  /** The owner's epoch object, compared by identity, so that a stopped owner can be garbage-collected. */
  readonly epoch: Epoch;
  readonly order: number;
  readonly tag: number;
  readonly delivery: number;
  /** Whether it has used the task's last attempt. */
  readonly isExhausted: boolean;
}

/**
 * The settlements that local owners have accepted from a gateway, by call. The gateway resends those whose
 * acknowledgements were lost.
 */
export class SettlementDedup {
  /** The uncommitted settlements. Unbounded while the log is unavailable. */
  private readonly uncommitted = new ChurnMap<number, AcceptedSettlement>();
  private readonly acknowledged = new BoundedCache<AcceptedSettlement>(MAX_ACKNOWLEDGED);

  get(call: number): AcceptedSettlement | undefined {
    return this.uncommitted.get(call) ?? this.acknowledged.get(call);
  }

  add(call: number, settlement: AcceptedSettlement): void {
    this.uncommitted.set(call, settlement);
  }

  /** Marks these settlements as committed and acknowledged. */
  acknowledge(calls: readonly number[]): void {
    for (const call of calls) {
      const settlement = this.uncommitted.get(call);
      if (settlement) this.acknowledged.set(call, settlement);
    }
    this.forget(calls);
  }

  /** Forgets settlements whose owner was fenced before they were committed, so that the next owner must accept them. */
  forget(calls: readonly number[]): void {
    for (const call of calls) this.uncommitted.delete(call);
  }
}
