import type { Clock } from './clock.ts';

/** The credit that a flow of weight 1 gets per round, in bytes. */
const QUANTUM = 64 * 1024;
/** The work per event-loop iteration, in bytes. After that, new input is read. */
const TURN = 1024 * 1024;
/** The fixed cost of each action, in bytes. */
const LEAST = 256;
/** How often to check whether there still is congestion, in milliseconds. */
const CHECK_MS = 5;

/** A source of actions that has its own queue, such as a namespace. */
export interface Flow {
  /** The flow's share, relative to those of other flows. */
  readonly weight: number;
}

interface Waiting {
  readonly cost: number;
  readonly act: () => void;
}

interface Line {
  readonly party: Flow;
  readonly waiting: Waiting[];
  /** How many of `waiting` have run. */
  done: number;
  /** The remaining credit of this round, in bytes. */
  credit: number;
  /** Whether the flow has got its credit for this round. */
  served: boolean;
}

/** Options of {@link FairQueue}. */
export interface FairShareOptions {
  readonly clock: Clock;
  /** Whether there are several flows at all. If not, actions run immediately. */
  readonly divided: () => boolean;
  /** Whether queued actions must wait. */
  readonly congested: () => boolean;
}

/**
 * Divides the work of a broker fairly among several flows when it can't do everything at once. In each round, every
 * waiting flow is served in proportion to its weight, and unused capacity goes to the others. The actions of a flow
 * keep their order.
 *
 * This is deficit round robin (M. Shreedhar and G. Varghese, Efficient fair queuing using deficit round-robin, 1995),
 * in bytes.
 */
export class FairQueue {
  private readonly options: FairShareOptions;
  private readonly lines = new Map<Flow, Line>();
  /** The non-empty queues, in round-robin order. */
  private round: Line[] = [];
  private scheduled = false;
  /** The remaining budget of this event-loop iteration, in bytes. */
  private left = 0;

  constructor(options: FairShareOptions) {
    this.options = options;
  }

  /** Calls `action` immediately if {@link isFree}, otherwise when its flow is served. `action` must not throw. */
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

  /** Call this from a queued action that costs this many bytes more than was passed to {@link run}. */
  charge(bytes: number): void {
    const line = this.round[0];
    if (line) line.credit -= bytes;
    this.left -= bytes;
  }

  /** Whether actions run immediately. */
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
