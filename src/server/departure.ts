import type { Broker } from '../broker/broker.ts';
import type { Config } from '../config/schema.ts';
import type { Clock, Timer } from '../std/clock.ts';

/** A health check within this time shows that a load balancer may send calls, in milliseconds. */
const CHECKED_MS = 60_000;
/** The longest default of `stop.noticeMs`. */
const MAX_DEFAULT_NOTICE_MS = 10_000;

/** The HTTP connection of a call. */
interface Connection {
  readonly destroyed: boolean;
}

/** The dependencies of a {@link Departure}. */
export interface DepartureOptions {
  readonly broker: Pick<Broker, 'watch' | 'substitutes'>;
  readonly clock: Clock;
  readonly settings: Config['stop'];
  /** How long HTTP clients may expect an idle connection to stay open, in milliseconds. */
  readonly keepAliveMs: number;
  /** Called when load balancers have had the time to notice a drain. */
  readonly noticed: () => void;
}

/**
 * Decides how long a draining broker stays for callers without a session: until load balancers have noticed the drain,
 * the calls that have begun until then have ended, and their clients no longer expect to reuse their connections.
 */
export class Departure {
  /** Aborted shortly before the remaining gRPC calls are cancelled. */
  readonly stopping = new AbortController();
  readonly #options: DepartureOptions;
  /** The running calls, oldest first. All times are those of {@link Clock.elapsed}. */
  readonly #calls = new Set<{ readonly startedAt: number }>();
  /** The connections of calls that have begun before the drain, and so lack `Connection: close`, and when they expire. */
  readonly #keptAlive = new Map<Connection, number>();
  #checkedAt = -Infinity;
  #beganAt = -Infinity;
  #noticedAt = -Infinity;
  #timer: Timer | undefined;

  constructor(options: DepartureOptions) {
    this.#options = options;
    options.broker.watch((phase) => {
      this.#timer?.cancel();
      this.#keptAlive.clear();
      this.#beganAt = this.#noticedAt = -Infinity;
      if (phase === 'draining') this.#begin();
    });
  }

  /** Whether the draining broker must stay. False if callers have no other broker, because waiting prolongs the outage. */
  get isPending(): boolean {
    const { broker, clock, settings } = this.#options;
    if (!broker.substitutes.exist) return false;
    const now = clock.elapsed();
    if (now < this.#noticedAt) return true;
    if (now >= this.#noticedAt + settings.callsMs) return false;
    const [oldest] = this.#calls;
    if (oldest !== undefined && oldest.startedAt <= this.#noticedAt) return true;
    return [...this.#keptAlive].some(([connection, expiresAt]) => !connection.destroyed && now < expiresAt);
  }

  /** Whether a tracked call is running. */
  get hasCalls(): boolean {
    return this.#calls.size > 0;
  }

  /** Records a health check. */
  checked(): void {
    this.#checkedAt = this.#options.clock.elapsed();
  }

  /** Tracks a call that its client can't resume at another broker, until the call closes. */
  track(call: { once(event: 'close', listener: () => void): unknown }, connection?: Connection): void {
    const { clock, keepAliveMs } = this.#options;
    const entry = { startedAt: clock.elapsed() };
    this.#calls.add(entry);
    call.once('close', () => {
      this.#calls.delete(entry);
      if (connection && entry.startedAt <= this.#beganAt)
        this.#keptAlive.set(connection, clock.elapsed() + keepAliveMs);
    });
  }

  #begin(): void {
    const { broker, clock, settings, noticed } = this.#options;
    const now = clock.elapsed();
    const isChecked = now - this.#checkedAt < CHECKED_MS;
    const { noticeMs = isChecked ? Math.min(MAX_DEFAULT_NOTICE_MS, settings.deadlineMs / 2) : 0 } = settings;
    this.#beganAt = now;
    this.#noticedAt = now + noticeMs;
    if (noticeMs > 0 && broker.substitutes.exist) this.#timer = clock.after(noticeMs, noticed);
  }
}
