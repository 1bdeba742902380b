import type { Clock, Timer } from '../../std/clock.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { Delivery } from '../connection/delivery.ts';

/** How long a reported cost waits for a write that carries it. */
const DELAY_MS = 1_000;

/** Tracks the deliveries whose reported cost the broker does not have yet, so that the cost survives a crash. */
export class CostReports {
  private readonly clock: Clock;
  private readonly send: (delivery: Delivery) => void;
  private readonly unsent = new ChurnMap<Delivery, true>();
  private timer: Timer | undefined;

  /** @param send sends a write that has only the cost */
  constructor(clock: Clock, send: (delivery: Delivery) => void) {
    this.clock = clock;
    this.send = send;
  }

  /** Call when the cost of a delivery has changed. */
  changed(delivery: Delivery): void {
    this.unsent.set(delivery, true);
    this.timer ??= this.clock.after(DELAY_MS, () => this.sendAll());
  }

  /** Returns the cost if it has changed. The caller sends it. */
  take(delivery: Delivery): number | undefined {
    return delivery.cost !== undefined && this.unsent.delete(delivery) ? delivery.cost : undefined;
  }

  /** Sends the cost at once, because the write that has taken it may be dropped. */
  aborted(delivery: Delivery): void {
    if (delivery.cost === undefined) return;
    this.unsent.delete(delivery);
    this.send(delivery);
  }

  clear(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.unsent.clear();
  }

  private sendAll(): void {
    for (const delivery of this.unsent.keys()) this.send(delivery);
    this.clear();
  }
}
