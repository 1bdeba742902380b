import type { Clock } from '../../std/clock.ts';
import type { LogFields } from '../../std/logger.ts';
import type { Logger } from './logger.ts';

const WINDOW_MS = 60_000;
const LINES_PER_WINDOW = 10;

/** Logs the failures that are not final, of which an outage may cause thousands. Each message has its own limit. */
export class LimitedLog {
  private readonly logger: Logger;
  private readonly clock: Clock;
  private readonly windows = new Map<string, { readonly start: number; count: number }>();

  constructor(logger: Logger, clock: Clock) {
    this.logger = logger;
    this.clock = clock;
  }

  /** A line above the limit gets the level `debug`. The first line of the next window has the number of those. */
  log(level: 'info' | 'warn', fields: LogFields, message: string): void {
    const [window, now] = [this.windows.get(message), this.clock.elapsed()];
    if (window && now - window.start < WINDOW_MS)
      return this.logger[++window.count > LINES_PER_WINDOW ? 'debug' : level](fields, message);
    this.windows.set(message, { start: now, count: 1 });
    const omitted = (window?.count ?? 0) - LINES_PER_WINDOW;
    this.logger[level](omitted > 0 ? { ...fields, omitted } : fields, message);
  }
}
