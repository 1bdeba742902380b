import type { WatchContext } from '../config/watched-file.ts';
import type { Metrics } from '../obs/metrics.ts';
import type { Clock } from '../std/clock.ts';
import type { Logger } from '../std/logger.ts';

/** The dependencies of the parts of a server that reload files. */
export interface ReloadParts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
}

/** The context for a watched file whose reloads are counted in the metrics, and then passed to `onReload`. */
export function countingReloads(
  { clock, logger, metrics }: ReloadParts,
  onReload?: WatchContext['onReload'],
): WatchContext {
  return {
    clock,
    logger,
    onReload(error) {
      metrics.fileReloads.of(error ? 'refused' : 'reloaded').add();
      onReload?.(error);
    },
  };
}
