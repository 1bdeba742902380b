/** The longest period of a rate limit for which a worker is kept waiting, in milliseconds. */
const SHORT_PERIOD_MS = 60_000;

/**
 * The demand of a mailbox: its running tasks, plus those that would start now if there were enough workers.
 *
 * Only the mailbox's own usage counts against a shared limit. A mailbox without workers never requests shared credit, so
 * it would stay without workers for as long as other mailboxes use the limit up.
 */
export function demandOf(partitions: readonly PartitionLoad[]): number {
  const active = partitions.filter(({ isPaused }) => !isPaused);
  const demand = sum(active, ({ running }) => running) + startable(active, allowedStarts);
  // Short tasks keep a rate limit used up, so most samples would be 0 while a worker processes a backlog.
  return demand > 0 ? demand : Math.min(1, startable(active, allowedStartsSoon));
}

/** The tasks of a mailbox, or of one partition of it, in one shard. */
export interface PartitionLoad {
  readonly isPaused: boolean;
  readonly running: number;
  /** The tasks that wait only for a worker or for one of the `limits`. */
  readonly ready: number;
  readonly limits: readonly LimitLoad[];
}

/** A partition's usage of a concurrency limit or a rate limit. */
export interface LimitLoad {
  /** Identifies a shared limit. '' if the mailbox has the limit to itself. */
  readonly shared: string;
  readonly max: number;
  /** The period of a rate limit in milliseconds, or 0. */
  readonly perMs: number;
  readonly used: number;
  /** What a start adds to `used`: 1, or the estimated cost of the next task, which may be 0. */
  readonly perTask: number;
}

function startable(partitions: readonly PartitionLoad[], allowed: (limit: LimitLoad) => number): number {
  const total = sum(partitions, ({ ready, limits }) => Math.min(ready, ...limits.map(allowed)));
  return Math.min(total, ...sharedLimits(partitions).map(allowed));
}

function allowedStartsSoon(limit: LimitLoad): number {
  return allowedStarts(limit.perMs > 0 && limit.perMs <= SHORT_PERIOD_MS ? { ...limit, used: 0 } : limit);
}

function allowedStarts({ max, used, perTask }: LimitLoad): number {
  if (used >= max) return 0;
  // A task that costs more than the limit starts when nothing else counts.
  return Math.max(used === 0 ? 1 : 0, Math.floor((max - used) / perTask));
}

/** The shared limits, each with the usage of all partitions and the cost of the cheapest next task. */
function sharedLimits(partitions: readonly PartitionLoad[]): LimitLoad[] {
  const totals = new Map<string, LimitLoad>();
  for (const { ready, limits } of partitions) {
    // Several throttles may name the same limit.
    const distinct = new Map(limits.map((limit) => [`${limit.max} ${limit.shared}`, limit]));
    for (const [key, limit] of distinct) {
      if (limit.shared === '') continue;
      const { used, perTask } = totals.get(key) ?? { used: 0, perTask: Infinity };
      totals.set(key, {
        ...limit,
        used: used + limit.used,
        perTask: ready > 0 ? Math.min(perTask, limit.perTask) : perTask,
      });
    }
  }
  return [...totals.values()];
}

function sum<T>(items: readonly T[], valueOf: (item: T) => number): number {
  return items.reduce((total, item) => total + valueOf(item), 0);
}
