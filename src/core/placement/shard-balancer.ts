import type { Assignment } from './assignment.ts';
import { BUSY, SATURATED } from './load.ts';
import type { Pool, Pools } from './pools.ts';
import { poolOf } from './pools.ts';
import type { Holding, ShardMove } from './shard-moves.ts';
import { bestMove, evenOut, holdingsOf, involves, MAX_SHIFT, pairUp } from './shard-moves.ts';

/** How long an imbalance must last before a shard moves, in milliseconds: at a saturated broker, and at a busy one. */
const SATURATED_HOLD_MS = 4000;
const BUSY_HOLD_MS = 20_000;
/** A longer time between two observations counts as this many milliseconds, because nothing is known about it. */
const MAX_STEP_MS = 1000;
/** How long a broker's utilization takes to reflect a shard that it has gained or lost, in milliseconds. */
const SETTLE_MS = 3000;
/** The minimum time between two moves of a shard, in milliseconds. */
const REST_MS = 60_000;
/** A broker gives shards only to brokers whose utilization is this much lower. */
const MIN_UTILIZATION_GAP = 0.15;
/** A saturated broker gives a shard to one with less than this share of its work, whatever that one's utilization. */
const IDLE_SHARE = 0.1;
/** A saturated broker has more demand than work, so the gap to its target is larger than it seems. */
const SATURATED_MAX_SHIFT = 0.9;
/** A shard with less work is not worth a move. */
const MIN_WORK = 1000;
/** A broker with less than this share of its pool's work per utilization is busy with something other than shards. */
const MIN_EXPLAINED = 0.25;

/** What a broker measures for balancing. All values are averages over about two seconds. */
export interface WorkReport {
  /** The larger of the event loop's utilization and the CPU time relative to the CPU quota, from 0 to 1. */
  readonly utilization: number;
  /** The work of each shard that it serves: estimated microseconds of CPU time per second. */
  readonly shards: readonly (readonly [shard: number, work: number])[];
  /** The shards that get many tasks only because this broker suggests their partitions. A move would not take these along. */
  readonly suggested: readonly number[];
  /** Such a broker gets no further shard because of load. */
  readonly isLowOnMemory: boolean;
}

/** A live broker that is not draining. */
export interface BalancedBroker {
  readonly id: string;
  readonly pool: string;
  /** Undefined before its first heartbeat. */
  readonly report: Partial<WorkReport> | undefined;
}

/** A move, with the utilization of its brokers as the reason. */
export interface LoadMove extends ShardMove {
  readonly fromUtilization: number;
  readonly toUtilization: number;
}

/** A broker that serves and has measured exactly the shards that are assigned to it. */
interface Measured extends Holding {
  readonly pool: string;
  readonly utilization: number;
  readonly isLowOnMemory: boolean;
  /** Since when it has had these shards. */
  readonly since: number;
}

/**
 * Decides when shards move because of load. Times are monotonic milliseconds.
 *
 * Utilization decides whether a broker needs relief, and the work of shards decides which shard moves. That work does
 * not depend on where sessions are connected, so sessions that follow a shard never cause its return.
 *
 * Every broker calls {@link observe}, so a new coordinator knows the work of its predecessor's shards, and which shards
 * have just moved.
 */
export class ShardBalancer {
  private owners: Assignment['owners'] = [];
  private brokers: readonly BalancedBroker[] = [];
  private measured = new Map<string, Measured>();
  /** The last report of each shard, which outlasts the shard's owner. */
  private readonly work: number[] = [];
  private suggested: ReadonlySet<number> = new Set();
  private readonly movedAt: number[] = [];
  /** For how long a move could have relieved each broker, in milliseconds. */
  private readonly imbalancedMs = new Map<string, number>();
  private now = 0;
  private stepMs = 0;

  /** Takes in the current reports. Call once per heartbeat interval. */
  observe(now: number, { owners }: Assignment, brokers: readonly BalancedBroker[]): void {
    this.stepMs = Math.min(MAX_STEP_MS, now - this.now);
    this.now = now;
    const present = new Set(brokers.map(({ id }) => id));
    const isEstablished = (id = ''): boolean => present.has(id) && this.isSettled(id);
    owners.forEach((owner, shard) => {
      // A shard that has moved because a broker joined or left may move again at once.
      const former = this.owners[shard];
      if (owner !== former && isEstablished(former) && isEstablished(owner)) this.movedAt[shard] = now;
    });
    this.owners = owners;
    this.brokers = brokers;
    this.readReports();
    this.measure();
  }

  /** The moves that are due under the observed assignment, at most one per broker. Call after each {@link observe}. */
  dueMoves(pins: Assignment['pins'], pools: Pools): LoadMove[] {
    const stays = (shard: number): boolean =>
      this.isPinned(shard, pins) || this.isResting(shard) || this.suggested.has(shard);
    return pools
      .flatMap((pool) => this.dueMovesIn(pool, stays))
      .map((move) => ({
        ...move,
        fromUtilization: this.measured.get(move.from)!.utilization,
        toUtilization: this.measured.get(move.to)!.utilization,
      }));
  }

