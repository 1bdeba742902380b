import type { Cluster, LoadReport, Member } from '../../cluster/cluster.ts';
import { BUSY } from '../../core/placement/load.ts';
import type { AffinityMode, SessionRole } from '../../core/placement/session-affinity.ts';
import { roleOf } from '../../core/placement/session-affinity.ts';
import type { BrokerLoad } from '../../core/placement/session-moves.ts';
import { isOverloaded, overflow, shedLoad, surplusWorkers } from '../../core/placement/session-moves.ts';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import type { Clock, Random } from '../../std/clock.ts';
import type { Phase } from '../base/phase.ts';
import type { Owner } from '../owner/owner.ts';
import type { LocalSession, SessionRegistry } from '../sessions/registry.ts';

/** The share of the sessions in question that is redirected at a time, so that they don't all reconnect at once. */
const BATCH_SHARE = 0.1;
/** This many sessions may always follow their owner at once. */
const MIN_OWNER_BATCH = 20;
/** The minimum time between two redirects of a session, in milliseconds, unless the broker's shards have changed. */
const COOLDOWN_MS = 30_000;
/**
 * The cooldown of a session that has ignored its redirect, as SDKs do with an unreachable address.
 * Otherwise such sessions would use up every batch.
 */
const IGNORED_COOLDOWN_MS = 600_000;
/** The minimum age of a session before it is redirected, in milliseconds. */
const MIN_AGE_MS = 2_000;
/** How long a broker must be overloaded before sessions move, in milliseconds. Shards get their chance first. */
const OVERLOAD_HOLD_MS = 5500;
/** Evening out the number of sessions stops at this utilization, so that it never undoes a move by load. */
const MAX_UTILIZATION_BY_COUNT = BUSY - 0.2;
/** A session with more than this share of the broker's tasks is not moved to even out the number of sessions. */
const MAX_SHARE_BY_COUNT = 0.1;
/** The maximum number of split capabilities in a heartbeat. */
const MAX_REPORTED_CAPABILITIES = 200;
const REASON = 'another broker serves this session better';

interface BalancedBroker {
  readonly id: string;
  readonly cluster: Cluster;
  readonly shardMap: ShardMap;
  readonly owners: readonly Owner[];
  readonly phase: Phase;
  readonly sessions: SessionRegistry;
  others(): readonly Member[];
}

/** Options of {@link SessionBalancer}. */
export interface SessionBalancerOptions {
  readonly broker: BalancedBroker;
  readonly clock: Clock;
  readonly random: Random;
  readonly mode: AffinityMode;
}

interface Candidate {
  readonly session: LocalSession;
  readonly role: SessionRole;
  readonly published: number;
  readonly received: number;
}

/** A time on the monotonic clock, and the shards that this broker served then. */
interface Moment {
  readonly at: number;
  readonly shards: readonly Owner[];
}

interface Redirect extends Moment {
  /** The incarnation that was asked to reconnect. */
  readonly incarnation: number;
}

/** A broker that sessions can be redirected to. */
interface Peer extends BrokerLoad {
  readonly address: string;
  readonly pool: string;
}

/**
 * Redirects sessions to the broker that serves them best, according to their {@link SessionRole}. This affects only
 * performance, because everything works through any broker.
 */
export class SessionBalancer {
  private readonly options: SessionBalancerOptions;
  /** The last redirect of each session, for {@link COOLDOWN_MS}. */
  private readonly redirects = new Map<string, Redirect>();
  private workers: LoadReport['workers'];
  /** Since when this broker has been overloaded, with the same shards and without moving a session. */
  private overload: Moment | undefined;

  constructor(options: SessionBalancerOptions) {
    this.options = options;
  }

  /** What the balancers of other brokers need to know, as of the last {@link rebalance}. */
  loadReport(): Pick<LoadReport, 'workers'> {
    return { workers: this.workers };
  }

