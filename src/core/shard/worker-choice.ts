/** Which workers may get a task, and which of them it prefers. Pure. */

/**
 * What the latest runs of a worker say about it. `proven`: its last run has succeeded. `failing`: its last run has failed.
 * `outlier`: it has failed several different tasks in a row.
 */
export type Health = 'proven' | 'unknown' | 'failing' | 'outlier';

/** What the choice needs to know about a task. */
export interface TaskFacts {
  /** The replay version that a worker must support. */
  readonly replayVersion: number;
  /** It may be crashing its workers. */
  readonly isSuspect: boolean;
  /** A changed handler can't continue it. */
  readonly isHeld: boolean;
  /** A worker has failed it since its last progress. */
  readonly hasFailed: boolean;
  /** One more failure may end it. */
  readonly isLastAttempt: boolean;
  /** It may still wait for a busy worker, instead of going to a free one that is more likely to fail. */
  readonly mayWait: boolean;
}

/** What the choice needs to know about a worker, with respect to one task. */
export interface WorkerFacts {
  readonly acceptsType: boolean;
  readonly replayVersion: number;
  /** It has not just received another suspect. */
  readonly acceptsSuspects: boolean;
  /** It has held or failed this task. */
  readonly hasTried: boolean;
  readonly health: Health;
  /** For an outlier: the back-off after its last trial task has passed. */
  readonly isTrialDue: boolean;
}

/** The workers of a mailbox. */
export interface Workers<W> {
  readonly all: readonly W[];
  readonly factsOf: (worker: W) => WorkerFacts;
}

/** Whether a worker belongs to a tier. */
export type Tier<W> = (worker: W) => boolean;

/** The rank of a worker that must not get the task. */
const NEVER = Infinity;

/** The ranks for a retry, from the best: first for a worker that has not failed this task, then for one that has. */
const RETRY_RANKS: Readonly<Record<Health, readonly [untried: number, tried: number]>> = {
  proven: [0, 2],
  unknown: [1, 2],
  failing: [3, 4],
  outlier: [3, 4],
};

/**
 * The workers that may get the task, in tiers from the best. The task goes to the first tier that has a worker with credit.
 * Each tier includes the earlier ones, so the last tier has all workers that may get the task now.
 */
export function tiersOf<W>(task: TaskFacts, workers: Workers<W>): Tier<W>[] {
  const setsAside = setsOutliersAside(task, workers);
  const rank = (worker: W): number => rankOf(task, workers.factsOf(worker), setsAside);
  if (!task.hasFailed && !task.isHeld) return [(worker) => rank(worker) < NEVER];
  const ranks = [...new Set(workers.all.map(rank))].filter((one) => one < NEVER).sort((a, b) => a - b);
  const waits = task.hasFailed && task.isLastAttempt && task.mayWait;
  return (waits ? ranks.slice(0, 1) : ranks).map((worst) => (worker) => rank(worker) <= worst);
}

/** Outliers are set aside only if another worker can run the task. So if all workers fail, the task ends without a delay. */
export function setsOutliersAside<W>(task: TaskFacts, { all, factsOf }: Workers<W>): boolean {
  return all.some((worker) => {
    const facts = factsOf(worker);
    return facts.health !== 'outlier' && canRun(task, facts);
  });
}

/** Whether the worker accepts the task's type, and can continue its journal. */
export function canRun(task: TaskFacts, worker: WorkerFacts): boolean {
  return worker.acceptsType && worker.replayVersion >= task.replayVersion;
}

function rankOf(task: TaskFacts, worker: WorkerFacts, setsAside: boolean): number {
  if (!canRun(task, worker) || (task.isSuspect && !worker.acceptsSuspects)) return NEVER;
  if (setsAside && worker.health === 'outlier' && (task.isLastAttempt || !worker.isTrialDue)) return NEVER;
  const tried = worker.hasTried ? 1 : 0;
  // Any worker may have the code that a held task needs, whatever its health.
  return task.hasFailed && !task.isHeld ? RETRY_RANKS[worker.health][tried] : tried;
}
