import { EVENT_METRICS } from './definitions/events.ts';
import { PROCESS_METRICS } from './definitions/process.ts';
import { STATE_METRICS } from './definitions/state.ts';

/** All metrics of the broker. `docs/reference/metrics.md` is generated from these definitions. */
export const METRICS = { ...EVENT_METRICS, ...STATE_METRICS, ...PROCESS_METRICS };

/** A key of {@link METRICS}. */
export type MetricName = keyof typeof METRICS;

/** Upper bounds of latency histograms, in seconds: 0.1 ms to a day, as tasks may take either. */
export const LATENCY_BOUNDS = [
  0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60,
  180, 600, 1800, 7200, 21_600, 86_400,
] as const;

/** Upper bounds of the histogram of steps, in seconds. They are few, because each step name has its own. */
export const STEP_BOUNDS = [0.01, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 180, 600, 3600] as const;

/** Upper bounds of the histogram of garbage collection pauses, in seconds. */
export const PAUSE_BOUNDS = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1] as const;

/** Upper bounds of the histogram of batch sizes, in tasks. */
export const BATCH_BOUNDS = [1, 3, 10, 30, 100, 300, 1000, 3000, 10_000, 30_000] as const;

/** States of an accepted task. Every task ends in exactly one of those after `accepted`. */
export const TASK_STATUS = ['accepted', 'completed', 'failed', 'cancelled', 'expired', 'dead'] as const;