  /** Redirects some of the sessions that another broker would serve better. Call every few seconds. */
  rebalance(): void {
    const { broker, mode } = this.options;
    if (mode === 'stay' || broker.phase !== 'ready') return;
    this.endCooldowns();
    const self = this.loadOf(broker.id);
    const peers = broker
      .others()
      .flatMap(({ id, address, pool }) => (address === '' ? [] : [{ ...this.loadOf(id), address, pool }]));
    if (peers.length === 0) return;
    const sessions = [...broker.sessions.values()].filter(({ connected }) => connected);
    if (mode !== 'owner') return this.evenOut(sessions, self, peers);
    const candidates = sessions.map((session) => this.candidateOf(session));
    this.followOwners(candidates, peers);
    this.spreadWorkers(candidates, peers);
    const pool = broker.cluster.members().find(({ id }) => id === broker.id)?.pool;
    this.spreadFree(
      candidates,
      self,
      peers.filter((peer) => peer.pool === pool),
    );
  }

  private endCooldowns(): void {
    const { broker, clock } = this.options;
    const now = clock.elapsed();
    for (const [id, { at, incarnation }] of this.redirects) {
      const session = broker.sessions.get(id);
      const wasIgnored = session?.connected === true && session.incarnation === incarnation;
      if (now - at > (wasIgnored ? IGNORED_COOLDOWN_MS : COOLDOWN_MS)) this.redirects.delete(id);
    }
  }

  /** Redirects sessions to the owner of their mailboxes, the busiest first. */
  private followOwners(candidates: readonly Candidate[], peers: readonly Peer[]): void {
    const { owners } = this.options.broker;
    const byId = new Map(peers.map((peer) => [peer.id, peer]));
    const moves = candidates.flatMap(({ session, role, published, received }) => {
      const to = role.kind === 'bound' ? byId.get(role.broker) : undefined;
      if (!to || !this.canMove(session) || this.redirects.get(session.id)?.shards === owners) return [];
      return [{ session, to, tasks: published + received }];
    });
    moves.sort((a, b) => b.tasks - a.tasks);
    for (const { session, to } of moves.slice(0, Math.max(MIN_OWNER_BATCH, batchSize(moves.length))))
      this.redirect(session, to);
  }

  /** Evens out the workers of each split capability among the brokers that own its partitions. */
  private spreadWorkers(candidates: readonly Candidate[], peers: readonly Peer[]): void {
    const { broker, random } = this.options;
    const { cluster, shardMap } = broker;
    const workers = candidates.flatMap(({ session, role }) =>
      role.kind === 'spread' ? [{ session, capability: role.capability }] : [],
    );
    const groups = [...Map.groupBy(workers, ({ capability }) => capability)];
    groups.splice(MAX_REPORTED_CAPABILITIES);
    this.workers = groups.map(([capability, group]) => [capability, group.length]);
    for (const [capability, group] of groups) {
      const owners = new Set(
        shardMap
          .partitions(capability)
          .map((partition) => cluster.claim(shardMap.shardOf(partition))?.broker),
      );
      // A partition is between two owners, one of which may be this broker.
      if (owners.has(undefined)) continue;
      const others = peers.flatMap((peer) => {
        const count = owners.has(peer.id)
          ? reportedWorkers(cluster.loadReport(peer.id), capability)
          : undefined;
        return count === undefined ? [] : [{ peer, workers: count }];
      });
      const own = { workers: group.length, ownsPartition: owners.has(broker.id) };
      const surplus = surplusWorkers(own, others, random.float());
      if (!surplus) continue;
      const movable = group.filter(({ session }) => this.isRested(session));
      for (const { session } of movable.slice(0, surplus.count)) this.redirect(session, surplus.to.peer);
    }
  }

