import type { ClusterInfo } from 'nats';
import type { Clock } from '../std/clock.ts';
import type { Logger } from '../std/logger.ts';
import { hasQuorum } from './replicas.ts';

/** A commit is slow if it takes this much longer than the round trip to its leader, in milliseconds, like the others. */
const SLOW_MS = 500;
/** How long a slow commit counts against its leader. */
const EXPIRY_MS = 15_000;
/** The disks are reported when they have been slow for this long. */
const REPORT_MS = 10_000;
/** The quickest answer within this time is the round trip to a leader. The others may have waited for a flush. */
const ANSWERS_MS = 5000;

interface Measurement {
  readonly ms: number;
  readonly at: number;
}

/**
 * Notices when commits are slow whichever server leads. Another leader or replica would then be no faster, and an election
 * or a new consumer would take several slow flushes.
 */
export class SlowDisks {
  readonly #clock: Clock;
  readonly #logger: Logger;
  /** The leader of each stream, and the servers that store it. */
  readonly #streams = new Map<string, { readonly leader: string; readonly servers: readonly string[] }>();
  /** The recent answers of each leader. */
  readonly #answers = new Map<string, readonly Measurement[]>();
  /** The last slow commit of each leader since the last quick commit of any. */
  readonly #slow = new Map<string, Measurement>();
  #slowSince: number | undefined;
  #isReported = false;

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** How long a commit takes if most servers are slow and none is quick, in milliseconds; otherwise 0. */
  get commitMs(): number {
    if (this.#slow.size < 2) return 0;
    const since = this.#clock.elapsed() - EXPIRY_MS;
    const recent = [...this.#slow.values()].filter(({ at }) => at >= since).map(({ ms }) => ms);
    const servers = new Set(this.#streams.values().flatMap((stream) => stream.servers));
    return 2 * recent.length > servers.size ? Math.min(...recent) : 0;
  }

  /** Call with each description of a stream, and the time that its request has taken. */
  answered(stream: string, cluster: ClusterInfo | undefined, ms: number): void {
    if (!cluster?.leader || !cluster.replicas?.length || !hasQuorum(cluster)) return;
    const { leader, replicas } = cluster;
    this.#streams.set(stream, { leader, servers: [leader, ...replicas.map(({ name }) => name)] });
    this.#answers.set(leader, [...this.#recentAnswers(leader), { ms, at: this.#clock.elapsed() }]);
  }

  /** Call with the time after which a new record was acknowledged. */
  committed(stream: string, ms: number): void {
    if (ms < SLOW_MS && this.#slow.size === 0) return;
    const { leader = '' } = this.#streams.get(stream) ?? {};
    // Infinite for a leader that does not answer, which is no matter of its disk.
    const roundTripMs = Math.min(...this.#recentAnswers(leader).map((answer) => answer.ms));
    const now = this.#clock.elapsed();
    if (ms < SLOW_MS) this.#slow.clear();
    else if (ms - roundTripMs < SLOW_MS) this.#slow.delete(leader);
    else this.#slow.set(leader, { ms, at: now });
    this.#report(now);
  }

  #recentAnswers(leader: string): Measurement[] {
    const since = this.#clock.elapsed() - ANSWERS_MS;
    return (this.#answers.get(leader) ?? []).filter(({ at }) => at >= since);
  }

  #report(now: number): void {
    const { commitMs } = this;
    this.#slowSince = commitMs > 0 ? (this.#slowSince ?? now) : undefined;
    const isLasting = now - (this.#slowSince ?? now) >= REPORT_MS;
    if (isLasting && !this.#isReported)
      this.#logger.warn(
        { commitMs: Math.round(commitMs), servers: [...this.#slow.keys()].sort() },
        "NATS commits slowly, whichever server leads; check the latency of the servers' disks",
      );
    this.#isReported = isLasting || (this.#isReported && this.#slow.size > 0);
  }
}
