import type { Clock } from '../../../std/clock.ts';
import type { LogWriter } from '../log/log-writer.ts';

/** The default size of a slice. Its copies take a broker about 2 ms, from their record to their settlements. */
const SLICE_COPIES = 300;
/** The longest wait for the commit of a slice, in milliseconds, so that a slow log does not delay the other shards. */
const MAX_WAIT_MS = 10;

/** A shard's request for its next slice. */
export interface SliceRequest {
  readonly logWriter: Pick<LogWriter, 'after'>;
  /** Writes copies to the log, and returns their number. */
  readonly write: () => number;
}

/**
 * Limits all shards of a broker together to one slice of broadcast copies per commit of the log. Other tasks wait for
 * a commit too, so they wait for about one slice.
 */
export class FanOutPacer {
  /** The number of copies in a slice. */
  readonly sliceCopies: number;
  private readonly clock: Clock;
  private readonly waiting: SliceRequest[] = [];
  /** The copies since the last pause, and when the first of them was written, on the monotonic clock. */
  private copies = 0;
  private since = -Infinity;
  private isBusy = false;

  constructor(clock: Clock, sliceCopies = SLICE_COPIES) {
    this.clock = clock;
    this.sliceCopies = sliceCopies;
  }

  /** Serves the request after all earlier ones: synchronously, unless a whole slice has just been written. */
  request(request: SliceRequest): void {
    this.waiting.push(request);
    if (this.isBusy) return;
    if (this.clock.elapsed() - this.since >= MAX_WAIT_MS) this.restart();
    else this.run();
  }

  private restart(): void {
    this.copies = 0;
    this.since = this.clock.elapsed();
    this.run();
  }

  private run(): void {
    this.isBusy = true;
    for (let next = this.waiting.shift(); next; next = this.waiting.shift()) {
      try {
        this.copies += next.write();
      } catch (error) {
        // A fault in one shard must not stop the broadcasts of the others.
        this.pause(next);
        throw error;
      }
      if (this.copies >= this.sliceCopies) return this.pause(next);
    }
    this.isBusy = false;
  }

  private pause({ logWriter }: SliceRequest): void {
    let isOver = false;
    const resume = (): void => {
      if (isOver) return;
      isOver = true;
      timer.cancel();
      this.restart();
    };
    const timer = this.clock.after(MAX_WAIT_MS, resume);
    logWriter.after(resume);
  }
}