  /** Spreads the free sessions within the pool: by load if this broker is overloaded, otherwise by number. */
  private spreadFree(candidates: readonly Candidate[], self: BrokerLoad, peers: readonly Peer[]): void {
    const sum = (of: 'published' | 'received'): number => candidates.reduce((all, one) => all + one[of], 0);
    // A task that is published and received here counts once, because it may take all its work with it.
    const tasks = Math.max(1, sum('published'), sum('received'));
    const free = candidates
      .filter(({ session, role }) => role.kind === 'free' && this.isRested(session))
      .map(({ session, published, received }) => ({ session, share: (published + received) / tasks }));
    if (this.hasLongOverload(self, peers)) {
      const shed = shedLoad(self, peers, free, this.options.random.float());
      if (shed) {
        for (const { session } of shed.sessions) this.redirect(session, shed.to);
        this.overload = undefined;
        return;
      }
    }
    const quiet = free.filter(({ share }) => share <= MAX_SHARE_BY_COUNT).map(({ session }) => session);
    const idle = peers.filter(({ utilization = 1 }) => utilization <= MAX_UTILIZATION_BY_COUNT);
    this.evenOut(quiet, self, idle);
  }

  /** Records whether this broker is overloaded, and returns whether that has lasted long enough to move sessions. */
  private hasLongOverload(self: BrokerLoad, peers: readonly Peer[]): boolean {
    const { broker, clock } = this.options;
    const now = clock.elapsed();
    if (!peers.some((peer) => isOverloaded(self, peer))) this.overload = undefined;
    else if (this.overload?.shards !== broker.owners) this.overload = { at: now, shards: broker.owners };
    return now - (this.overload?.at ?? now) >= OVERLOAD_HOLD_MS;
  }

  /** Redirects some sessions to the broker with the fewest, or in the mode `capacity` with the lowest load score. */
  private evenOut(sessions: readonly LocalSession[], self: BrokerLoad, peers: readonly Peer[]): void {
    const { random, mode } = this.options;
    const excess = overflow(mode, self, peers);
    if (!excess) return;
    const movable = sessions.filter((session) => this.isRested(session));
    const count = batchSize(Math.ceil(self.sessions * excess.share));
    const from = Math.floor(random.float() * Math.max(1, movable.length - count));
    const to = peers.find(({ id }) => id === excess.to)!;
    for (const session of movable.slice(from, from + count)) this.redirect(session, to);
  }

  private loadOf(id: string): BrokerLoad {
    const { broker } = this.options;
    const report = broker.cluster.loadReport(id);
    const sessions = id === broker.id ? broker.sessions.size : (report?.sessions ?? 0);
    return { id, loadScore: report?.loadScore ?? 0, utilization: report?.utilization, sessions };
  }

  private candidateOf(session: LocalSession): Candidate {
    const { id, cluster } = this.options.broker;
    const traffic = session.traffic();
    const role = roleOf(session.bindings(), traffic, {
      self: id,
      ownerOf: (shard) => cluster.claim(shard)?.broker,
      utilizationOf: (broker) => cluster.loadReport(broker)?.utilization ?? 0,
    });
    const published = total(traffic.published) + traffic.publishedToSplit;
    return { session, role, published, received: total(traffic.received) };
  }

  private canMove({ isPinned, startedAt }: LocalSession): boolean {
    return !isPinned && this.options.clock.now() - startedAt > MIN_AGE_MS;
  }

  private isRested(session: LocalSession): boolean {
    return this.canMove(session) && !this.redirects.has(session.id);
  }

  private redirect(session: LocalSession, { address }: Peer): void {
    const { broker, clock } = this.options;
    const { incarnation } = session;
    this.redirects.set(session.id, { at: clock.elapsed(), shards: broker.owners, incarnation });
    session.goAway(REASON, 0, false, address);
  }
}

/** The workers of the capability at another broker; undefined if its report does not say. */
function reportedWorkers(report: LoadReport | undefined, capability: string): number | undefined {
  if (!report?.workers) return undefined;
  const count = report.workers.find(([name]) => name === capability)?.[1];
  return count ?? (report.workers.length < MAX_REPORTED_CAPABILITIES ? 0 : undefined);
}

function batchSize(count: number): number {
  return Math.ceil(count * BATCH_SHARE);
}

function total(counts: readonly number[]): number {
  return counts.reduce((sum, count) => sum + count, 0);
}
