/** The longest time by which a worker's own broker is preferred to other brokers, in milliseconds. */
export const LOCAL_LEAD_MS = 500;
/** A task with a deadline yields to later tasks for at most this share of its lifetime. */
const LIFETIME_SHARE = 1 / 4;
/** How far the time of an announced backlog may be behind, as a share of its patience. */
const TOLERANCE = 1 / 4;

/** The priority of a backlog whose next task depends on the worker. It is outside the range of task priorities. */
export const UNKNOWN_PRIORITY = 255;

/** How urgently a partition needs a worker, judged by its next task. */
export interface Backlog {
  /** The task's priority, or {@link UNKNOWN_PRIORITY}. */
  readonly priority: number;
  /** When the task was accepted, in Unix milliseconds. */
  readonly since: number;
  /** A worker of another broker prefers the tasks of its own broker that were accepted at most this much later. */
  readonly patienceMs: number;
  /** Whether {@link since} does not tell how long its tasks have waited, for example because they have fairness keys. */
  readonly takesTurns: boolean;
}

/** The patience of a task whose deadline is `lifetimeMs` after its acceptance; `Infinity` if it has none. */
export function patienceOf(lifetimeMs: number): number {
  return Math.max(0, Math.min(LOCAL_LEAD_MS, Math.floor(lifetimeMs * LIFETIME_SHARE)));
}

/** Whether a gateway that knows the `announced` backlog must be told the current one. `undefined`: no task is ready. */
export function isOutdated(announced: Backlog | undefined, current: Backlog | undefined): boolean {
  if (!announced || !current) return announced !== current;
  return (
    current.priority !== announced.priority ||
    current.takesTurns !== announced.takesTurns ||
    current.patienceMs < announced.patienceMs ||
    current.since < announced.since ||
    current.since > announced.since + TOLERANCE * LOCAL_LEAD_MS
  );
}

/** A partition that competes for a worker. */
export interface Contender {
  /** Whether its owner is on the worker's broker. */
  readonly isLocal: boolean;
  readonly backlog: Backlog | undefined;
}

/**
 * Chooses the partition that a worker serves next: the highest priority, and then the earliest task, with a lead for local
 * partitions. If a partition of that priority takes turns, the first candidate of that priority wins instead. A
 * partition of {@link UNKNOWN_PRIORITY} takes turns with those of the highest priority, so that neither side starves.
 *
 * @param candidates ordered by their last turn
 */
export function mostUrgent<T>(
  candidates: Iterable<T>,
  contenderOf: (candidate: T) => Contender | undefined,
): T | undefined {
  let priority = -1;
  let first: T | undefined;
  let firstUnknown: T | undefined;
  let earliest: T | undefined;
  let earliestAt = Infinity;
  let takesTurns = false;
  for (const candidate of candidates) {
    const contender = contenderOf(candidate);
    const backlog = contender?.backlog;
    if (!backlog || backlog.priority < priority) continue;
    if (backlog.priority === UNKNOWN_PRIORITY) {
      firstUnknown ??= candidate;
      first ??= candidate;
      continue;
    }
    if (backlog.priority > priority) {
      priority = backlog.priority;
      first = firstUnknown ?? candidate;
      earliestAt = Infinity;
      takesTurns = false;
    }
    takesTurns ||= backlog.takesTurns;
    const at = backlog.since + (contender.isLocal ? 0 : backlog.patienceMs);
    if (at >= earliestAt) continue;
    earliestAt = at;
    earliest = candidate;
  }
  return takesTurns || firstUnknown !== undefined ? first : earliest;
}
