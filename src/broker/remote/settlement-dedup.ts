import type { Epoch } from '../../core/shard/state.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';

/** Number of acknowledged settlements that are remembered: more than can ever have acknowledgements in flight. */
const ANSWERED = 10_000;

/** A settlement that a local owner has accepted. */
export interface Taken {
  /** The owner's epoch object, compared by identity, so that a stopped owner can be garbage-collected. */
  readonly epoch: Epoch;
  readonly order: number;
  readonly tag: number;
  readonly delivery: number;
}

/**
 * The settlements that local owners have accepted from a gateway, by call. The gateway resends those whose
 * acknowledgements were lost.
 */
export class SettlementDedup {
  /** The uncommitted settlements. Unbounded while the log is unavailable. */
  private readonly open = new ChurnMap<number, Taken>();
  private readonly answered = new BoundedCache<Taken>(ANSWERED);

  get(call: number): Taken | undefined {
    return this.open.get(call) ?? this.answered.get(call);
  }

  add(call: number, taken: Taken): void {
    this.open.set(call, taken);
  }

  /** Marks these settlements as committed and acknowledged. */
  answer(calls: readonly number[]): void {
    for (const call of calls) {
      const taken = this.open.get(call);
      if (taken) this.answered.set(call, taken);
    }
    this.forget(calls);
  }

  /** Forgets settlements whose owner was fenced before they were committed, so that the next owner must accept them. */
  forget(calls: readonly number[]): void {
    for (const call of calls) this.open.delete(call);
  }
}
