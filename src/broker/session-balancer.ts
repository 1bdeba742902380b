import type { Member } from '../cluster/cluster.ts';
import type { BrokerLoad, AffinityMode } from '../core/placement/session-affinity.ts';
import { preferredBroker, overflow } from '../core/placement/session-affinity.ts';
import type { Clock, Random } from '../std/clock.ts';
import type { Broker } from './broker.ts';
import type { LocalSession } from './sessions/registry.ts';

/** The share of the movable sessions that is redirected at a time, so that they don't all reconnect at once. */
const BATCH_SHARE = 0.1;
/** The minimum time between two redirects of a session, in milliseconds. */
const COOLDOWN_MS = 30_000;
/** The minimum age of a session before it is redirected, in milliseconds. */
const MIN_AGE_MS = 2_000;
/** This many tasks between two runs give a session as much affinity to a broker as one attachment. */
const TASKS_PER_ATTACHMENT = 1000;
const REASON = 'another broker serves this session better';

/** Options of {@link SessionBalancer}. */
export interface SessionBalancerOptions {
  readonly broker: Broker;
  readonly clock: Clock;
  readonly random: Random;
  readonly mode: AffinityMode;
}

/**
 * Redirects sessions to the broker that serves them best: the owner of most of the mailboxes that they use, or a less
 * loaded one. This affects only performance, because everything works through any broker.
 */
export class SessionBalancer {
  private readonly options: SessionBalancerOptions;
  private readonly redirectedAt = new Map<string, number>();

  constructor(options: SessionBalancerOptions) {
    this.options = options;
  }

  /** Redirects some of the sessions that another broker would serve better. Call periodically. */
  rebalance(): void {
    const { broker, clock, mode } = this.options;
    if (mode === 'stay' || broker.phase !== 'ready') return;
    const now = clock.now();
    for (const [session, at] of this.redirectedAt)
      if (now - at > COOLDOWN_MS) this.redirectedAt.delete(session);
    const addresses = new Map(
      broker.others().flatMap(({ id, address }) => (address === '' ? [] : [[id, address] as const])),
    );
    if (addresses.size === 0) return;
    const movable = [...broker.sessions.values()].filter(
      ({ connected, isPinned, session, startedAt }) =>
        connected && !isPinned && !this.redirectedAt.has(session) && now - startedAt > MIN_AGE_MS,
    );
    const unaffiliated = mode === 'owner' ? this.redirectByAffinity(movable, addresses) : movable;
    this.redirectByLoad(unaffiliated, addresses);
  }

  /**
   * Redirects sessions that have a stronger affinity to another broker. Returns the sessions with no affinity at all.
   */
  private redirectByAffinity(
    sessions: readonly LocalSession[],
    addresses: ReadonlyMap<string, string>,
  ): LocalSession[] {
    const unaffiliated: LocalSession[] = [];
    const redirects: [LocalSession, string][] = [];
    for (const session of sessions) {
      const affinities = this.affinitiesOf(session);
      const address = addresses.get(preferredBroker(this.options.broker.id, affinities) ?? '');
      if (address !== undefined) redirects.push([session, address]);
      else if (affinities.size === 0) unaffiliated.push(session);
    }
    for (const [session, address] of redirects.slice(0, batchSize(redirects.length)))
      this.redirect(session, address);
    return unaffiliated;
  }

  /** Redirects some sessions to a less loaded broker. */
  private redirectByLoad(sessions: readonly LocalSession[], addresses: ReadonlyMap<string, string>): void {
    const { broker, random, mode } = this.options;
    const others = broker.others().filter(({ id }) => addresses.has(id));
    const excess = overflow(
      mode,
      this.loadOf(broker.id),
      others.map(({ id }: Member) => this.loadOf(id)),
    );
    const address = excess && addresses.get(excess.to);
    if (address === undefined) return;
    const count = batchSize(Math.ceil(broker.sessions.size * excess!.share));
    const from = Math.floor(random.float() * Math.max(1, sessions.length - count));
    for (const session of sessions.slice(from, from + count)) this.redirect(session, address);
  }

  private loadOf(id: string): BrokerLoad {
    const { broker } = this.options;
    const report = broker.cluster.loadReport(id);
    const sessions = id === broker.id ? broker.sessions.size : (report?.sessions ?? 0);
    return { id, loadScore: report?.loadScore ?? 0, sessions };
  }

  /** The session's affinity to each broker, from its attachments and its recent traffic. */
  private affinitiesOf(session: LocalSession): Map<string, number> {
    const { cluster } = this.options.broker;
    const affinities = new Map<string, number>();
    const add = (shard: number, weight: number): void => {
      const broker = cluster.claim(shard)?.broker;
      if (broker !== undefined) affinities.set(broker, (affinities.get(broker) ?? 0) + weight);
    };
    for (const { shard } of session.bindings()) add(shard, 1);
    session.traffic().forEach((tasks, shard) => {
      if (tasks >= TASKS_PER_ATTACHMENT) add(shard, tasks / TASKS_PER_ATTACHMENT);
    });
    return affinities;
  }

  private redirect(session: LocalSession, address: string): void {
    this.redirectedAt.set(session.session, this.options.clock.now());
    session.goAway(REASON, 0, false, address);
  }
}

function batchSize(count: number): number {
  return count === 0 ? 0 : Math.max(1, Math.ceil(count * BATCH_SHARE));
}
