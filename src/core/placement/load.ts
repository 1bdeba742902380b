/** The utilization from which a broker gives work to others. Below it, an imbalance costs little. */
export const BUSY = 0.6;
/** The utilization from which a broker is likely to have more demand than it can serve. */
export const SATURATED = 0.85;

/** The current load of a broker. These fields are also in a capacity document (`wire/documents/capacity.ts`). */
export interface LoadMetrics {
  readonly activeAgents: number;
  readonly tasksPerSecond: number;
  /** CPU cores in use. */
  readonly cpu: number;
  /** Bytes of memory in use. */
  readonly memory: number;
  /** The fraction of time in which the event loop is busy. */
  readonly eventLoopUtilization: number;
}

/** The limits of a broker; 0 where none is known. */
export interface LoadCapacity {
  readonly activeAgents: number;
  readonly tasksPerSecond: number;
  readonly cpu: number;
  readonly memory: number;
}

/**
 * How busy a broker is, from 0 (idle) to 1 (full). The scarcest resource decides: a broker without free memory is full
 * even if its CPU is idle.
 */
export function loadScore(load: LoadMetrics, capacity: LoadCapacity): number {
  const score = Math.max(
    share(load.activeAgents, capacity.activeAgents),
    share(load.tasksPerSecond, capacity.tasksPerSecond),
    share(load.cpu, capacity.cpu),
    share(load.memory, capacity.memory),
    share(load.eventLoopUtilization, 1),
  );
  return Math.min(1, score);
}

function share(used: number, limit: number): number {
  return limit > 0 && used > 0 ? used / limit : 0;
}

/** The weight of a full broker, so that one is chosen even if all are full. */
const MIN_WEIGHT = 0.01;

/** A broker that new sessions may be sent to. */
export interface Candidate {
  readonly id: string;
  readonly loadScore: number;
}

/**
 * Picks a broker at random, weighted by free capacity, so that sessions that are redirected at the same time spread
 * out. Returns `undefined` if there are no brokers. `random01` is a uniform random number in [0, 1).
 */
export function pickByFreeCapacity<T extends Candidate>(
  brokers: readonly T[],
  random01: number,
): T | undefined {
  const weights = brokers.map(({ loadScore }) => MIN_WEIGHT + 1 - loadScore);
  let at = random01 * weights.reduce((sum, weight) => sum + weight, 0);
  return brokers.find((_, index) => (at -= weights[index]!) < 0) ?? brokers.at(-1);
}
