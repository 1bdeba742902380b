import type { Cluster } from '../../cluster/cluster.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import type { Overload } from '../../core/overload/overload.ts';
import type { LocalSession } from './registry.ts';
import type { FailoverKind } from './session-id.ts';
import { failoverKindOf } from './session-id.ts';

const TICK_MS = 500;
/** A longer pause between two ticks means that the process was suspended. */
const MAX_TICK_MS = 1500;
/** After an outage of this length, clients may have left for another broker. */
const LONG_OUTAGE_MS = 3000;
/** Clients are told of an isolation in each of its first ticks, and afterwards once in as many ticks. */
const NOTICE_TICKS = 12;
/** How often a client is asked to leave an isolated broker. A load balancer may send it back. */
const EVICTIONS = 8;
/** How long a quick client may need to resume, once a heartbeat is missing and the cluster counts the broker as dead. */
const QUICK_MOVE_MS = 7000;
/** When quick workers are asked to leave an isolated broker. By the first, it would have left a silent NATS server. */
const QUICK_EVICTION_TICKS = [12, 15, 18];

/** How much longer than the grace period a client may need to replace a silent broker, in milliseconds. */
export type FailoverTimes = Readonly<Record<FailoverKind, number>>;

/**
 * A slow client may notice a silent broker only after four heartbeat intervals, or wait for 5 to 12 s if a proxy sends it
 * back to that broker. For quick clients, the default grace period is enough.
 */
export function failoverTimes(
  { heartbeatMs, graceMs }: { heartbeatMs: number; graceMs: number },
  deadAfterMs: number,
): FailoverTimes {
  const slow = 4 * heartbeatMs + Math.min(2 * graceMs, 20_000);
  const quick = Math.max(heartbeatMs, deadAfterMs) + QUICK_MOVE_MS - graceMs;
  return { pinned: 0, quick: Math.min(Math.max(quick, 0), slow), slow };
}

/** Options of {@link SessionFailover}. */
export interface SessionFailoverOptions {
  readonly clock: Clock;
  readonly cluster: Pick<Cluster, 'self' | 'members' | 'departures' | 'isCutOff'>;
  readonly overload: Pick<Overload, 'mayExpire'>;
  readonly failoverMs: FailoverTimes;
  readonly sessions: () => Iterable<LocalSession>;
  /** Whether the session holds leases at an owner of this broker. */
  readonly holdsLeases: (session: string) => boolean;
}

/**
 * Keeps the outages of brokers and of NATS out of the grace periods of sessions, and moves clients away from an isolated
 * broker. During an outage, this broker is suspended or can't reach the others, so it would not see a session resume.
 * A grace period also does not end while any broker is behind with new connections, because the client may be waiting there.
 */
export class SessionFailover {
  private readonly options: SessionFailoverOptions;
  private timer: Timer | undefined;
  private measuredAt: number;
  private totalOutageMs = 0;
  private currentOutageMs = 0;
  private longOutageAt = -Infinity;
  private isolatedTicks = 0;
  private evictionRounds = 0;
  /** How often each session was asked to leave during this isolation. */
  private readonly evictions = new Map<string, number>();
  /** The addresses of the other brokers that may be running, by id. The live ones are first, then the latest losses. */
  private peers = new Map<string, string>();
  private hasHadPeers = false;

  constructor(options: SessionFailoverOptions) {
    this.options = options;
    this.measuredAt = options.clock.elapsed();
  }

  start(): void {
    this.timer = this.options.clock.after(TICK_MS, () => {
      this.trackPeers();
      this.measure();
      this.notifyIfIsolated();
      this.start();
    });
  }

  stop(): void {
    this.timer?.cancel();
  }

  /** Like `Clock.after`, for a grace period that begins now. `isLocal` says whether the client was connected here. */
  afterGrace(session: string, isLocal: boolean, graceMs: number, expire: () => void): Timer {
    const { clock, overload } = this.options;
    const kind = failoverKindOf(session);
    const failoverMs = this.options.failoverMs[kind];
    const began = this.serviceTime();
    const lostAt = clock.elapsed();
    const check = (): void => {
      const passedMs = this.serviceTime() - began;
      const leftMs = graceMs + (this.mayBeFailingOver(session, isLocal, lostAt) ? failoverMs : 0) - passedMs;
      if (leftMs < 1 && (kind === 'pinned' || overload.mayExpire(-leftMs))) expire();
      else timer = clock.after(Math.max(leftMs, TICK_MS), check);
    };
    let timer = clock.after(graceMs, check);
    return { cancel: () => timer.cancel() };
  }

