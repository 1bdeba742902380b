import type { Epoch } from '../../core/shard/state.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';

/** Number of answered settlements that are remembered. There are never as many whose answers are on their way. */
const ANSWERED = 10_000;

/** A settlement that an owner here has accepted. */
export interface Taken {
  /** The epoch of that owner: the same object, so that the owner itself can be forgotten when it has stopped. */
  readonly epoch: Epoch;
  readonly order: number;
  readonly tag: number;
  readonly delivery: number;
}

/** The settlements that owners here have accepted from an edge, by call. It repeats those whose answers were lost. */
export class SettlementDedup {
  /** Those that the log does not have yet. There can be any number while it does not answer. */
  private readonly open = new ChurnMap<number, Taken>();
  private readonly answered = new BoundedCache<Taken>(ANSWERED);

  get(call: number): Taken | undefined {
    return this.open.get(call) ?? this.answered.get(call);
  }

  add(call: number, taken: Taken): void {
    this.open.set(call, taken);
  }

  /** These are as durable as the log, and are answered now. */
  answer(calls: readonly number[]): void {
    for (const call of calls) {
      const taken = this.open.get(call);
      if (taken) this.answered.set(call, taken);
    }
    this.forget(calls);
  }

  /** Their owner was replaced before the log had these, so that another one must take them. */
  forget(calls: readonly number[]): void {
    for (const call of calls) this.open.delete(call);
  }
}
