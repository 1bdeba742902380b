import type { Clock } from '../../std/clock.ts';

/** With fewer transitions per record than this, lingering would save little and double the latency of a request. */
const BUSY_THRESHOLD = 50;

/** Options of {@link GroupCommitWindow}. */
export interface GroupCommitOptions {
  readonly clock: Clock;
  /** The length of a window for busy owners, in milliseconds. */
  readonly tickMs: number;
  /** The number of transitions per record at which an owner counts as busy. Default: 50. */
  readonly tickTransitions?: number;
  /** Called for each record. Returns the length of a window for all writers, or 0 for none. See `CommitPacer`. */
  readonly paceMs?: (() => number) | undefined;
}

/**
 * The linger time that the writers of a broker share, so that their records leave together: in one disk commit or
 * one write to NATS, and with one frame of acknowledgements per worker. Usually only busy owners wait for it.
 */
export class GroupCommitWindow {
  private readonly options: GroupCommitOptions;
  private endsAt = -Infinity;
  /** Whether all writers wait for the current window. */
  private isPaced = false;
  private readonly waiting: (() => void)[] = [];

  constructor(options: GroupCommitOptions) {
    this.options = options;
  }

  /** Whether a writer must wait with {@link atEnd}. `isBusy` is the result of its last call of {@link written}. */
  delays(isBusy = false): boolean {
    return (isBusy || this.isPaced) && this.isOpen;
  }

  /** Call when a record was sent, which may open a window. Returns whether its writer is a busy owner. */
  written(transitions = 0): boolean {
    const { clock, tickMs, tickTransitions = BUSY_THRESHOLD } = this.options;
    const isBusy = transitions >= tickTransitions;
    const paceMs = this.options.paceMs?.() ?? 0;
    if ((isBusy || paceMs > 0) && !this.isOpen) {
      this.isPaced = paceMs > 0;
      this.endsAt = clock.elapsed() + Math.max(tickMs, paceMs);
    }
    return isBusy;
  }

  /** Calls `write` at the end of the open window, in the same tick as all other waiting writers. */
  atEnd(write: () => void): void {
    const { clock } = this.options;
    if (this.waiting.push(write) > 1) return;
    clock.after(Math.max(0, this.endsAt - clock.elapsed()), () => {
      for (const each of this.waiting.splice(0)) each();
    });
  }

  private get isOpen(): boolean {
    return this.waiting.length > 0 || this.options.clock.elapsed() < this.endsAt;
  }
}
