import type { Limit } from '../throttles.ts';

/** The kinds of work that compete for a cost limit. Work that has begun goes first, so that it can end. */
export const Rank = { root: 0, child: 1, running: 2 } as const;

/** What waits for a cost limit: a new root, a new sub-task, or a running task that needs more. */
export interface Claimant {
  /** A {@link Rank}. */
  readonly rank: number;
  /** The priority level of a new task. */
  readonly priority: number;
}

/** The claimant for whom nothing is special. */
export const ANY_ROOT: Claimant = { rank: Rank.root, priority: 0 };

/** A step, or a handler that continues after its sub-tasks. */
export const RUNNING: Claimant = { rank: Rank.running, priority: 0 };

/**
 * Whether `later` goes before `earlier` when the limit is exhausted. Under a limit without a period, priorities don't
 * matter, because a root may wait for what the parent of a less urgent child holds.
 */
export function overtakes(later: Claimant, earlier: Claimant, { perMs }: Pick<Limit, 'perMs'>): boolean {
  if (later.rank <= earlier.rank) return false;
  return later.rank === Rank.running || perMs === 0 || later.priority >= earlier.priority;
}
