import type { Assignment } from '../../../../src/core/placement/assignment.ts';
import type { LoadMove, WorkReport } from '../../../../src/core/placement/shard-balancer.ts';
import { ShardBalancer } from '../../../../src/core/placement/shard-balancer.ts';
import { involves } from '../../../../src/core/placement/shard-moves.ts';
import { SeededRandom } from '../../random.ts';
import { replace } from '../bugs/planted.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { Fault } from './cluster-plan.ts';
import { FAULTS } from './cluster-plan.ts';
import { ClusterWorld } from './cluster-world.ts';

const SHARDS = 6;
const FAULT_PHASE_MS = 11_000;
/** The utilization that a hot shard causes, and any shard during a burst. Two of them saturate a broker. */
const HOT = 0.5;
const WORK_PER_UTILIZATION = 1e6;
/** When two shards become hot, in milliseconds after the start. Bursts come before and after that. */
const HEAT_AFTER_MS = 4500;
const HEAT_CHECK_MS = 1000;
const BURST_MS = 700;
const BURST_EVERY_MS = 3500;
/** How old the reports may be on which a move is based, in milliseconds. */
const LAG_MS = 4000;
/** The time in which hot shards must be separated, including the rest of a shard that has just moved. */
const SEPARATION_MS = 75_000;

/**
 * Runs a seed of a cluster with faults, in which two shards of one broker become hot, and all shards have short bursts.
 * The traffic is too small to load a broker, so the reported work is made up.
 *
 * @throws InvariantViolation
 */
export function runLoadMoves(seed: number, trace?: (line: string) => void): void {
  const random = new SeededRandom(~seed);
  const demand = new Demand(random);
  const weightOf = (fault: Fault): number => (fault === 'lost tail' ? 0 : 1);
  const weights = Object.fromEntries(FAULTS.map((fault) => [fault, weightOf(fault)])) as Record<
    Fault,
    number
  >;
  const world = new ClusterWorld(seed, {
    plan: { shards: SHARDS, brokers: 3, clients: 2, faultPhaseMs: FAULT_PHASE_MS, faultMs: 4000, weights },
    work: (broker, measured) => demand.report(broker, measured),
    ...(trace && { trace }),
  });
  demand.start(world);
  const unwatch = replace(ShardBalancer, 'dueMoves', (_, original, args: [Assignment['pins']]) => {
    const moves = original(...args) as LoadMove[];
    demand.check(moves, args[0]);
    // Few of the periodic faults would hit a handover.
    if (moves.length > 0) world.clock.after(random.float() * 100, () => world.faultsStopped || world.fault());
    return moves;
  });
  try {
    world.run();
    world.until('the hot shards are on different brokers', () => demand.isSeparated(), SEPARATION_MS);
  } finally {
    unwatch();
  }
}

/** Decides the load of each shard, and checks the moves that it causes. */
class Demand {
  private readonly random: SeededRandom;
  private world!: ClusterWorld;
  private startedAt = 0;
  private hasMoved = false;
  private hot: readonly number[] = [];
  /** When each broker last reported both hot shards. */
  private readonly overloadedAt = new Map<string, number>();

  constructor(random: SeededRandom) {
    this.random = random;
  }

  start(world: ClusterWorld): void {
    this.world = world;
    this.startedAt = world.clock.now();
    world.clock.after(HEAT_AFTER_MS, () => this.heat());
  }

  report(broker: string, measured: WorkReport): WorkReport {
    const now = this.world.clock.now();
    const isBursting = broker.startsWith('b1') && (now - this.startedAt) % BURST_EVERY_MS < BURST_MS;
    const shards = measured.shards.map(([shard]) => shard);
    if (shards.filter((shard) => this.hot.includes(shard)).length > 1) this.overloadedAt.set(broker, now);
    const loadOf = (shard: number): number => (isBursting || this.hot.includes(shard) ? HOT : 0);
    return {
      ...measured,
      utilization: Math.min(1, HOT * shards.filter(loadOf).length),
      shards: shards.map((shard) => [shard, loadOf(shard) * WORK_PER_UTILIZATION]),
    };
  }

  check(moves: readonly LoadMove[], pins: Assignment['pins']): void {
    const brokers = moves.flatMap(({ from, to }) => [from, to]);
    if (new Set(brokers).size < brokers.length)
      throw new InvariantViolation('a broker has two moves at once');
    for (const move of moves) {
      this.hasMoved = true;
      if (involves(move, (shard) => pins[shard] !== undefined))
        throw new InvariantViolation(`a pinned shard moves: ${JSON.stringify(move)}`);
      if ((this.overloadedAt.get(move.from) ?? 0) < this.world.clock.now() - LAG_MS)
        throw new InvariantViolation(`a shard moves because of a burst: ${JSON.stringify(move)}`);
    }
  }

  /** Several pins may leave no shard to swap with. */
  isSeparated(): boolean {
    const { cluster } = this.world.brokers[0]!;
    const pinned = Array.from({ length: SHARDS }, (_, shard) => cluster.pinned(shard)).filter(Boolean);
    const owners = this.hot.map((shard) => cluster.claim(shard)?.broker);
    return pinned.length > 1 || (!owners.includes(undefined) && new Set(owners).size === owners.length);
  }

  /** Makes two shards of one broker hot, and often pins one. Repeats that if a fault separates them before a move does. */
  private heat(): void {
    const { random, world } = this;
    if (this.hasMoved || world.faultsStopped) return;
    world.clock.after(HEAT_CHECK_MS, () => this.heat());
    const brokers = world.brokers.filter(({ owners }) => owners.length > 1);
    const broker = brokers[random.below(brokers.length)];
    if (!broker || !this.isSeparated()) return;
    this.hot = broker.owners.slice(0, 2).map(({ shard }) => shard);
    world.trace(() => `*** the shards ${this.hot.join(' and ')} become hot`);
    if (random.chance(0.5)) broker.cluster.move(this.hot[0]!, broker.id, () => {});
  }
}
