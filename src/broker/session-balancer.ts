import type { Member } from '../cluster/cluster.ts';
import type { BrokerLoad, AffinityMode } from '../core/placement/session-affinity.ts';
import { preferredBroker, overflow } from '../core/placement/session-affinity.ts';
import type { Clock, Random } from '../std/clock.ts';
import type { Broker } from './broker.ts';
import type { LocalSession } from './sessions/registry.ts';

/** The share of the movable sessions that is redirected at a time, so that they don't all reconnect at once. */
const SHARE = 0.1;
/** The minimum time between two redirects of a session, in milliseconds. */
const REST_MS = 30_000;
/** The minimum age of a session before it is redirected, in milliseconds. */
const SETTLED_MS = 2_000;
/** This many tasks between two runs give a session as much affinity to a broker as one attachment. */
const TASKS = 1000;
const REASON = 'another broker serves this session better';

/** Options of {@link SessionBalancer}. */
export interface HelmOptions {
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
  private readonly options: HelmOptions;
  private readonly asked = new Map<string, number>();

  constructor(options: HelmOptions) {
    this.options = options;
  }

  /** Redirects some of the sessions that another broker would serve better. Call periodically. */
  look(): void {
    const { broker, clock, mode } = this.options;
    if (mode === 'stay' || broker.phase !== 'ready') return;
    const now = clock.now();
    for (const [session, at] of this.asked) if (now - at > REST_MS) this.asked.delete(session);
    const addresses = new Map(
      broker.others().flatMap(({ id, address }) => (address === '' ? [] : [[id, address] as const])),
    );
    if (addresses.size === 0) return;
    const movable = [...broker.sessions.values()].filter(
      ({ connected, stays, session, startedAt }) =>
        connected && !stays && !this.asked.has(session) && now - startedAt > SETTLED_MS,
    );
    const homeless = mode === 'owner' ? this.sendHome(movable, addresses) : movable;
    this.level(homeless, addresses);
  }

  /**
   * Redirects sessions that have a stronger affinity to another broker. Returns the sessions with no affinity at all.
   */
  private sendHome(
    sessions: readonly LocalSession[],
    addresses: ReadonlyMap<string, string>,
  ): LocalSession[] {
    const homeless: LocalSession[] = [];
    const away: [LocalSession, string][] = [];
    for (const session of sessions) {
      const ties = this.tiesOf(session);
      const address = addresses.get(preferredBroker(this.options.broker.id, ties) ?? '');
      if (address !== undefined) away.push([session, address]);
      else if (ties.size === 0) homeless.push(session);
    }
    for (const [session, address] of away.slice(0, atATime(away.length))) this.ask(session, address);
    return homeless;
  }

  /** Redirects some sessions to a less loaded broker. */
  private level(sessions: readonly LocalSession[], addresses: ReadonlyMap<string, string>): void {
    const { broker, random, mode } = this.options;
    const others = broker.others().filter(({ id }) => addresses.has(id));
    const excess = overflow(
      mode,
      this.berth(broker.id),
      others.map(({ id }: Member) => this.berth(id)),
    );
    const address = excess && addresses.get(excess.to);
    if (address === undefined) return;
    const count = atATime(Math.ceil(broker.sessions.size * excess!.share));
    const from = Math.floor(random.float() * Math.max(1, sessions.length - count));
    for (const session of sessions.slice(from, from + count)) this.ask(session, address);
  }

  private berth(id: string): BrokerLoad {
    const { broker } = this.options;
    const vitals = broker.cluster.vitals(id);
    const sessions = id === broker.id ? broker.sessions.size : (vitals?.sessions ?? 0);
    return { id, loadScore: vitals?.loadScore ?? 0, sessions };
  }

  /** The session's affinity to each broker, from its attachments and its recent traffic. */
  private tiesOf(session: LocalSession): Map<string, number> {
    const { cluster } = this.options.broker;
    const ties = new Map<string, number>();
    const add = (shard: number, weight: number): void => {
      const broker = cluster.claim(shard)?.broker;
      if (broker !== undefined) ties.set(broker, (ties.get(broker) ?? 0) + weight);
    };
    for (const { shard } of session.seats()) add(shard, 1);
    session.traffic().forEach((tasks, shard) => {
      if (tasks >= TASKS) add(shard, tasks / TASKS);
    });
    return ties;
  }

  private ask(session: LocalSession, address: string): void {
    this.asked.set(session.session, this.options.clock.now());
    session.goAway(REASON, 0, false, address);
  }
}

function atATime(count: number): number {
  return count === 0 ? 0 : Math.max(1, Math.ceil(count * SHARE));
}