  /**
   * Evens out the work in `next` without moving more shards than `next` does. So a new broker gets busy shards, and the
   * busy shards of a dead or draining broker go to different brokers. `brokers` are those that may get shards.
   */
  refine(
    previous: Assignment,
    next: Assignment,
    brokers: readonly Pick<BalancedBroker, 'id' | 'pool'>[],
    pools: Pools,
  ): Assignment {
    const owners = [...next.owners];
    for (const { name, first, shards } of pools) {
      const extraMoves = (shard: number | undefined, from: string, to: string): number => {
        const former = shard === undefined ? undefined : previous.owners[first + shard];
        return Number(former === from) - Number(former === to);
      };
      const isAllowed = (move: ShardMove): boolean =>
        extraMoves(move.shard, move.from, move.to) + extraMoves(move.returned, move.to, move.from) <= 0 &&
        this.isWorthMoving(first + move.shard) &&
        !involves(move, (shard) => this.isPinned(first + shard, next.pins));
      const ids = brokers.filter(({ pool }) => pool === name).map(({ id }) => id);
      const part = { owners: owners.slice(first, first + shards), pins: {} };
      owners.splice(first, shards, ...evenOut(part, ids, this.work.slice(first), isAllowed).owners);
    }
    return { owners, pins: next.pins };
  }

  private readReports(): void {
    this.suggested = new Set(this.brokers.flatMap(({ report }) => report?.suggested ?? []));
    for (const { id, report } of this.brokers) {
      for (const [shard, work] of report?.shards ?? [])
        if (this.owners[shard] === id) this.work[shard] = work;
    }
  }

  private measure(): void {
    const { owners, brokers, now, measured: before } = this;
    const ids = brokers.map(({ id }) => id);
    this.measured = new Map();
    holdingsOf(owners, ids, this.work).forEach((holding, index) => {
      const { id, pool, report } = brokers[index]!;
      if (report?.utilization === undefined || report.shards?.length !== holding.shards.length) return;
      if (!report.shards.every(([shard]) => owners[shard] === id)) return;
      const former = before.get(id);
      const since = former?.shards.join() === holding.shards.join() ? former.since : now;
      const { utilization, isLowOnMemory = false } = report;
      this.measured.set(id, { ...holding, pool, utilization, isLowOnMemory, since });
    });
    for (const id of this.imbalancedMs.keys())
      if ((this.measured.get(id)?.since ?? now) === now) this.imbalancedMs.delete(id);
  }

  private dueMovesIn(pool: Pool, stays: (shard: number) => boolean): ShardMove[] {
    // The default pool also serves the shards of abandoned pools, which `assignPools` counts apart.
    const idlestFirst = [...this.measured.values()]
      .filter((broker) => broker.pool === pool.name)
      .map((broker) => ({ ...broker, shards: broker.shards.filter((shard) => poolOf([pool], shard)) }))
      .sort((a, b) => a.utilization - b.utilization);
    const isAllowed = (move: ShardMove): boolean => this.isWorthMoving(move.shard) && !involves(move, stays);
    const find = (from: Measured, to: Measured): ShardMove | undefined => this.relieve(from, to, isAllowed);
    const minWork = MIN_EXPLAINED * workPerUtilization(idlestFirst);
    const due = idlestFirst.toReversed().filter((broker) => {
      const isImbalanced =
        broker.utilization >= BUSY &&
        workPerUtilization([broker]) >= minWork &&
        idlestFirst.some((target) => find(broker, target) !== undefined);
      return this.hasLasted(broker, isImbalanced);
    });
    const targets = idlestFirst.filter(({ id }) => this.isSettled(id));
    return pairUp(due, targets, find);
  }

  private relieve(
    source: Measured,
    target: Measured,
    isAllowed: (move: ShardMove) => boolean,
  ): ShardMove | undefined {
    const isSaturated = source.utilization >= SATURATED;
    // Relaying can saturate a broker that has no busy shard, because its batches stay small.
    const hasRoom =
      target.utilization <= source.utilization - MIN_UTILIZATION_GAP ||
      (isSaturated && target.work < IDLE_SHARE * source.work);
    if (!hasRoom || target.isLowOnMemory) return undefined;
    // Work is only an estimate. If the target's utilization shows that its work is cheaper, it has room for more.
    const work = Math.min(target.work, target.utilization * workPerUtilization([source]));
    const maxShift = isSaturated ? SATURATED_MAX_SHIFT : MAX_SHIFT;
    return bestMove(source, { ...target, work }, { work: this.work, isAllowed, maxShift });
  }

  /** Records whether the broker is imbalanced, and returns whether that has lasted long enough for a move. */
  private hasLasted({ id, utilization }: Measured, isImbalanced: boolean): boolean {
    if (!isImbalanced) {
      this.imbalancedMs.delete(id);
      return false;
    }
    const before = this.imbalancedMs.get(id);
    const lastedMs = before === undefined ? 0 : before + this.stepMs;
    this.imbalancedMs.set(id, lastedMs);
    return lastedMs >= (utilization >= SATURATED ? SATURATED_HOLD_MS : BUSY_HOLD_MS);
  }

  private isSettled(id: string): boolean {
    return this.now - (this.measured.get(id)?.since ?? this.now) >= SETTLE_MS;
  }

  private isWorthMoving(shard: number): boolean {
    return (this.work[shard] ?? 0) >= MIN_WORK && !this.suggested.has(shard);
  }

  private isPinned(shard: number, pins: Assignment['pins']): boolean {
    return pins[shard] !== undefined;
  }

  private isResting(shard: number): boolean {
    return this.now - (this.movedAt[shard] ?? -Infinity) < REST_MS;
  }
}

function workPerUtilization(brokers: readonly Measured[]): number {
  const sum = (of: 'work' | 'utilization'): number => brokers.reduce((total, one) => total + one[of], 0);
  return sum('work') / sum('utilization');
}
