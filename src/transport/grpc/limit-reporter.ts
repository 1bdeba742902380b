import type { Clock } from '../../std/clock.ts';
import type { Logger } from '../../std/logger.ts';

/** The counters of the gRPC port. */
export interface GrpcCounters {
  /** A client has reached the limit with this configuration key, or the fixed limit `unauthenticated` or `resets`. */
  limit(key: string): void;
  /** A connection has failed because of its client. */
  broken(reason: 'protocol' | 'tls'): void;
}

const LOG_INTERVAL_MS = 10_000;

/** Counts every limit that a client reaches, and logs each key at most every ten seconds, so floods can't fill the log. */
export class LimitReporter {
  readonly counters: GrpcCounters;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #logged = new Map<string, { at: number; unlogged: number }>();

  constructor(clock: Clock, logger: Logger, counters: GrpcCounters) {
    this.#clock = clock;
    this.#logger = logger;
    this.counters = counters;
  }

  /** Counts and logs that the client at `address` has reached the limit `key`. */
  report(key: string, address: string | undefined, message: string): void {
    this.counters.limit(key);
    this.log(key, address, message);
  }

  /** Logs without counting. */
  log(key: string, address: string | undefined, message: string): void {
    const now = this.#clock.elapsed();
    const last = this.#logged.get(key);
    if (last !== undefined && now - last.at < LOG_INTERVAL_MS) {
      last.unlogged++;
      return;
    }
    this.#logged.set(key, { at: now, unlogged: 0 });
    const fields = { limit: key, address, ...(last?.unlogged ? { unlogged: last.unlogged } : {}) };
    this.#logger.warn(fields, `${message} (${key})`);
  }
}