  /** Only a healthy gateway knows when a client has lost its connection. Any other client may not have noticed yet. */
  private mayBeFailingOver(session: string, isLocal: boolean, lostAt: number): boolean {
    if (!this.hasHadPeers) return false;
    return isLocal ? this.longOutageAt > lostAt - LONG_OUTAGE_MS : this.options.holdsLeases(session);
  }

  /** A time in milliseconds that stands still during outages. */
  private serviceTime(): number {
    this.measure();
    return this.measuredAt - this.totalOutageMs;
  }

  private measure(): void {
    const { clock, cluster } = this.options;
    const now = clock.elapsed();
    const ms = now - this.measuredAt;
    this.measuredAt = now;
    this.hasHadPeers ||= cluster.members().length > 1;
    const isOutage = ms > MAX_TICK_MS || this.isIsolated();
    if (isOutage) this.totalOutageMs += ms;
    this.currentOutageMs = isOutage ? this.currentOutageMs + ms : 0;
    if (this.currentOutageMs >= LONG_OUTAGE_MS) this.longOutageAt = now;
  }

  /** A broker on the minority's side of a partition counts the others as dead before it knows that it is cut off. */
  private trackPeers(): void {
    const { cluster } = this.options;
    const others = cluster.members().filter(({ id }) => id !== cluster.self);
    const peers = new Map(others.map(({ id, address }) => [id, address]));
    const lost = new Set(cluster.departures().flatMap(({ id, hasLeft }) => (hasLeft ? [] : [id])));
    for (const [id, address] of this.peers) if (lost.has(id) || cluster.isCutOff) peers.set(id, address);
    this.peers = peers;
  }

  private isIsolated(): boolean {
    return this.options.cluster.isCutOff && this.peers.size > 0;
  }

  /** This broker can't tell whether the others are isolated too. Its clients can ask them. */
  private notifyIfIsolated(): void {
    if (!this.isIsolated()) {
      this.isolatedTicks = this.evictionRounds = 0;
      this.evictions.clear();
      return;
    }
    const ticks = ++this.isolatedTicks;
    if (ticks <= 2) return;
    const isNoticeDue = ticks < NOTICE_TICKS || ticks % NOTICE_TICKS === 0;
    for (const session of this.options.sessions()) {
      if (isWorking(session) && failoverKindOf(session.id) === 'quick')
        this.notifyQuickWorker(session, ticks);
      else if (isNoticeDue) session.cutOff?.();
    }
    const evictionMs = (this.options.failoverMs.slow / 2) * (1 + this.evictionRounds / EVICTIONS);
    if (ticks * TICK_MS >= evictionMs) this.evictClients();
  }

  /** Its leases expire soon after the other brokers can reach NATS, and it may know no other broker to ask. */
  private notifyQuickWorker(session: LocalSession, ticks: number): void {
    const round = QUICK_EVICTION_TICKS.indexOf(ticks);
    if (round >= 0) evict(session, this.evictionAddress(round + 1));
    else if (ticks < NOTICE_TICKS || ticks % 2 === 0) session.cutOff?.();
  }

  /** Slow clients ignore the notice, so they would stay. The leases of any worker would expire at the other brokers. */
  private evictClients(): void {
    this.evictionRounds++;
    for (const session of this.options.sessions()) {
      const isSlow = session.connected && failoverKindOf(session.id) === 'slow';
      const count = this.evictions.get(session.id) ?? 0;
      if (count >= EVICTIONS || !(isSlow || isWorking(session))) continue;
      this.evictions.set(session.id, count + 1);
      evict(session, this.evictionAddress(count));
    }
  }

  /** Alternates, because some clients can't reach the address of a broker, and others have no configured address but this broker's. */
  private evictionAddress(round: number): string {
    return round % 2 === 0 ? '' : [...this.peers.values()][(round >> 1) % this.peers.size]!;
  }
}

/** Whether the client is connected, and has leases that it can take to another broker. */
function isWorking(session: LocalSession): boolean {
  return !session.isPinned && session.connected && (session.inFlightLeases ?? 0) > 0;
}

function evict(session: LocalSession, address: string): void {
  session.goAway("the broker can't reach its cluster", 0, false, address);
}
