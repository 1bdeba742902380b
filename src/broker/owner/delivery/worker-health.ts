import { isIn, WEBHOOKS_NAMESPACE } from '../../../core/namespace.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { Subscriptions } from '../../../core/shard/subscription.ts';
import { acceptsType } from '../../../core/shard/subscription.ts';
import { Kind } from '../../../core/shard/task-table.ts';
import type { Health, WorkerRecord } from '../../../core/shard/worker-choice.ts';
import { backoff } from '../../../std/backoff.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Step } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { DeliveryDefaults } from '../base/delivery-defaults.ts';
import type { Attempts } from '../tasks/attempts.ts';
import type { Consumer } from '../queues/consumer.ts';

/** How many characters of a worker's latest error are kept. */
const MAX_ERROR_LENGTH = 500;

/** The failures of a worker since its last success. */
interface Streak {
  /** The latest error, or '' after an erasure. */
  error: string;
  failedRuns: number;
  /** How many of the failed tasks another worker has then completed. */
  completedElsewhere: number;
  /** Whether its failures so far had a cause that was common to all workers. */
  isExcused: boolean;
  failedTrials: number;
  /** When the worker may get its next trial task, on the monotonic clock. */
  trialAt: number;
}

/** The failures of a task since its last progress. */
interface FailedTask {
  /** The sessions of the workers that have failed it. */
  readonly sessions: string[];
  /** The streaks to which those failures belong. */
  streaks?: Set<Streak>;
  /** The steps that are to be tried again, each with the delivery in which its last try has failed. */
  retriedSteps?: Map<string, { readonly delivery: number; readonly failedTries: number }>;
  /** The error of the latest of those tries. */
  stepError?: string;
  /** The delivery that was a trial for its worker. */
  trial?: number;
}

/** Options of {@link WorkerHealth}. */
export interface WorkerHealthOptions {
  readonly state: ShardState;
  readonly subscriptions: Subscriptions<Consumer>;
  readonly leaseTable: LeaseTable;
  readonly attempts: Pick<Attempts, 'maxAttemptsOf'>;
  readonly delivery: DeliveryDefaults;
  readonly clock: Clock;
}

/**
 * Remembers which workers have failed which tasks, and finds the outliers: workers that only fail, while others complete the same
 * tasks. Nothing of this is in the log, so a new owner learns it from the next failures. Report the outcome of a run while its
 * lease still exists.
 */
export class WorkerHealth {
  private readonly options: WorkerHealthOptions;
  private readonly tasks = new Map<number, FailedTask>();
  /** The workers whose last run has failed, by mailbox. */
  private readonly streaks = new Map<number, Map<Consumer, Streak>>();

  constructor(options: WorkerHealthOptions) {
    this.options = options;
  }

  of(worker: Consumer): Health {
    const streak = this.streakOf(worker);
    if (!streak) return worker.hasSucceeded ? 'proven' : 'unknown';
    if (this.isOutlier(streak)) return 'outlier';
    return streak.failedRuns >= this.options.delivery.setAsideAfter ? 'unreliable' : 'failing';
  }

  /** `elapsed` is the reading of the monotonic clock. */
  recordOf(worker: Consumer, elapsed: number): WorkerRecord {
    const streak = this.streakOf(worker);
    return {
      health: this.of(worker),
      isExcused: streak?.isExcused === true,
      trialInMs: (streak?.trialAt ?? 0) - elapsed,
      sinceDeliveryMs: elapsed - worker.deliveredAt,
    };
  }

  /** Whether the last run of some worker of the mailbox has failed. */
  hasFailures(mailbox: number): boolean {
    return this.streaks.size > 0 && this.streaks.has(mailbox);
  }

  /** The outliers of a mailbox for some of whose tasks there is a worker that is no outlier. */
  setAside(mailbox: number): Consumer[] {
    const outliers = this.outliers(mailbox);
    if (outliers.length === 0) return outliers;
    const others = this.options.subscriptions
      .workers(mailbox)
      .filter((worker) => this.of(worker) !== 'outlier');
    return outliers.filter((outlier) => others.some((other) => shareType(outlier, other)));
  }

