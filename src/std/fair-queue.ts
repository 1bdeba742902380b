import type { Clock } from './clock.ts';

/** How much a party of weight 1 gets done in a round, in bytes. */
const QUANTUM = 64 * 1024;
/** How much is done in one turn of the event loop, in bytes. After that, new input is read. */
const TURN = 1024 * 1024;
/** What each action costs beside its bytes, in bytes. */
const LEAST = 256;
/** How often to check whether there still is congestion, in milliseconds. */
const CHECK_MS = 5;

/** Somebody whose actions wait in a line of their own, such as a namespace. */
export interface Flow {
  /** Its share in proportion to those of others. */
  readonly weight: number;
}

interface Waiting {
  readonly cost: number;
  readonly act: () => void;
}

interface Line {
  readonly party: Flow;
  readonly waiting: Waiting[];
  /** How many of `waiting` are done. */
  done: number;
  /** How much it may still get done in this round, in bytes. */
  credit: number;
  /** Whether it has got its credit for this round. */
  served: boolean;
}

/** Options of {@link FairQueue}. */
export interface FairShareOptions {
  readonly clock: Clock;
  /** Whether there are several parties at all. If not, nobody waits. */
  readonly divided: () => boolean;
  /** Whether nothing can be done right now. */
  readonly congested: () => boolean;
}

/**
 * Divides the work of a broker fairly among several parties when it can't do everything at once. In each round, every
 * party that waits gets work done in proportion to its weight, and what one does not need is left to the others. The
 * actions of a party keep their order.
 *
 * This is deficit round robin (M. Shreedhar and G. Varghese, Efficient fair queuing using deficit round-robin, 1995),
 * in bytes.
 */
export class FairQueue {
  private readonly options: FairShareOptions;
  private readonly lines = new Map<Flow, Line>();
  /** Lines of those who wait, in the order of their turns. */
  private round: Line[] = [];
  private scheduled = false;
  /** How much may still be done in this turn of the event loop, in bytes. */
  private left = 0;

  constructor(options: FairShareOptions) {
    this.options = options;
  }

  /** Calls `act`, at once if nobody has to wait, or else when its turn has come. `act` must not throw. */
  run(party: Flow, bytes: number, act: () => void): void {
    if (this.isFree) return act();
    let line = this.lines.get(party);
    if (!line) {
      line = { party, waiting: [], done: 0, credit: 0, served: false };
      this.lines.set(party, line);
      this.round.push(line);
    }
    line.waiting.push({ cost: bytes + LEAST, act });
    this.schedule();
  }

  /** Call this from an `act` that had to wait, if it costs this many bytes more than {@link run} was told. */
  charge(bytes: number): void {
    const line = this.round[0];
    if (line) line.credit -= bytes;
    this.left -= bytes;
  }

  /** Whether nobody has to wait. */
  get isFree(): boolean {
    return this.round.length === 0 && !this.options.divided();
  }

  private schedule(): void {
    if (this.scheduled || this.round.length === 0) return;
    this.scheduled = true;
    const { clock, congested } = this.options;
    const turn = (): void => {
      this.scheduled = false;
      this.turn();
      this.schedule();
    };
    if (congested()) clock.after(CHECK_MS, turn);
    else clock.soon(turn);
  }

  private turn(): void {
    const { congested } = this.options;
    this.left = TURN;
    while (this.left > 0 && this.round.length > 0) {
      const line = this.round[0]!;
      if (!line.served) line.credit += QUANTUM * line.party.weight;
      line.served = true;
      for (;;) {
        const next = line.waiting[line.done];
        if (!next || next.cost > line.credit) break;
        if (this.left <= 0 || congested()) return;
        line.done++;
        line.credit -= next.cost;
        this.left -= next.cost;
        next.act();
      }
      line.served = false;
      this.round.shift();
      if (line.done < line.waiting.length) {
        this.round.push(line);
        if (line.done > line.waiting.length / 2) {
          line.waiting.splice(0, line.done);
          line.done = 0;
        }
      } else this.lines.delete(line.party);
    }
  }
}
