import type { Clock, Timer } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';

/** Heartbeats without a frame from the broker after which the connection counts as lost. */
const MAX_MISSED_HEARTBEATS = 3;

/** Options of {@link Heartbeats}. */
export interface HeartbeatOptions {
  readonly clock: Clock;
  readonly intervalMs: number;
  readonly send: () => void;
  readonly onLost: (why: HubError) => void;
}

/** Times the heartbeats of one connection, and reports when the broker's have stopped. */
export class Heartbeats {
  private readonly options: HeartbeatOptions;
  private timer: Timer;
  /** Heartbeats since the last frame from the broker. */
  private missed = 0;

  constructor(options: HeartbeatOptions) {
    this.options = options;
    this.timer = this.schedule();
  }

  /** Call for each frame from the broker. */
  heard(): void {
    this.missed = 0;
  }

  stop(): void {
    this.timer.cancel();
  }

  private schedule(): Timer {
    const { clock, intervalMs, send, onLost } = this.options;
    return clock.after(intervalMs, () => {
      if (++this.missed > MAX_MISSED_HEARTBEATS) {
        const message = `no heartbeat from the broker for ${MAX_MISSED_HEARTBEATS * intervalMs} ms`;
        return onLost(new HubError('unavailable', message));
      }
      send();
      this.timer = this.schedule();
    });
  }
}
