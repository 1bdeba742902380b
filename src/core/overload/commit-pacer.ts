import type { Clock } from '../../std/clock.ts';
import { SATURATED } from '../placement/load.ts';

/** With fewer appends in flight on average, each shard's own batching makes the records as large as they can get. */
const MIN_APPENDS = 4;
/** A longer window gains little more, and adds to the latency of every commit. */
const MAX_PACE_MS = 100;
/** A shorter window is not worth a timer. */
const MIN_PACE_MS = 4;
/** The factors by which one sample changes the window. */
const GROWTH = 1.5;
const DECAY = 0.85;
/** The utilization is measured for at least this long, and over two windows. */
const MIN_SAMPLE_MS = 50;

/** Options of {@link CommitPacer}. */
export interface CommitPacerOptions {
  readonly clock: Pick<Clock, 'elapsed'>;
  /** For how long the event loop has been busy so far, in milliseconds. */
  readonly busyMs: () => number;
  /** The number of this broker's appends that the log has not acknowledged. */
  readonly appendsInFlight: () => number;
}

/**
 * Chooses the time between the commits of a broker whose log is on NATS.
 *
 * A record costs as much as several tasks there, and each shard appends as soon as its last record is committed. So with
 * many active shards, small records would take the CPU time that the tasks need. While the broker is saturated, tasks
 * wait anyway, and the pacer lets them wait in larger records instead. A broker with time to spare commits at once.
 */
export class CommitPacer {
  private readonly options: CommitPacerOptions;
  private paceMs = 0;
  private sample = { at: 0, busyMs: 0, records: 0, appends: 0 };

  constructor(options: CommitPacerOptions) {
    this.options = options;
  }

  /** Call for each record. Returns the time between commits in milliseconds, or 0 if they don't wait. */
  next(): number {
    const { clock, busyMs, appendsInFlight } = this.options;
    const { sample, paceMs } = this;
    sample.records++;
    sample.appends += appendsInFlight();
    const at = clock.elapsed();
    const ms = at - sample.at;
    if (ms < Math.max(MIN_SAMPLE_MS, 2 * paceMs)) return paceMs;
    this.sample = { at, busyMs: busyMs(), records: 0, appends: 0 };
    const utilization = (this.sample.busyMs - sample.busyMs) / ms;
    const needsMore = utilization > SATURATED && sample.appends >= MIN_APPENDS * sample.records;
    // The less the broker has to do, the sooner it stops waiting.
    const wanted = needsMore
      ? Math.max(MIN_PACE_MS, paceMs * GROWTH)
      : paceMs * Math.min(DECAY, utilization / SATURATED);
    return (this.paceMs = wanted < MIN_PACE_MS ? 0 : Math.min(MAX_PACE_MS, wanted));
  }
}
