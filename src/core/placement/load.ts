/** The current load of a broker. These fields are also in a capacity document (`wire/capacity.ts`). */
export interface LoadFigures {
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
 * How busy a broker is, from 0 (idle) to 1 (full). The scarcest resource decides: a broker without free memory is full,
 * however idle its processor is.
 */
export function loadScore(figures: LoadFigures, capacity: LoadCapacity): number {
  const score = Math.max(
    share(figures.activeAgents, capacity.activeAgents),
    share(figures.tasksPerSecond, capacity.tasksPerSecond),
    share(figures.cpu, capacity.cpu),
    share(figures.memory, capacity.memory),
    share(figures.eventLoopUtilization, 1),
  );
  return Math.min(1, score);
}

function share(used: number, limit: number): number {
  return limit > 0 && used > 0 ? used / limit : 0;
}

/** What a full broker counts as free, so that one is chosen even if all are full. */
const LEAST_ROOM = 0.01;

/** A broker that new sessions may be sent to. */
export interface Candidate {
  readonly id: string;
  readonly loadScore: number;
}

/**
 * One of the brokers, or `undefined` if there are none. The more of a broker is free, the more often it is chosen. So
 * sessions that look for a place at the same time don't all go to the same one. `random01` is a uniform random number
 * in [0, 1).
 */
export function anyWithRoom<T extends Candidate>(brokers: readonly T[], random01: number): T | undefined {
  const rooms = brokers.map(({ loadScore }) => LEAST_ROOM + 1 - loadScore);
  let at = random01 * rooms.reduce((sum, room) => sum + room, 0);
  return brokers.find((_, index) => (at -= rooms[index]!) < 0) ?? brokers.at(-1);
}
