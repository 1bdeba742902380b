import { isIn, WEBHOOKS_NAMESPACE } from '../../../core/namespace.ts';
import { EXPIRED } from '../../../core/requeue-cause.ts';
import { attemptsLeft, failuresSinceProgress, hasProgressed } from '../../../core/shard/journal-summary.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Flag, Kind } from '../../../core/shard/task-table.ts';
import { decideLoss } from '../../../core/shard/worker-loss.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import { backoff } from '../../../std/backoff.ts';
import type { Random } from '../../../std/clock.ts';
import { BoundedCache } from '../../../std/collections/bounded-cache.ts';
import { truncateMessage } from '../../../std/errors.ts';
import { entryMaxAttempts } from '../../../wire/records/entry.ts';
import type { DeliveryDefaults } from '../base/delivery-defaults.ts';
import { runCountersOf } from '../base/mailbox-labels.ts';
import { fieldsOf } from '../base/task-fields.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { Outages, Postponement } from '../queues/outages.ts';
import type { Suspect, PoisonDetector } from '../queues/poison-detector.ts';
import type { EventWriter } from '../streams/event-writer.ts';
import type { TreeWriter } from '../trees/tree-writer.ts';
import type { CostEntries } from './cost-entries.ts';
import type { FailureWriter } from './failure-writer.ts';
import type { Failure } from './failure.ts';
import { failedAttempt, NO_EXECUTOR } from './failure.ts';
import type { Transitions } from './transitions.ts';

const WORKER_LOST = 'its worker died, or lost its connection, while it had the task';

/** Options of {@link Attempts}. */
export interface AttemptsOptions {
  readonly shard: number;
  readonly state: ShardState;
  readonly leaseTable: LeaseTable;
  readonly outages: Outages;
  readonly poisonDetector: PoisonDetector;
  readonly events: EventWriter;
  readonly trees: TreeWriter;
  readonly failures: Pick<FailureWriter, 'add'>;
  readonly transitions: Transitions;
  readonly costEntries: Pick<CostEntries, 'workerLost'>;
  readonly delivery: DeliveryDefaults;
  readonly metrics: Metrics;
  readonly random: Random;
}

/** Decides what follows a failed, timed-out or lost attempt: another one after a back-off, or a dead letter. */
export class Attempts {
  private readonly options: AttemptsOptions;
  /** The error of each task's last failed attempt, by order. It explains waits and expiries, also without a history. */
  private readonly lastErrors = new BoundedCache<string>(1_000, (error) => 1 + error.length / 200);

  constructor(options: AttemptsOptions) {
    this.options = options;
  }

  /** Number of attempts of a task that does not set its own. */
  get defaultMaxAttempts(): number {
    return this.options.delivery.maxAttempts;
  }

  /** The number of attempts of the task. */
  maxAttemptsOf(slot: number): number {
    const { state, delivery } = this.options;
    const { flags, batch, offset } = state.tasks;
    if (flags[slot]! & Flag.once) return 1;
    return entryMaxAttempts(state.batches.bytes(batch[slot]!), offset[slot]!) || delivery.maxAttempts;
  }

  /** Whether a failure of the task's current attempt exhausts its attempts. */
  isLast(slot: number): boolean {
    const { leaseTable, events } = this.options;
    return attemptsLeft(leaseTable.attempts(slot) + 1, this.maxAttemptsOf(slot), events.journalOf(slot)) <= 0;
  }

  /** The error of the task's last failed attempt; '' if there is none or it was evicted. */
  failureOf(slot: number): string {
    const { state, outages } = this.options;
    return this.lastErrors.get(state.tasks.order[slot]!) ?? outages.of(slot)?.error ?? '';
  }

  /**
   * Handles a failed or timed-out attempt: requeues the task with a back-off, or dead-letters it if its attempts are
   * exhausted. Both count the failures since the task's last finished step.
   */
  retry(
    slot: number,
    error: string,
    retryAfterMs: number,
    now: number,
    by: Failure = NO_EXECUTOR,
    addFlags = 0,
  ): void {
    const { state, leaseTable, events, failures, transitions, delivery } = this.options;
    const { tasks } = state;
    if (tasks.kind[slot] === Kind.result)
      return transitions.requeue(slot, now, now + (retryAfterMs || delivery.backoffInitialMs), true);
    const attempts = leaseTable.attempts(slot) + 1;
    const journal = events.journalOf(slot);
    if (this.isLast(slot)) {
      events.markLastAttempt(slot, by === NO_EXECUTOR);
      return transitions.deadLetter(slot, 'attempts', error, now, by);
    }
    events.endHold(slot);
    const pause = retryAfterMs || this.backoffOf(slot, failuresSinceProgress(attempts, journal));
    const lastError = truncateMessage(error);
    this.lastErrors.set(tasks.order[slot]!, lastError);
    failures.add(slot, failedAttempt(leaseTable, slot, error, now, by));
    transitions.requeue(slot, now, now + pause, true, addFlags, lastError);
  }

