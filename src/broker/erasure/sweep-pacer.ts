import type { SweepPage } from '../../core/erasure/sweep.ts';
import type { Clock } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';

/** While a broker is saturated, the pause after a page is this many times as long as its work. */
const PAUSE_FACTOR = 8;
/** The most work that a page and one of its items can be, in milliseconds. For the rest of its time, a page has waited. */
const MAX_PAGE_MS = 100;
const MAX_ITEM_MS = 1;

/** Sweeps the pages of all erasures one at a time, with pauses that grow with the load, so that other traffic keeps its speed. */
export class SweepPacer {
  readonly #clock: Clock;
  readonly #utilization: () => number;
  readonly #signal: AbortSignal;
  #turn: Promise<unknown> = Promise.resolve();

  /** @param utilization of the busiest broker, from 0 to 1 */
  constructor(clock: Clock, utilization: () => number, signal: AbortSignal) {
    this.#clock = clock;
    this.#utilization = utilization;
    this.#signal = signal;
  }

  /** Sweeps a page when it is its turn. Rejects once the signal is aborted. */
  run(sweep: () => Promise<SweepPage>): Promise<SweepPage> {
    const clock = this.#clock;
    let startedAt = 0;
    const page = this.#turn.then(() => {
      this.#signal.throwIfAborted();
      startedAt = clock.elapsed();
      return sweep();
    });
    const pause = ({ visited }: SweepPage): Promise<void> => {
      const workMs = Math.min(clock.elapsed() - startedAt, visited * MAX_ITEM_MS, MAX_PAGE_MS);
      return sleep(clock, workMs * PAUSE_FACTOR * this.#utilization(), this.#signal);
    };
    this.#turn = page.then(pause, () => {});
    return page;
  }
}