  /** The latest error of a worker whose last run has failed, or ''. */
  errorOf(worker: Consumer): string {
    return this.streakOf(worker)?.error ?? '';
  }

  /** Forgets the errors of the workers of a namespace, because they may quote a task that is being erased. */
  forgetErrors(namespace: string): void {
    for (const [mailbox, streaks] of this.streaks) {
      if (this.options.state.mailboxes.namespace(mailbox) !== namespace) continue;
      for (const streak of streaks.values()) streak.error = '';
    }
  }

  /** Whether some outlier of the mailbox may get a trial task. */
  hasDueTrial(mailbox: number): boolean {
    const isDue = (worker: Consumer): boolean =>
      this.streakOf(worker)!.trialAt <= this.options.clock.elapsed();
    return this.hasFailures(mailbox) && this.outliers(mailbox).some(isDue);
  }

  /** The sessions that have failed the task since its last progress. */
  failedBy(slot: number): readonly string[] | undefined {
    return this.taskOf(slot)?.sessions;
  }

  /** The most failed tries of a step that is to be tried again, or 0. Only the worker knows whether the next try is the last. */
  failedTries(slot: number): number {
    const steps = this.taskOf(slot)?.retriedSteps?.values();
    return steps?.reduce((most, { failedTries }) => Math.max(most, failedTries), 0) ?? 0;
  }

  /** Call after the worker has got the task. `isTrial`: the worker is set aside. */
  delivered(slot: number, worker: Consumer, isTrial: boolean): void {
    const { clock, leaseTable } = this.options;
    worker.deliveredAt = clock.elapsed();
    if (!isTrial) return;
    this.track(slot).trial = leaseTable.delivery(slot);
    this.delayTrial(this.streakOf(worker)!);
  }

  /** Call for the finished tries of steps in each write. */
  stepsTried(slot: number, tries: readonly Step[]): void {
    for (const { id, retryAfterMs, error } of tries) {
      if (retryAfterMs !== undefined && error?.outageMs === undefined) {
        this.track(slot).stepError = error?.message.slice(0, MAX_ERROR_LENGTH) ?? '';
        const steps = (this.track(slot).retriedSteps ??= new Map());
        const failedTries = (steps.get(id)?.failedTries ?? 0) + 1;
        steps.set(id, { delivery: this.options.leaseTable.delivery(slot), failedTries });
        continue;
      }
      const task = this.taskOf(slot);
      if (task?.retriedSteps?.delete(id) && task.retriedSteps.size === 0) task.sessions.length = 0;
    }
  }

  /** Call when the holder has completed the task. Only that shows that the task did not cause its earlier failures. */
  succeeded(slot: number): void {
    const worker = this.options.leaseTable.consumer(slot);
    if (!worker) return;
    worker.hasSucceeded = true;
    if (this.streakOf(worker)) this.endStreak(worker);
    for (const streak of this.taskOf(slot)?.streaks ?? []) streak.completedElsewhere++;
  }

  /** Call when the holder has failed the task with a retryable error, or has exceeded its time limit. */
  failed(slot: number, error: string): void {
    const { state, subscriptions, leaseTable, attempts, delivery } = this.options;
    const { tasks, mailboxes, types } = state;
    // The workers of webhooks are brokers, whose failures are those of the receivers.
    if (tasks.kind[slot] !== Kind.task || isIn(WEBHOOKS_NAMESPACE, mailboxes.name(tasks.mailbox[slot]!)))
      return;
    const task = this.track(slot);
    const session = leaseTable.holderOf(slot);
    if (!task.sessions.includes(session)) task.sessions.push(session);

    const worker = leaseTable.consumer(slot);
    if (!worker || delivery.setAsideAfter === 0) return;
    // A task with one attempt is a poor trial, so a worker that gets only such tasks would be slow to return.
    if (attempts.maxAttemptsOf(slot) === 1) return;
    const type = types.text(tasks.type[slot]!);
    if (!subscriptions.workers(worker.mailbox).some((other) => other !== worker && acceptsType(other, type)))
      return;
    const streak = this.streakOf(worker) ?? this.beginStreak(worker);
    streak.failedRuns++;
    streak.error = error.slice(0, MAX_ERROR_LENGTH).toWellFormed();
    streak.isExcused = false;
    (task.streaks ??= new Set()).add(streak);
    if (task.trial === leaseTable.delivery(slot)) streak.failedTrials++;
    else if (this.isOutlier(streak)) return;
    this.delayTrial(streak);
  }

