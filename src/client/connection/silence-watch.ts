import type { Clock, Timer } from '../../std/clock.ts';

const TICK_MS = 500;
/** The pause after an answer that does not confirm a suspicion. */
const PAUSE_TICKS = 4;

/** What a server says about a broker. `not dead` includes servers that don't know. */
export type Liveness = 'dead' | 'not dead' | 'no answer';

/** Options of {@link SilenceWatch}. */
export interface SilenceWatchOptions {
  readonly clock: Clock;
  readonly heartbeatMs: number;
  /** The addresses to ask in turn. */
  readonly witnesses: readonly string[];
  /** Asks over a new connection whether the session's broker is dead. */
  readonly ask: (address: string, done: (liveness: Liveness) => void) => Timer;
  readonly onDead: (witness: string) => void;
}

/**
 * Asks other brokers about a broker whose heartbeat is overdue. Silence alone proves little, because the network or
 * this process may be slow. But the cluster knows within two seconds whether one of its brokers has stopped.
 */
export class SilenceWatch {
  private readonly options: SilenceWatchOptions;
  private readonly questions = new Set<Timer>();
  private timer: Timer;
  /** Ticks are counted, so that the time in which the event loop is blocked is not. */
  private silentTicks = 0;
  private pausedTicks = 0;
  private asked = 0;

  constructor(options: SilenceWatchOptions) {
    this.options = options;
    this.timer = options.clock.after(TICK_MS, () => this.tick());
  }

  /** Call for each frame of the broker. */
  heard(): void {
    this.silentTicks = 0;
  }

  /** Asks the next witness. Earlier questions stay open, because they may have reached the silent broker. */
  suspect(): void {
    const { witnesses, ask, onDead } = this.options;
    const witness = witnesses[this.asked++ % witnesses.length]!;
    const question = ask(witness, (liveness) => {
      this.questions.delete(question);
      if (liveness === 'dead') onDead(witness);
      else if (liveness === 'not dead') this.pausedTicks = PAUSE_TICKS;
    });
    this.questions.add(question);
  }

  stop(): void {
    this.timer.cancel();
    for (const question of this.questions) question.cancel();
  }

  private tick(): void {
    const { clock, heartbeatMs } = this.options;
    this.timer = clock.after(TICK_MS, () => this.tick());
    const isOverdue = this.silentTicks++ * TICK_MS > heartbeatMs;
    if (this.pausedTicks > 0) this.pausedTicks--;
    else if (isOverdue) this.suspect();
  }
}