  /** Like {@link retry}, for a run that has exceeded its time limit. */
  timedOut(slot: number, now: number): void {
    runCountersOf(this.options.metrics, this.options.state, slot)?.timeout.add();
    this.retry(slot, 'it ran longer than its max_run_ms', 0, now);
  }

  /** Like {@link retry}, for a task that has found a service unavailable. See `agenthub.v1.Failed.outage`. */
  postpone(slot: number, error: string, retryAfterMs: number, now: number, by: Failure): void {
    const { leaseTable, failures, transitions, delivery } = this.options;
    const postponement = this.countOutage(slot, error);
    const minMs = Math.min(retryAfterMs, delivery.maxOutageMs);
    if (!postponement || this.maxAttemptsOf(slot) === 1) return this.retry(slot, error, minMs, now, by);
    if (postponement.failures === 1) failures.add(slot, failedAttempt(leaseTable, slot, error, now, by));
    transitions.requeue(slot, now, now + Math.max(minMs, this.backoffOf(slot, postponement.failures)));
  }

  /** Counts the error of an unavailable service, which becomes the task's last error. */
  countOutage(slot: number, error: string): Postponement | undefined {
    const { state, outages, events } = this.options;
    events.endHold(slot);
    this.lastErrors.delete(state.tasks.order[slot]!);
    return outages.failed(slot, truncateMessage(error));
  }

  /**
   * Handles the loss of the task's worker. `culprit` is the task that crashed the worker, if known. The loss is
   * disregarded if the handler was waiting for sub-tasks. {@link decideLoss} decides the other cases.
   */
  workerLost(slot: number, culprit: Suspect | undefined, now: number, { cause, connection } = EXPIRED): void {
    const error = `${WORKER_LOST} (${cause}${connection ? `, connection ${connection}` : ''})`;
    const { state, leaseTable, events, trees, poisonDetector, shard } = this.options;
    const { tasks } = state;
    runCountersOf(this.options.metrics, state, slot)?.lost.add();
    this.options.costEntries.workerLost(slot);
    // A broker is the worker of many webhooks. If its loss made them suspects, they would wait for each other forever.
    if (isIn(WEBHOOKS_NAMESPACE, state.mailboxes.name(tasks.mailbox[slot]!)))
      return this.retry(slot, error, 0, now, NO_EXECUTOR, Flag.lost);
    const journal = events.journalOf(slot);
    const hasFinishedStep = hasProgressed(leaseTable.attempts(slot), journal);
    const flags = tasks.flags[slot]! & ~(hasFinishedStep ? Flag.lost | Flag.suspect : 0);
    const heldMs = now - leaseTable.since(slot);
    const task = { shard, order: tasks.order[slot]! };
    if (hasFinishedStep) poisonDetector.forget(task);
    const maxAttempts = this.maxAttemptsOf(slot);
    const wasWaiting = poisonDetector.wasLastLossExcused(task);
    if (poisonDetector.excuses(task, heldMs, maxAttempts > 1 && trees.waitsForChildren(slot)))
      return this.requeueLost(slot, error, now, Flag.lost);
    const isCulprit = culprit?.shard === shard && culprit.order === task.order;
    const { usesAttempt, becomesSuspect } = decideLoss({
      roleByProbe: culprit ? (isCulprit ? 'culprit' : 'bystander') : 'unknown',
      roleByLifetime: culprit
        ? 'unknown'
        : poisonDetector.recordLoss(task, heldMs, (flags & Flag.suspect) !== 0),
      wasLostBefore: (flags & Flag.lost) !== 0 && !wasWaiting,
      attemptsLeft: attemptsLeft(leaseTable.attempts(slot), maxAttempts, journal),
      alwaysCounts: maxAttempts === 1 || tasks.kind[slot] !== Kind.task,
      heldMs,
    });
    const addFlags = becomesSuspect ? Flag.lost | Flag.suspect : Flag.lost;
    if (usesAttempt) this.retry(slot, error, 0, now, NO_EXECUTOR, addFlags);
    else this.requeueLost(slot, error, now, addFlags);
  }

  /** Requeues the task of a lost worker, without counting an attempt. */
  private requeueLost(slot: number, error: string, now: number, addFlags: number): void {
    const { leaseTable, failures, transitions } = this.options;
    failures.add(slot, failedAttempt(leaseTable, slot, error, now, NO_EXECUTOR));
    transitions.requeue(slot, now, 0, false, addFlags);
  }

  private backoffOf(slot: number, failures: number): number {
    const { state, delivery, random } = this.options;
    const initialMs = fieldsOf(state, slot).backoffMs || delivery.backoffInitialMs;
    return backoff(failures, { initialMs, maxMs: delivery.backoffMaxMs }, random.float());
  }
}