  /** Call when the holder suspends or releases the task. That is a failure if a try in this delivery is to be repeated. */
  yielded(slot: number, isSuspension: boolean): void {
    const { retriedSteps: steps, stepError = '' } = this.taskOf(slot) ?? {};
    if (steps?.size) {
      if (steps.values().some(({ delivery }) => delivery === this.options.leaseTable.delivery(slot)))
        this.failed(slot, stepError);
    } else if (isSuspension) {
      this.succeeded(slot);
      this.clear(slot);
    }
  }

  /** Call when the task has ended, or leaves the shard. */
  clear(slot: number): void {
    if (this.tasks.size > 0) this.tasks.delete(slot);
  }

  /** Call for each removed attachment. */
  forget(worker: Consumer): void {
    const streaks = this.streaks.get(worker.mailbox);
    if (streaks?.delete(worker) && streaks.size === 0) this.streaks.delete(worker.mailbox);
  }

  private outliers(mailbox: number): Consumer[] {
    if (!this.hasFailures(mailbox)) return [];
    return [...this.streaks.get(mailbox)!]
      .filter(([, streak]) => this.isOutlier(streak))
      .map(([worker]) => worker);
  }

  private isOutlier({ completedElsewhere }: Streak): boolean {
    return completedElsewhere >= this.options.delivery.setAsideAfter;
  }

  private delayTrial(streak: Streak): void {
    const { delivery, clock } = this.options;
    const limits = { initialMs: delivery.backoffInitialMs, maxMs: delivery.backoffMaxMs };
    streak.trialAt = clock.elapsed() + backoff(streak.failedTrials + 1, limits, 0);
  }

  private streakOf(worker: Consumer): Streak | undefined {
    return this.streaks.size === 0 ? undefined : this.streaks.get(worker.mailbox)?.get(worker);
  }

  private beginStreak(worker: Consumer): Streak {
    const streak = {
      error: '',
      failedRuns: 0,
      completedElsewhere: 0,
      isExcused: false,
      failedTrials: 0,
      trialAt: 0,
    };
    const streaks = this.streaks.get(worker.mailbox) ?? new Map<Consumer, Streak>();
    this.streaks.set(worker.mailbox, streaks.set(worker, streak));
    return streak;
  }

  /** If all workers have failed repeatedly, the cause was probably common to them. So only new failures set the others aside. */
  private endStreak(worker: Consumer): void {
    const streaks = this.streaks.get(worker.mailbox)!;
    const hasFailedRepeatedly = (one: Consumer): boolean =>
      (streaks.get(one)?.failedRuns ?? 0) >= this.options.delivery.setAsideAfter;
    // The failed tasks still refer to the former objects.
    if (this.options.subscriptions.workers(worker.mailbox).every(hasFailedRepeatedly))
      for (const [other, streak] of streaks) streaks.set(other, { ...streak, isExcused: true });
    this.forget(worker);
  }

  private taskOf(slot: number): FailedTask | undefined {
    return this.tasks.size === 0 ? undefined : this.tasks.get(slot);
  }

  private track(slot: number): FailedTask {
    const task = this.taskOf(slot) ?? { sessions: [] };
    this.tasks.set(slot, task);
    return task;
  }
}

function shareType(a: Consumer, b: Consumer): boolean {
  return !a.filtered || !b.filtered || !a.types.isDisjointFrom(b.types);
}
