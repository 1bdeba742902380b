import {
  attemptsLeft,
  failuresSinceProgress,
  NO_JOURNAL,
  replayVersionOf,
} from '../../../core/shard/journal-summary.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { Subscriptions } from '../../../core/shard/subscription.ts';
import { acceptsType } from '../../../core/shard/subscription.ts';
import { Flag, Kind } from '../../../core/shard/task-table.ts';
import type { Failures, TaskFacts, Workers } from '../../../core/shard/worker-choice.ts';
import { failureClassOf, WorkerChoice } from '../../../core/shard/worker-choice.ts';
import type { Clock } from '../../../std/clock.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { Eligible } from '../queues/partition-workers.ts';
import type { Partitions } from '../queues/partitions.ts';
import type { Holds } from '../tasks/holds.ts';
import type { DeliveryDefaults } from '../base/delivery-defaults.ts';
import type { Attempts } from '../tasks/attempts.ts';
import type { Consumer } from '../queues/consumer.ts';
import type { PoisonDetector } from '../queues/poison-detector.ts';
import type { WorkerAffinity } from './worker-affinity.ts';
import type { WorkerHealth } from './worker-health.ts';

/** The workers that may get a task, from the best: see {@link WorkerChoice.tiers}. */
export type Tiers = readonly Eligible[];

/** The usual case: a task that every worker for its type may get. */
const ANY_WORKER: Tiers = [undefined];

/** Options of {@link WorkerChooser}. */
export interface WorkerChooserOptions {
  readonly state: ShardState;
  readonly subscriptions: Subscriptions<Consumer>;
  readonly leaseTable: LeaseTable;
  readonly partitions: Partitions;
  readonly attempts: Pick<Attempts, 'maxAttemptsOf'>;
  readonly holds: Holds;
  readonly health: WorkerHealth;
  readonly affinity: WorkerAffinity;
  readonly poisonDetector: PoisonDetector;
  readonly delivery: DeliveryDefaults;
  readonly clock: Clock;
}

/**
 * Collects the facts for the choice of a worker, and takes a worker with credit from the resulting tiers. `mailbox` is always the
 * mailbox whose workers receive the task.
 */
export class WorkerChooser {
  private readonly options: WorkerChooserOptions;
  private readonly hasCredit = (worker: Consumer): boolean =>
    this.options.leaseTable.windows.fill(worker) && worker.sink.ready(worker);

  constructor(options: WorkerChooserOptions) {
    this.options = options;
  }

  /** The tiers of a ready task. */
  tiers(slot: number, mailbox: number, now: number): Tiers {
    const { state, health } = this.options;
    const { attempts, flags } = state.tasks;
    const isUsual =
      attempts[slot] === 0 &&
      (flags[slot]! & Flag.suspect) === 0 &&
      !state.streams.get(slot) &&
      !health.hasFailures(mailbox);
    return isUsual ? ANY_WORKER : this.choice(slot, mailbox, now).tiers();
  }

  /** The choice for a task, with the current facts. */
  choice(slot: number, mailbox: number, now: number): WorkerChoice<Consumer> {
    return new WorkerChoice(this.taskFacts(slot, now), this.workers(slot, mailbox, now));
  }

  /** Whether the tiers of a task may grow with time alone, so that its mailbox must be polled while the task waits. */
  mayWiden(slot: number, mailbox: number): boolean {
    const { state, health } = this.options;
    if (state.tasks.flags[slot]! & Flag.suspect || health.hasFailures(mailbox)) return true;
    return this.failures(slot).hasFailedRepeatedly;
  }

  /** A number that is equal for tasks that avoid the same workers: see {@link failureClassOf}. */
  failureClass(slot: number): number {
    const { state } = this.options;
    const { deliveries, attempts } = state.tasks;
    const isUsual =
      deliveries[slot]! + attempts[slot]! === 0 && this.options.attempts.maxAttemptsOf(slot) > 1;
    return isUsual ? 0 : failureClassOf(this.failures(slot));
  }

  /** The workers that could run the task, but are set aside. */
  setAsideFor(slot: number, mailbox: number, now: number): Consumer[] {
    if (!this.options.health.hasFailures(mailbox)) return [];
    const choice = this.choice(slot, mailbox, now);
    return this.options.subscriptions.workers(mailbox).filter((worker) => choice.isSetAside(worker));
  }

  /** Whether some worker of the tiers accepts the type and has credit, or may lend some. */
  hasWorker(mailbox: number, type: string, tiers: Tiers): boolean {
    const { subscriptions, partitions } = this.options;
    if (tiers.length === 0) return false;
    const eligible = tiers.at(-1);
    return (
      subscriptions.hasFreeWorkerFor(mailbox, type, eligible) ||
      partitions.of(mailbox)?.hasCandidateFor(type, eligible) === true
    );
  }

  /** Whether a later task may find a worker, although the first one has found none. */
  hasOtherWorker(mailbox: number): boolean {
    const { subscriptions, partitions } = this.options;
    if (subscriptions.hasFreeWorker(mailbox)) return true;
    const partition = partitions.of(mailbox);
    return partition !== undefined && !partition.isAwaiting && partition.hasCandidate;
  }

