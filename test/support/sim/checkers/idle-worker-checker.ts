import type { Owner } from '../../../../src/broker/owner/owner.ts';
import { fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { waitOf } from '../../../../src/broker/tasks/wait-reason.ts';
import { WaitCause } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { SimBrokers } from '../fakes/sim-brokers.ts';
import { InvariantViolation } from './ledger.ts';

/** The defaults of a broker. */
export const DELIVERY = { maxAttempts: 5, backoffInitialMs: 1000, backoffMaxMs: 60_000, setAsideAfter: 3 };
/** A fault must show in two checks in a row. That is longer than a poll and a round trip. */
const CHECK_MS = 1500;
/** A wait may begin after the longest back-off of five attempts. */
const BACKOFF_MS = 8000;

/** A worker, as its own process knows it. */
export interface ObservedWorker {
  readonly name: string;
  readonly types: readonly string[];
  isFree(): boolean;
}

/** What a worker has done in one shard since its last success there. */
class Streak {
  followsSuccess = false;
  failures = 0;
  completedElsewhere = 0;
  /** The tasks that it has got while the manual allows to set it aside. */
  trials = 0;

  get maySetAside(): boolean {
    return this.completedElsewhere >= DELIVERY.setAsideAfter;
  }
}

interface ObservedTask {
  attemptsLeft: number;
  failures: number;
  readonly streaks: Set<Streak>;
  readonly failedOn: Set<ObservedWorker>;
}

/**
 * No ready task waits beside a free worker, unless `task why` names the reason and the bound, the manual allows that wait, and
 * the bound has not passed. The checker decides what is allowed only from what the workers have done.
 */
export class IdleWorkerChecker {
  private readonly cluster: SimBrokers;
  private readonly workers = new Map<ObservedWorker, Map<number, Streak>>();
  private readonly tasks = new Map<string, ObservedTask>();
  /** The workers that have got a task since the last check. */
  private readonly served = new Set<ObservedWorker>();
  /** When a run last began or failed, by shard. */
  private readonly movedAt = new Map<number, number>();
  /** For each task and free worker: when the wait began, the end that `task why` has given, and a fault of the last check. */
  private waits = new Map<string, { since: number; until: number; fault: string | undefined }>();

  constructor(cluster: SimBrokers) {
    this.cluster = cluster;
    const repeat = (): void => {
      this.check();
      this.served.clear();
      cluster.clock.after(CHECK_MS, repeat);
    };
    repeat();
  }

  attached(worker: ObservedWorker): void {
    this.workers.set(worker, new Map());
  }

  published(id: string, maxAttempts: number): void {
    this.tasks.set(id, { attemptsLeft: maxAttempts, failures: 0, streaks: new Set(), failedOn: new Set() });
  }

  delivered(worker: ObservedWorker, shard: number): void {
    const streak = this.streakOf(worker, shard);
    if (streak.maySetAside) streak.trials++;
    this.served.add(worker);
    this.movedAt.set(shard, this.cluster.clock.now());
  }

  /** `failedTries` is for a step that is to be tried again, perhaps for the last time. */
  failed(worker: ObservedWorker, shard: number, id: string, failedTries = 0): void {
    const [task, streak] = [this.tasks.get(id)!, this.streakOf(worker, shard)];
    task.failures += failedTries || 1;
    task.attemptsLeft = failedTries > 0 ? 1 : task.attemptsLeft - 1;
    task.streaks.add(streak);
    task.failedOn.add(worker);
    streak.failures++;
    this.movedAt.set(shard, this.cluster.clock.now());
  }

  completed(worker: ObservedWorker, shard: number, id: string): void {
    this.workers.get(worker)!.set(shard, Object.assign(new Streak(), { followsSuccess: true }));
    for (const streak of this.tasks.get(id)!.streaks) streak.completedElsewhere++;
  }

  /** The most trial tasks that a worker has failed in one shard. */
  trialsOf(worker: ObservedWorker): number {
    return Math.max(0, ...Array.from(this.workers.get(worker)!.values(), ({ trials }) => trials));
  }

  private streakOf(worker: ObservedWorker, shard: number): Streak {
    const streaks = this.workers.get(worker)!;
    if (!streaks.has(shard)) streaks.set(shard, new Streak());
    return streaks.get(shard)!;
  }

  private check(): void {
    const former = this.waits;
    this.waits = new Map();
    const free = [...this.workers.keys()].filter((worker) => worker.isFree());
    if (free.length === 0) return;
    for (const owner of this.cluster.brokers.flatMap(({ broker }) => broker.owners))
      for (const slot of owner.state.tasks.slots())
        if (owner.queues.ready.has(slot) && !owner.queues.ready.isBlocked(slot))
          this.checkTask(owner, slot, free, former);
  }

  private checkTask(owner: Owner, slot: number, free: ObservedWorker[], former: typeof this.waits): void {
    const now = this.cluster.clock.now();
    const { id, type } = fieldsOf(owner.state, slot);
    const able = free.filter(({ types }) => types.length === 0 || types.includes(type));
    if (able.length === 0) return;
    const { cause, ahead, avoided, avoidedUntilMs, awaitsTrial } = waitOf(owner, slot, now)!;
    const isNamed = cause === WaitCause.CREDIT && avoided! > 0 && Boolean(avoidedUntilMs ?? awaitsTrial);
    const movedAt = this.movedAt.get(owner.shard) ?? 0;
    for (const worker of able) {
      const key = `${id} waits beside the free worker ${worker.name}`;
      const last = former.get(key);
      const since = Math.max(last?.since ?? now, movedAt);
      const limitMs = this.limitOf(this.tasks.get(id)!, worker, this.streakOf(worker, owner.shard));
      let until = last && last.since === since ? last.until : Infinity;
      if (ahead === 0 && avoidedUntilMs) until = Math.min(until, Number(avoidedUntilMs));
      let fault: string | undefined;
      if (limitMs === 0) fault = 'which no rule lets it avoid';
      else if (!isNamed && (cause !== WaitCause.TURN || ahead === 0)) fault = 'without a named reason';
      else if (now - since > limitMs + BACKOFF_MS) fault = 'beyond the bound of the manual';
      else if (ahead === 0 && now > until) fault = 'beyond the bound that task why has given';
      if (fault !== undefined && last?.fault === fault && !this.served.has(worker))
        throw new InvariantViolation(`${key}, ${fault}`);
      this.waits.set(key, { since, until, fault });
    }
  }

  /** How long the manual lets the task avoid the worker, while no run begins in the shard. */
  private limitOf(
    { attemptsLeft, failures, failedOn }: ObservedTask,
    worker: ObservedWorker,
    streak: Streak,
  ): number {
    const { backoffMaxMs, setAsideAfter } = DELIVERY;
    if (streak.maySetAside) {
      if (attemptsLeft > 1) return backoffMaxMs;
      // Such a wait ends with a new task, which the worlds check.
      return failures > 0 ? Infinity : 2 * backoffMaxMs;
    }
    const hasSucceededLast = streak.failures === 0 && streak.followsSuccess;
    if (attemptsLeft > 1 || failures === 0 || (hasSucceededLast && !failedOn.has(worker))) return 0;
    return Math.max(failures, streak.failures) >= setAsideAfter ? backoffMaxMs : 0;
  }
}
