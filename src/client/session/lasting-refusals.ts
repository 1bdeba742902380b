import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import type { Logger } from '../base/logger.ts';

/** Tasks that a limit holds back for this long cause a warning, and another one after each {@link REPEAT_MS}. */
const WARN_AFTER_MS = 5_000;
const REPEAT_MS = 60_000;

/** Warns of a limit that keeps refusing tasks, because their publishers learn of it only at their timeout. */
export class LastingRefusals {
  private readonly clock: Clock;
  private readonly logger: Logger;
  private readonly warnedAt = new Map<string, number>();

  constructor(clock: Clock, logger: Logger) {
    this.clock = clock;
    this.logger = logger;
  }

  /** Takes the refusal of a task that will have waited `waitedMs` in all at its next try. */
  retrying({ limit, message }: HubError, waitedMs: number): void {
    const now = this.clock.elapsed();
    if (limit === undefined || waitedMs < WARN_AFTER_MS) return;
    if (now - (this.warnedAt.get(limit) ?? -Infinity) < REPEAT_MS) return;
    this.warnedAt.set(limit, now);
    this.logger.warn({ limit }, `published tasks are retried, because the broker refuses them: ${message}`);
  }
}
