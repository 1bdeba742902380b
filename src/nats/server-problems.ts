import type { ClusterInfo, PeerInfo } from 'nats';
import { millis } from 'nats';
import type { Clock } from '../std/clock.ts';
import type { Logger } from '../std/logger.ts';
import { CONTACT_MS, hasQuorum, isDisconnected, isUnheard } from './replicas.ts';

/**
 * - `unresponsive`: a broker gets no timely answer from JetStream through the server
 * - `disconnected`: the leader of a stream does not hear from the server
 * - `lagging`: the server's replicas are behind their leaders
 */
export type NatsProblemKind = 'unresponsive' | 'disconnected' | 'lagging';

/** A problem of a NATS server, as one broker sees it. */
export interface NatsProblem {
  readonly server: string;
  readonly problem: NatsProblemKind;
}

/** A problem is dropped if it is not seen again for this long, in milliseconds. */
const EXPIRY_MS = 30_000;
/** A problem that lasts is seen again within this time, in milliseconds. */
const CURRENT_MS = 5000;
/** A follower that is so many operations behind is lagging. A broker has at most two appends to a stream in flight. */
const MAX_LAG = 200;
/** A server must be heard this long after it fell behind, in milliseconds, because the leader's answer may be old. */
const ALIVE_MS = 1000;

const WARNINGS: Readonly<Record<NatsProblemKind, string>> = {
  unresponsive:
    "JetStream does not answer in time through a NATS server; check that server's routes, and the link to it",
  disconnected:
    'a NATS server has no contact with the leader of a stream; check that it runs, and its routes',
  lagging: 'the replicas of a NATS server are behind their leaders; check its disk and its routes',
};

/** The problems of NATS servers that this process has seen lately. Logs each when it begins. */
export class ServerProblems {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #problems = new Map<string, NatsProblem & { readonly seenAt: number }>();
  /** When each server fell behind, until it is known whether it runs. */
  readonly #behindSince = new Map<string, number>();
  /** Since when a new leader has missed each server, while no other leader has heard it. */
  readonly #unheardSince = new Map<string, number>();

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** The current problems, in the order in which they began. */
  list(): NatsProblem[] {
    this.#expire();
    return Array.from(this.#problems.values(), ({ server, problem }) => ({ server, problem }));
  }

  /** The servers that are still `disconnected`. {@link list} keeps a problem longer, so that alerts see one that comes and goes. */
  disconnectedNow(): string[] {
    const since = this.#clock.elapsed() - CURRENT_MS;
    return [...this.#problems.values()]
      .filter(({ problem, seenAt }) => problem === 'disconnected' && seenAt >= since)
      .map(({ server }) => server);
  }

  /** Call whenever the problem is seen. */
  report(server: string, problem: NatsProblemKind): void {
    this.#expire();
    const key = `${problem} ${server}`;
    if (!this.#problems.has(key)) this.#logger.warn({ server, problem }, WARNINGS[problem]);
    this.#problems.set(key, { server, problem, seenAt: this.#clock.elapsed() });
  }

  /** Call when a replica is behind. So is that of a crashed server, so it is `lagging` only once it is heard again. */
  fellBehind(server: string): void {
    if (!this.#behindSince.has(server)) this.#behindSince.set(server, this.#clock.elapsed());
  }

  /** Call when the server is seen without the problem. */
  clear(server: string, problem: NatsProblemKind): void {
    if (this.#problems.delete(`${problem} ${server}`))
      this.#logger.info({ server, problem }, 'the problem of a NATS server has ended');
  }

  /**
   * Takes note of a stream's followers. One stream's contact clears nothing, because only the route between two servers may
   * be cut. A leader without a quorum is ignored, because it is the server that is cut off.
   */
  observe(cluster: ClusterInfo | undefined): void {
    this.#expire();
    if (!hasQuorum(cluster)) return;
    for (const follower of cluster?.replicas ?? []) this.#observeFollower(follower);
  }

  #observeFollower(follower: PeerInfo): void {
    const { name, active, lag } = follower;
    const now = this.#clock.elapsed();
    if (isDisconnected(follower)) return this.#reportDisconnected(name);
    if (isUnheard(follower)) {
      const since = this.#unheardSince.get(name) ?? now;
      this.#unheardSince.set(name, since);
      if (now - since >= CONTACT_MS) this.#reportDisconnected(name);
      return;
    }
    this.#unheardSince.delete(name);
    if (now - millis(active) - (this.#behindSince.get(name) ?? Infinity) >= ALIVE_MS) {
      this.#behindSince.delete(name);
      this.report(name, 'lagging');
    }
    if (lag > MAX_LAG) this.fellBehind(name);
  }

  #reportDisconnected(server: string): void {
    this.#behindSince.delete(server);
    this.report(server, 'disconnected');
  }

  #expire(): void {
    const now = this.#clock.elapsed();
    for (const { server, problem, seenAt } of this.#problems.values())
      if (now - seenAt > EXPIRY_MS) this.clear(server, problem);
  }
}