  /**
   * Chooses a worker from the first tier that has one with credit. Within a tier, the last worker of the task's key goes first.
   * Returns `wait` while that worker is asked for credit.
   */
  choose(
    slot: number,
    mailbox: number,
    type: string,
    tiers: Tiers,
    now: number,
  ): Consumer | 'wait' | undefined {
    const { subscriptions, partitions, affinity } = this.options;
    const key = affinity.keyOf(slot);
    const last =
      key === undefined
        ? undefined
        : (this.trialWorker(slot, mailbox, tiers, now) ?? affinity.workerOf(key, mailbox));
    for (const eligible of tiers) {
      const preferred =
        last && acceptsType(last, type) && eligible?.(last) !== false ? this.prefer(last) : undefined;
      if (preferred === 'wait') return preferred;
      const worker =
        preferred ??
        subscriptions.choose(mailbox, type, this.hasCredit, eligible) ??
        partitions.of(mailbox)?.choose(type, eligible, now);
      if (worker && key !== undefined) affinity.remember(key, worker);
      // A worker of this tier may be about to lend its credit.
      if (worker || partitions.of(mailbox)?.isAwaiting) return worker;
    }
    return undefined;
  }

  /** Call after the worker has got the task. */
  delivered(slot: number, worker: Consumer, now: number): void {
    const { state, leaseTable, health } = this.options;
    if (state.tasks.flags[slot]! & Flag.suspect) leaseTable.startProbe(slot);
    const isTrial =
      health.of(worker) === 'outlier' && this.choice(slot, worker.mailbox, now).isSetAside(worker);
    health.delivered(slot, worker, isTrial);
  }

  /** A worker whose trial this task can be. It precedes the worker of the task's key, or recurring keys would allow no trial. */
  private trialWorker(slot: number, mailbox: number, [best]: Tiers, now: number): Consumer | undefined {
    if (!this.options.health.hasDueTrial(mailbox)) return undefined;
    return this.setAsideFor(slot, mailbox, now).find((worker) => best?.(worker));
  }

  /** The worker, if it can take a task now; `wait` if it has been asked for credit. */
  private prefer(worker: Consumer): Consumer | 'wait' | undefined {
    if (worker.free > 0 && this.hasCredit(worker)) return worker;
    return worker.borrower && this.options.partitions.of(worker.mailbox)!.prefer(worker.borrower);
  }

  private taskFacts(slot: number, now: number): TaskFacts {
    const { state, holds, delivery } = this.options;
    const { flags, accepted, notBefore, deadline } = state.tasks;
    const waitedMs = now - Math.max(accepted[slot]!, notBefore[slot]!);
    return {
      ...this.failures(slot),
      replayVersion: replayVersionOf(state.streams.get(slot)?.journal),
      isSuspect: (flags[slot]! & Flag.suspect) !== 0,
      isHeld: holds.triedBy(slot) !== undefined,
      // If the clock was set back, the wait has ended.
      waitedMs: waitedMs < 0 ? delivery.backoffMaxMs : waitedMs,
      deadlineInMs: flags[slot]! & Flag.deadline ? deadline[slot]! - now : Infinity,
      maxWaitMs: delivery.backoffMaxMs,
    };
  }

  private workers(slot: number, mailbox: number, now: number): Workers<Consumer> {
    const { state, subscriptions, holds, health, poisonDetector, clock } = this.options;
    const elapsed = clock.elapsed();
    const type = state.types.text(state.tasks.type[slot]!);
    const isSuspect = (state.tasks.flags[slot]! & Flag.suspect) !== 0;
    const [heldBy, failedBy] = [holds.triedBy(slot), health.failedBy(slot)];
    return {
      all: subscriptions.workers(mailbox),
      factsOf: (worker) => ({
        acceptsType: acceptsType(worker, type),
        replayVersion: worker.sink.replayVersion ?? 0,
        acceptsSuspects: !isSuspect || poisonDetector.accepts(worker.session, now),
        hasTried: heldBy?.has(worker) ?? failedBy?.includes(worker.session) ?? false,
        ...health.recordOf(worker, elapsed),
      }),
    };
  }

  private failures(slot: number): Failures {
    const { state, health, delivery } = this.options;
    const { kind, flags, attempts } = state.tasks;
    if (kind[slot] !== Kind.task)
      return { hasFailed: false, hasFailedRepeatedly: false, isLastAttempt: false };
    const journal = state.streams.get(slot)?.journal ?? NO_JOURNAL;
    const failedAttempts = failuresSinceProgress(attempts[slot]!, journal);
    const failedTries = health.failedTries(slot);
    // The loss of a worker is no such failure, or a poison task would seek out the workers that have run longest.
    const hasFailed =
      Boolean(health.failedBy(slot)?.length) || (failedAttempts > 0 && (flags[slot]! & Flag.lost) === 0);
    const { setAsideAfter } = delivery;
    return {
      hasFailed,
      hasFailedRepeatedly: hasFailed && setAsideAfter > 0 && failedAttempts + failedTries >= setAsideAfter,
      isLastAttempt:
        failedTries > 0 ||
        attemptsLeft(attempts[slot]!, this.options.attempts.maxAttemptsOf(slot), journal) <= 1,
    };
  }
}
