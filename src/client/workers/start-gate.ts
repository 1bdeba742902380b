import type { Clock } from '../../std/clock.ts';
import type { Pacer } from '../session/pacer.ts';
import { SLICE_MS } from '../session/pacer.ts';

/** How long a probe runs alone, unless it returns earlier. */
export const PROBE_MS = 200;

/**
 * Decides when one worker or listener may call its handler.
 *
 * Handlers that block after an `await` become ready together, and then run back to back where the {@link Pacer} can't
 * pause. So the first asynchronous call, and the first one after a blocked tick, is a probe that runs alone for a
 * moment. For as long as probes block the event loop, every call is a probe.
 */
export class StartGate {
  /** Whether a probe is running, so that no other handler may start. */
  isProbing = false;
  private readonly pacer: Pacer;
  private readonly clock: Clock;
  private readonly retry: () => void;
  /** {@link Pacer.blockedTicks} when a probe last ended in time. */
  private passedAt: number | undefined;

  /** @param retry called when a handler that was not admitted may be able to start */
  constructor(pacer: Pacer, clock: Clock, retry: () => void) {
    this.pacer = pacer;
    this.clock = clock;
    this.retry = retry;
  }

  /** Whether the handler may be called now. */
  admit(): boolean {
    return !this.isProbing && this.pacer.admit(this.retry);
  }

  /**
   * Called when the handler has returned a promise. Call the returned function when the promise has settled and the
   * task's settlement is queued.
   */
  suspended(): () => void {
    this.pacer.suspended();
    return this.isProbing || this.passedAt === this.pacer.blockedTicks ? this.finished : this.probe();
  }

  private readonly finished = (): void => {
    this.pacer.finished();
    this.retry();
  };

  private probe(): () => void {
    const { clock, pacer } = this;
    const start = clock.elapsed();
    let hasEnded = false;
    const end = (): void => {
      if (!hasEnded) {
        hasEnded = true;
        timer.cancel();
        this.isProbing = false;
        if (clock.elapsed() - start < PROBE_MS + SLICE_MS) this.passedAt = pacer.blockedTicks;
      }
      this.finished();
    };
    const timer = clock.after(PROBE_MS, end);
    this.isProbing = true;
    return end;
  }
}
