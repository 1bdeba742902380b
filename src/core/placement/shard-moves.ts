import type { Assignment } from './assignment.ts';

/** A broker gives shards only to brokers that have at least this share less work. */
const MIN_GAP = 0.2;
/** A move must lower the larger work of its two brokers by this share. */
const MIN_GAIN = 0.05;
/** A move shifts at most this share of the gap between its brokers, so that noise does not reverse it. */
export const MAX_SHIFT = 2 / 3;

/** The work of each shard, in any unit. A shard without an entry has none. */
export type ShardWork = readonly (number | undefined)[];

/** A broker with the shards that it owns. */
export interface Holding {
  readonly id: string;
  readonly shards: readonly number[];
  /** The work of these shards. */
  readonly work: number;
}

/** A move of a busy shard. It keeps the numbers of shards even, so `assign` does not undo it. */
export interface ShardMove {
  readonly shard: number;
  readonly from: string;
  readonly to: string;
  /** The shard that moves the other way; undefined if `from` has more shards than `to`. */
  readonly returned: number | undefined;
}

/** Restricts the moves of {@link bestMove}. */
export interface MoveRules {
  readonly work: ShardWork;
  readonly isAllowed: (move: ShardMove) => boolean;
  /** Default: {@link MAX_SHIFT}. */
  readonly maxShift?: number;
}

/** Groups the shards by broker. The result is in the order of `brokers`. */
export function holdingsOf(
  owners: readonly string[],
  brokers: readonly string[],
  work: ShardWork,
): Holding[] {
  const shardsOf = Map.groupBy(owners.keys(), (shard) => owners[shard]);
  return brokers.map((id) => {
    const shards = shardsOf.get(id) ?? [];
    return { id, shards, work: shards.reduce((sum, shard) => sum + (work[shard] ?? 0), 0) };
  });
}

/**
 * The move from `source` to `target` that evens out their work best; undefined if none gains enough. A broker's only
 * busy shard never moves, because it would make the target as busy.
 */
export function bestMove(
  source: Holding,
  target: Holding,
  { work, isAllowed, maxShift = MAX_SHIFT }: MoveRules,
): ShardMove | undefined {
  const gap = source.work - target.work;
  if (gap <= MIN_GAP * source.work) return undefined;
  const returnable =
    source.shards.length > target.shards.length ? [undefined, ...target.shards] : target.shards;
  let best: ShardMove | undefined;
  let bestGain = MIN_GAIN * source.work;
  for (const shard of source.shards) {
    const given = work[shard] ?? 0;
    if (given <= bestGain) continue;
    for (const returned of returnable) {
      const shift = given - (returned === undefined ? 0 : (work[returned] ?? 0));
      const gain = Math.min(shift, gap - shift);
      if (gain <= bestGain || shift > maxShift * gap) continue;
      const move = { shard, from: source.id, to: target.id, returned };
      if (isAllowed(move)) [best, bestGain] = [move, gain];
    }
  }
  return best;
}

/**
 * Chooses moves that can run at the same time, at most one per broker. Each source, in order, gets the first free
 * target for which `find` has a move.
 */
export function pairUp<T extends Holding>(
  sources: readonly T[],
  targets: readonly T[],
  find: (source: T, target: T) => ShardMove | undefined,
): ShardMove[] {
  const moves: ShardMove[] = [];
  const taken = new Set<string>();
  for (const source of sources) {
    for (const target of targets) {
      if (taken.has(source.id)) break;
      const move = target === source || taken.has(target.id) ? undefined : find(source, target);
      if (!move) continue;
      moves.push(move);
      taken.add(source.id).add(target.id);
    }
  }
  return moves;
}

/** The assignment after these moves. */
export function withMoves({ owners, pins }: Assignment, moves: readonly ShardMove[]): Assignment {
  const next = [...owners];
  for (const { shard, from, to, returned } of moves) {
    next[shard] = to;
    if (returned !== undefined) next[returned] = from;
  }
  return { owners: next, pins };
}

/** Whether `test` holds for one of the shards of the move. */
export function involves({ shard, returned }: ShardMove, test: (shard: number) => boolean): boolean {
  return test(shard) || (returned !== undefined && test(returned));
}

/**
 * Makes moves among `brokers` until none gains enough. This is where balancing by load ends if the brokers are busy and
 * the work is steady. Pinned shards stay. The loop ends because each move lowers the sum of the squares of the work.
 */
export function evenOut(
  assignment: Assignment,
  brokers: readonly string[],
  work: ShardWork,
  isAllowed: MoveRules['isAllowed'] = () => true,
): Assignment {
  const isPinned = (shard: number): boolean => assignment.pins[shard] !== undefined;
  const rules = { work, isAllowed: (move: ShardMove) => !involves(move, isPinned) && isAllowed(move) };
  for (let current = assignment; ;) {
    const lightestFirst = holdingsOf(current.owners, brokers, work).sort((a, b) => a.work - b.work);
    const moves = pairUp(lightestFirst.toReversed(), lightestFirst, (from, to) => bestMove(from, to, rules));
    if (moves.length === 0) return current;
    current = withMoves(current, moves);
  }
}
