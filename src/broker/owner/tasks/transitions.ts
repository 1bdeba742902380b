import { EXPIRED } from '../../../core/requeue-cause.ts';
import { attemptsLeft, failuresSinceProgress, hasProgressed } from '../../../core/shard/journal-summary.ts';
import { PendingReplies, type PendingReply } from '../../../core/shard/pending-replies.ts';
import { bareName, isIn, WEBHOOKS_NAMESPACE } from '../../../core/namespace.ts';
import { withoutPartition } from '../../../core/placement/rules.ts';
import type { DeadLetterReason, ShardState } from '../../../core/shard/state.ts';
import { Outcome } from '../../../core/shard/state.ts';
import { Flag, Kind, MAX_DELIVERIES, State } from '../../../core/shard/task-table.ts';
import { decideLoss } from '../../../core/shard/worker-loss.ts';
import type { Metrics, TaskTypeMetrics } from '../../../obs/metrics.ts';
import type { Random } from '../../../std/clock.ts';
import { backoff } from '../../../std/backoff.ts';
import { truncateMessage } from '../../../std/errors.ts';
import { BoundedCache } from '../../../std/collections/bounded-cache.ts';
import { entryMaxAttempts } from '../../../wire/records/entry.ts';
import type { FailedAttempt } from '../../../wire/records/failure-list.ts';
import { writeFailure } from '../../../wire/records/failure-text.ts';
import { TaskState } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { OutboxMessageFields } from '../../../wire/records/owner-record.ts';
import type { ResultOutcome, ResultPayload } from '../../../wire/native/tasks/result.ts';
import { outputText } from '../../../wire/native/tasks/result.ts';
import { endedState } from '../../../wire/native/tasks/task-state.ts';
import { hasRunKey } from '../base/serial-key.ts';
import { addresseeOf, deadLetterOutcome, fieldsOf, recipientOf } from '../base/task-fields.ts';
import type { Outages, Postponement } from '../queues/outages.ts';
import { runCountersOf } from '../base/mailbox-labels.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import { PendingTransition, type Uncommitted } from '../log/uncommitted.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { OutboxWriter } from '../log/outbox-writer.ts';
import type { WatchBuffer } from '../streams/watch-buffer.ts';
import type { Suspect, PoisonDetector } from '../queues/poison-detector.ts';
import type { EndedTasks } from './ended-tasks.ts';
import type { Discard } from '../streams/entry-events.ts';
import type { EventWriter } from '../streams/event-writer.ts';
import type { Loss, LostWork } from './lost-work.ts';
import type { FailureWriter } from './failure-writer.ts';
import type { TreeWriter } from '../trees/tree-writer.ts';
import type { DeliveryDefaults } from '../base/delivery-defaults.ts';

/** How long a dead sub-task waits for the entry that replaces it, in milliseconds. */
const RESERVATION_MS = 60_000;

/** The trial runs of a held task reuse these delivery numbers, so that the task never runs out of them. */
const TRIAL_DELIVERIES = { first: 0x4000, last: 0x8000 } as const;

/** The executor of a failed task, and what it returned. */
export interface Failure {
  readonly executor: string;
  readonly payload: ResultPayload | undefined;
  /** The stack trace of a failure. */
  readonly stack?: string;
  /** See `agenthub.v1.Result.public_error`. */
  readonly publicError?: string;
}

const NO_EXECUTOR: Failure = { executor: '', payload: undefined };

const PURGED = 'the task was purged';
const WORKER_LOST = 'its worker died, or lost its connection, while it had the task';

/** Options of {@link Transitions}. */
export interface TransitionsOptions {
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly outbox: OutboxWriter;
  readonly events: EventWriter;
  readonly failures: Pick<FailureWriter, 'add'>;
  readonly endedTasks: EndedTasks;
  readonly lostWork: Pick<LostWork, 'add'>;
  readonly trees: TreeWriter;
  readonly uncommitted: Uncommitted;
  readonly leaseTable: LeaseTable;
  readonly outages: Outages;
  readonly poisonDetector: PoisonDetector;
  readonly watchBuffer: WatchBuffer;
  readonly shard: number;
  readonly delivery: DeliveryDefaults;
  readonly metrics: Metrics;
  readonly random: Random;
}

/**
 * The transitions that end a delivery or a task: complete, retry, requeue, suspend, dead-letter, cancel. Each is written to the
 * log in the same record as the result for the requester, so that a crash can't separate them.
 */
export class Transitions {
  private readonly options: TransitionsOptions;
  /** The uncommitted pending replies, and the outcomes of uncommitted results for pending replies. */
  private readonly uncommittedReplies = new PendingReplies();
  private readonly uncommittedOutcomes = new Map<string, number>();
  /** The error of each task's last failed attempt, by order. It explains waits and expiries, also without a history. */
  private readonly lastErrors = new BoundedCache<string>(1_000, (error) => 1 + error.length / 200);
  /** When each reservation ends, by order. See {@link reserve}. */
  private readonly reservations = new BoundedCache<number>(100_000);

  constructor(options: TransitionsOptions) {
    this.options = options;
  }

  /** Number of attempts of a task that does not set its own. */
  get defaultMaxAttempts(): number {
    return this.options.delivery.maxAttempts;
  }

  /**
   * Completes the task. If a `keep_result` result is too large to keep, the task fails instead, so that the requester
   * learns of the problem now and not after a crash. The failure carries the payload.
   */
  succeed(slot: number, executor: string, output: ResultPayload | undefined, now: number): void {
    const { state, leaseTable, outbox } = this.options;
    const why = outbox.keepError(slot, output);
    if (why !== '')
      return this.deadLetter(slot, 'rejected', why, now, { executor, payload: output, publicError: why });
    if (state.tasks.kind[slot] === Kind.task)
      this.completed(this.typeOf(slot), now, state.tasks.accepted[slot], leaseTable.since(slot));
    this.finish(slot, Outcome.succeeded, executor, '', output, now);
  }

  /** Cancels a task, and notifies its requester and its holder. Returns false if the task has already ended. */
  cancel(slot: number, reason: string, now: number): boolean {
    const { leaseTable } = this.options;
    if (leaseTable.hasEnded(slot)) return false;
    this.typeOf(slot).cancelled.add();
    leaseTable.abort(slot, reason === '' ? 'cancelled' : `cancelled: ${truncateMessage(reason)}`);
    this.finish(slot, Outcome.cancelled, '', reason, undefined, now);
    return true;
  }

  /** Ends a new task whose serial key is busy. It has no result and no record, because its publish is refused. */
  reject(slot: number, now: number): void {
    const { state, logWriter, watchBuffer } = this.options;
    logWriter.record.finish(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, Outcome.rejected);
    logWriter.touch();
    watchBuffer.record(slot, TaskState.CANCELLED, 'its serial key is busy');
    this.markPending(slot, PendingTransition.ending, now);
  }

  /** Finishes a task that only listeners received. If its requester wants a result, records a pending reply. */
  delivered(slot: number, now: number): void {
    const { state, logWriter } = this.options;
    if (state.tasks.flags[slot]! & Flag.wantsResult && state.tasks.kind[slot] === Kind.task) {
      const fields = fieldsOf(state, slot);
      const { id, type } = fields;
      const mailbox = state.mailboxes.name(state.tasks.mailbox[slot]!);
      const times = { acceptedAt: state.tasks.accepted[slot]!, deliveredAt: now };
      const pendingReply = { mailbox, type, requester: recipientOf(state, slot, fields), ...times };
      logWriter.record.expect(id, mailbox, type, pendingReply.requester);
      this.uncommittedReplies.add(id, pendingReply);
      this.finishSilently(slot, Outcome.delivered, now);
      logWriter.after(() => this.uncommittedReplies.delete(id, mailbox));
    } else this.finishSilently(slot, Outcome.delivered, now);
  }

  /** The pending reply of a {@link delivered} task with this id, in this mailbox or in any. */
  pendingReply(id: string, mailbox?: string): PendingReply | undefined {
    return this.findPendingReply(id, (one) => mailbox === undefined || one === mailbox);
  }

  /** The latest pending reply with this id whose mailbox `matches`. */
  findPendingReply(id: string, matches: (mailbox: string) => boolean): PendingReply | undefined {
    const open = (mailbox: string): boolean =>
      matches(mailbox) && !this.uncommittedOutcomes.has(`${id}\n${mailbox}`);
    return this.uncommittedReplies.find(id, open) ?? this.options.state.pendingReplies.find(id, open);
  }

  /** The latest task with this id that already has its result and whose mailbox `matches`. */
  findReplied(id: string, matches: (mailbox: string) => boolean): PendingReply | undefined {
    const { pendingReplies, repliedTasks } = this.options.state;
    const isUncommitted = (mailbox: string): boolean =>
      matches(mailbox) && this.uncommittedOutcomes.has(`${id}\n${mailbox}`);
    return (
      this.uncommittedReplies.find(id, isUncommitted) ??
      pendingReplies.find(id, isUncommitted) ??
      repliedTasks.find(id, matches)
    );
  }

  /** The outcome of an uncommitted result for a pending reply. */
  uncommittedOutcome(id: string, mailbox: string): number | undefined {
    return this.uncommittedOutcomes.get(`${id}\n${mailbox}`);
  }

  /** The error of the task's last failed attempt; '' if there is none or it was evicted. */
  failureOf(slot: number): string {
    const { state, outages } = this.options;
    return this.lastErrors.get(state.tasks.order[slot]!) ?? outages.of(slot)?.error ?? '';
  }

  /** Dead-letters a task whose deadline has passed. `isServed` says whether its mailbox has workers. */
  overdue(slot: number, isServed: boolean, now: number): void {
    if (this.options.state.tasks.state[slot] === State.suspended)
      return this.expire(slot, 'deadline', 'the deadline passed while the task waited for input', now);
    if (this.options.events.journalOf(slot).hold)
      return this.expire(slot, 'deadline', 'the deadline passed while the task was held', now);
    const failure = this.failureOf(slot);
    const wait = isServed ? 'before it was delivered' : 'while nobody was there to work on it';
    const when = failure === '' ? wait : `after an attempt that failed: ${failure}`;
    this.expire(slot, 'deadline', `the deadline passed ${when}`, now);
  }

  /** Dead-letters an expired task, if it is still queued or suspended. */
  expire(slot: number, reason: 'deadline' | 'retention', error: string, now: number): void {
    const { state, uncommitted } = this.options;
    const isWaiting = state.tasks.state[slot] === State.queued || state.tasks.state[slot] === State.suspended;
    if (isWaiting && uncommitted.transition[slot] === PendingTransition.none)
      this.deadLetter(slot, reason, error, now);
  }

  /**
   * Deletes a dead letter, a result or a waiting task without notifying anybody. A sub-task is cancelled instead, because
   * its parent may await it. Returns false if the entry is leased or reserved, or has a pending transition.
   */
  purge(slot: number, now: number): boolean {
    const { state, logWriter, outbox, watchBuffer } = this.options;
    const { tasks } = state;
    if (!this.isIdle(slot) || this.isReserved(slot, now)) return false;
    if (state.isKept(slot)) {
      // A `drop` preserves the outcome of the task in the deduplication window.
      logWriter.record.drop(tasks.order[slot]!, tasks.tag[slot]!, slot);
    } else if ((tasks.flags[slot]! & Flag.child) === 0) {
      this.finishSilently(slot, Outcome.cancelled, now);
      return true;
    } else {
      const failure = deadLetterOutcome(state, slot);
      if (!failure) return this.cancel(slot, PURGED, now);
      // Keep the failure: the parent's next attempt would have read it from the dead letter.
      logWriter.record.finish(tasks.order[slot]!, tasks.tag[slot]!, slot, failure.outcome);
      outbox.keepFailure(slot, failure);
      if (!state.isCutOff(slot)) watchBuffer.record(slot, TaskState.CANCELLED);
    }
    logWriter.touch();
    this.markPending(slot, PendingTransition.ending, now);
    return true;
  }

  /** Ends a task that was exported to another cluster and may be imported again. Returns false like {@link purge}. */
  markExported(slot: number, now: number): boolean {
    if (!this.isIdle(slot)) return false;
    this.finishSilently(slot, Outcome.moved, now);
    return true;
  }

  /**
   * Deletes a dead letter or a result, and counts it against the limit with this configuration key. The deletion is
   * reported as lost work, unless it `isRoutine`.
   */
  discard(slot: number, limit: string, now: number, isRoutine = false): void {
    const { state, metrics, lostWork } = this.options;
    if (!this.purge(slot, now)) return;
    if (isRoutine) return metrics.discarded.of(limit).add();
    lostWork.add(lossOf(state, slot), limit, state.mailboxes.name(state.tasks.mailbox[slot]!));
  }

  /**
   * Returns a dead letter to its mailbox. Returns false if the slot holds no dead letter, or the task has run out of
   * delivery numbers. `budget` replaces the task's budget.
   */
  redrive(slot: number, now: number, budget?: number, discards?: readonly Discard[]): boolean {
    const { state, uncommitted, logWriter, events, trees } = this.options;
    const { tasks } = state;
    if (tasks.state[slot] !== State.dead || uncommitted.transition[slot] !== PendingTransition.none)
      return false;
    if (state.isKept(slot) || state.isCutOff(slot) || this.isReserved(slot, now)) return false;
    if (tasks.deliveries[slot]! >= MAX_DELIVERIES) return false;
    uncommitted.begin(slot, PendingTransition.requeuing);
    events.restart(slot, now, discards);
    trees.warnIfLate(slot, now);
    this.dropRecordOf(slot);
    // The redrive itself marks only a task with a serial key of its own.
    if (hasRunKey(state, slot))
      logWriter.record.events(tasks.order[slot]!, tasks.tag[slot]!, slot, { serialFlags: Flag.replayed });
    logWriter.record.redrive(tasks.order[slot]!, tasks.tag[slot]!, slot);
    trees.replayed(slot, now, budget);
    logWriter.touch();
    return true;
  }

  /** Lets the id of an ended task be published again. Deletes its dead letter or kept result, if `slot` has one. */
  forget(partition: string, id: string, slot: number | undefined): void {
    const { state, logWriter, uncommitted } = this.options;
    this.dropPendingRecord(withoutPartition(partition), id);
    if (slot !== undefined && this.isIdle(slot)) {
      logWriter.record.finish(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, Outcome.rejected);
      uncommitted.begin(slot, PendingTransition.ending);
    } else logWriter.record.resolved(id, partition, Outcome.rejected);
    logWriter.touch();
  }

  /** Keeps a dead sub-task from a purge and a replay, after which its next run would be dropped as a duplicate. */
  reserve(slot: number, now: number): void {
    this.reservations.set(this.options.state.tasks.order[slot]!, now + RESERVATION_MS);
  }

  private isReserved(slot: number, now: number): boolean {
    return (this.reservations.get(this.options.state.tasks.order[slot]!) ?? 0) > now;
  }

  private dropRecordOf(slot: number): void {
    const { state } = this.options;
    this.dropPendingRecord(addresseeOf(state, slot), fieldsOf(state, slot).id);
  }

  /** Drops the unstored record of a task that runs again. Stored late, it could replace the record of the next end. */
  private dropPendingRecord(mailbox: string, id: string): void {
    const { state, logWriter } = this.options;
    const stale = state.records.get(mailbox, id);
    if (stale) logWriter.record.archived(stale.mailbox, stale.id, stale.sequence);
  }

  /** Ends an entry without sending a result: an acknowledged or expired result, or a purged task. */
  finishSilently(slot: number, outcome: number, now: number): void {
    const { state, logWriter, watchBuffer, endedTasks, leaseTable, outbox, trees } = this.options;
    const { tasks } = state;
    if (tasks.kind[slot] === Kind.task && tasks.state[slot] !== State.dead && outcome !== Outcome.moved) {
      const error = outcome === Outcome.cancelled ? PURGED : '';
      const ended = this.outcomeOf(slot, outcome, '', error, now, leaseTable.attempts(slot));
      const report = trees.end(slot, ended);
      if (report) outbox.sendTreeMessage(report.destination, report.message, now);
      endedTasks.add(slot, ended, undefined, false);
    }
    logWriter.record.finish(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, outcome);
    logWriter.touch();
    watchBuffer.record(slot, endedState(outcome));
    this.markPending(slot, PendingTransition.ending, now);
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
    const { state, leaseTable, events } = this.options;
    const { tasks } = state;
    if (tasks.kind[slot] === Kind.result)
      return this.requeue(slot, now, now + (retryAfterMs || this.options.delivery.backoffInitialMs), true);
    const attempts = leaseTable.attempts(slot) + 1;
    const journal = events.journalOf(slot);
    if (attemptsLeft(attempts, this.maxAttemptsOf(slot), journal) <= 0) {
      events.markLastAttempt(slot, by === NO_EXECUTOR);
      return this.deadLetter(slot, 'attempts', error, now, by);
    }
    events.endHold(slot);
    const pause = retryAfterMs || this.backoffOf(slot, failuresSinceProgress(attempts, journal));
    this.lastErrors.set(tasks.order[slot]!, truncateMessage(error));
    this.options.failures.add(slot, this.failedAttempt(slot, error, now, by));
    this.requeue(slot, now, now + pause, true, addFlags);
  }

  /** Like {@link retry}, for a run that has exceeded its time limit. */
  timedOut(slot: number, now: number): void {
    runCountersOf(this.options.metrics, this.options.state, slot)?.timeout.add();
    this.retry(slot, 'it ran longer than its max_run_ms', 0, now);
  }

  /** Like {@link retry}, for a task that has found a service unavailable. See `agenthub.v1.Failed.outage`. */
  postpone(slot: number, error: string, retryAfterMs: number, now: number, by: Failure): void {
    const { failures, delivery } = this.options;
    const postponement = this.countOutage(slot, error);
    const minMs = Math.min(retryAfterMs, delivery.maxOutageMs);
    if (!postponement || this.maxAttemptsOf(slot) === 1) return this.retry(slot, error, minMs, now, by);
    if (postponement.failures === 1) failures.add(slot, this.failedAttempt(slot, error, now, by));
    this.requeue(slot, now, now + Math.max(minMs, this.backoffOf(slot, postponement.failures)));
  }

  /** Counts the error of an unavailable service, which becomes the task's last error. */
  countOutage(slot: number, error: string): Postponement | undefined {
    const { state, outages, events } = this.options;
    events.endHold(slot);
    this.lastErrors.delete(state.tasks.order[slot]!);
    return outages.failed(slot, truncateMessage(error));
  }

  private backoffOf(slot: number, failures: number): number {
    const { state, delivery, random } = this.options;
    const initialMs = fieldsOf(state, slot).backoffMs || delivery.backoffInitialMs;
    return backoff(failures, { initialMs, maxMs: delivery.backoffMaxMs }, random.float());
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
    this.options.failures.add(slot, this.failedAttempt(slot, error, now, NO_EXECUTOR));
    this.requeue(slot, now, 0, false, addFlags);
  }

  /** Describes the failure of the current attempt. Call while its lease still exists. */
  private failedAttempt(slot: number, error: string, now: number, by: Failure): FailedAttempt {
    const { leaseTable } = this.options;
    const executor = bareName(by.executor || (leaseTable.isLeased(slot) ? leaseTable.executor(slot) : ''));
    return { attempt: leaseTable.attempts(slot) + 1, at: now, executor, error, stack: by.stack ?? '' };
  }

  /** The number of attempts of the task. */
  maxAttemptsOf(slot: number): number {
    const { state, delivery } = this.options;
    const { flags, batch, offset } = state.tasks;
    if (flags[slot]! & Flag.once) return 1;
    return entryMaxAttempts(state.batches.bytes(batch[slot]!), offset[slot]!) || delivery.maxAttempts;
  }

  /**
   * Requeues the task, or dead-letters it if it has run out of delivery numbers. Its retention time starts again at
   * `notBefore`.
   */
  requeue(slot: number, now: number, notBefore = now, counts = false, addFlags = 0): void {
    const { state, logWriter, leaseTable, watchBuffer, events } = this.options;
    let deliveries = leaseTable.delivery(slot);
    if (deliveries >= TRIAL_DELIVERIES.last && events.journalOf(slot).hold)
      deliveries = TRIAL_DELIVERIES.first;
    if (deliveries >= MAX_DELIVERIES)
      return this.deadLetter(slot, 'attempts', `it came back from ${MAX_DELIVERIES} deliveries`, now);
    const { order, tag } = state.tasks;
    logWriter.record.release(order[slot]!, tag[slot]!, slot, deliveries, notBefore, counts, addFlags);
    logWriter.touch();
    watchBuffer.record(
      slot,
      notBefore > now ? TaskState.DELAYED : TaskState.QUEUED,
      counts ? this.failureOf(slot) : '',
    );
    this.markPending(slot, addFlags & Flag.lost ? PendingTransition.lost : PendingTransition.requeuing, now);
  }

  /** Frees the task's lease without counting an attempt, until {@link resume}. Its question must have been written. */
  suspend(slot: number, now: number): void {
    const { state, logWriter, leaseTable, watchBuffer } = this.options;
    const deliveries = leaseTable.delivery(slot);
    if (deliveries >= MAX_DELIVERIES) return this.requeue(slot, now);
    logWriter.record.suspend(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, deliveries);
    logWriter.touch();
    watchBuffer.record(slot, TaskState.SUSPENDED);
    this.markPending(slot, PendingTransition.requeuing, now);
  }

  /** Requeues a suspended task. Its input must have been written. */
  resume(slot: number, now: number): void {
    const { state, logWriter, watchBuffer } = this.options;
    logWriter.record.resume(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot);
    logWriter.touch();
    watchBuffer.record(slot, TaskState.QUEUED);
    this.markPending(slot, PendingTransition.requeuing, now);
  }

  /** Dead-letters the task, and sends the failure to its requester. */
  deadLetter(
    slot: number,
    reason: DeadLetterReason,
    error: string,
    now: number,
    by: Failure = NO_EXECUTOR,
  ): void {
    const { state, logWriter, outbox, leaseTable, watchBuffer, endedTasks, trees, metrics } = this.options;
    const { tasks } = state;
    if (tasks.kind[slot] === Kind.result) return this.finishSilently(slot, Outcome.expired, now);
    this.options.events.endHold(slot);
    const expired = reason === 'deadline' || reason === 'retention';
    const outcome = expired ? Outcome.expired : Outcome.failed;
    const attempt = this.failedAttempt(slot, error, now, by);
    const failure = expired ? undefined : attempt;
    if (tasks.flags[slot]! & Flag.once) {
      // A copy leaves no dead letter.
      const mailbox = state.mailboxes.name(tasks.mailbox[slot]!);
      if (reason === 'retention')
        this.options.lostWork.add('copies of broadcasts', 'retention.taskMs', mailbox);
      return this.finish(slot, outcome, by.executor, error, by.payload, now, failure);
    }
    const counts = !expired;
    const attempts = leaseTable.attempts(slot) + (counts ? 1 : 0);
    const publicError = truncateMessage(by.publicError ?? '');
    const ended = { ...this.outcomeOf(slot, outcome, by.executor, error, now, attempts), publicError };
    const isPosted = outbox.sendResult(slot, ended, by.payload, trees.end(slot, ended));
    endedTasks.add(slot, ended, by.payload, isPosted, failure);
    logWriter.record.deadLetter(
      tasks.order[slot]!,
      tasks.tag[slot]!,
      slot,
      leaseTable.lastKnownDelivery(slot),
      reason,
      failureText(attempt, by),
      counts,
    );
    logWriter.touch();
    watchBuffer.record(slot, TaskState.DEAD, error, by.executor);
    this.markPending(slot, PendingTransition.ending, now);
    metrics.dead.of(reason).add();
    const type = this.typeOf(slot);
    if (expired) type.expired.add();
    else type.failed.add();
    type.dead.add();
  }

  /** Sends a result for a {@link pendingReply}. The result is final if `outcome` is not 0. */
  resolve(id: string, pendingReply: PendingReply, outcome: number, result: Uint8Array, now: number): void {
    const { logWriter, outbox, metrics } = this.options;
    const { mailbox, type, requester, acceptedAt, deliveredAt } = pendingReply;
    const counted = metrics.taskTypes.of(type);
    if (outcome === Outcome.succeeded) this.completed(counted, now, acceptedAt, deliveredAt);
    else if (outcome === Outcome.failed) counted.failed.add();
    else if (outcome === Outcome.cancelled) counted.cancelled.add();
    const ends = outcome !== 0;
    if (ends) logWriter.record.resolved(id, mailbox, outcome);
    outbox.sendEncodedResult(requester, type, result, now);
    logWriter.touch();
    if (!ends) return;
    const key = `${id}\n${mailbox}`;
    this.uncommittedOutcomes.set(key, outcome);
    logWriter.after(() => this.uncommittedOutcomes.delete(key));
  }

  /** Ends the task here with this outcome, and sends it to another shard in `message`. */
  migrate(slot: number, outcome: number, message: Omit<OutboxMessageFields, 'number'>, now: number): void {
    const { state, logWriter, outbox } = this.options;
    const { tasks } = state;
    // A continued sub-task may leave the record of its earlier run here, where its next end would not replace it.
    if (tasks.kind[slot] === Kind.task && tasks.flags[slot]! & Flag.child && tasks.state[slot] !== State.dead)
      this.dropRecordOf(slot);
    logWriter.record.finish(tasks.order[slot]!, tasks.tag[slot]!, slot, outcome);
    outbox.send(message, now);
    logWriter.touch();
    this.markPending(slot, PendingTransition.migrating, now);
  }

  private isIdle(slot: number): boolean {
    const { uncommitted, leaseTable } = this.options;
    return !leaseTable.isLeased(slot) && uncommitted.transition[slot] === PendingTransition.none;
  }

  private finish(
    slot: number,
    outcome: number,
    executor: string,
    error: string,
    output: ResultPayload | undefined,
    now: number,
    failure?: FailedAttempt,
  ): void {
    const { state, leaseTable, logWriter, outbox, watchBuffer, endedTasks, trees } = this.options;
    const { tasks } = state;
    const isWaiting =
      outcome === Outcome.cancelled && tasks.state[slot] === State.queued && !leaseTable.isLeased(slot);
    const ended =
      tasks.kind[slot] === Kind.task
        ? this.outcomeOf(slot, outcome, executor, error, now, leaseTable.attempts(slot) + (isWaiting ? 0 : 1))
        : undefined;
    const isPosted = ended !== undefined && outbox.sendResult(slot, ended, output, trees.end(slot, ended));
    if (ended) endedTasks.add(slot, ended, output, isPosted, failure);
    if (outcome === Outcome.cancelled && error !== PURGED && trees.mayContinue(slot)) {
      this.options.events.endHold(slot);
      const text = writeFailure({ error: truncateMessage(error), executor, stack: '' });
      const deliveries = leaseTable.lastKnownDelivery(slot);
      logWriter.record.deadLetter(
        tasks.order[slot]!,
        tasks.tag[slot]!,
        slot,
        deliveries,
        'cancelled',
        text,
        !isWaiting,
      );
    } else {
      logWriter.record.finish(tasks.order[slot]!, tasks.tag[slot]!, slot, outcome);
      if (isPosted) outbox.keepResult(slot, ended, output);
    }
    logWriter.touch();
    watchBuffer.record(slot, endedState(outcome), error, executor);
    this.markPending(slot, PendingTransition.ending, now);
  }

  private outcomeOf(
    slot: number,
    outcome: number,
    executor: string,
    error: string,
    now: number,
    attempts: number,
  ): ResultOutcome {
    const to = addresseeOf(this.options.state, slot);
    return { to, outcome, executor, error: truncateMessage(error), attempts, finishedAtMs: now };
  }

  /** Marks the transition as pending, so that the task is not delivered until the transition is committed. */
  private markPending(slot: number, transition: number, now: number): void {
    const { uncommitted, leaseTable } = this.options;
    uncommitted.begin(slot, transition);
    leaseTable.release(slot, now);
  }

  /** Counts a completed task. Unknown times are 0. */
  private completed(type: TaskTypeMetrics, now: number, acceptedAt = 0, deliveredAt = 0): void {
    type.completed.add();
    if (deliveredAt > 0) type.duration.observe((now - deliveredAt) / 1000);
    if (acceptedAt > 0) this.options.metrics.endToEnd.observe((now - acceptedAt) / 1000);
  }

  private typeOf(slot: number): TaskTypeMetrics {
    const { state, metrics } = this.options;
    return metrics.taskTypes.of(state.types.text(state.tasks.type[slot]!));
  }
}

/** What is lost with a dead letter or a result. */
function lossOf(state: ShardState, slot: number): Loss {
  if (state.tasks.kind[slot] !== Kind.result) return 'dead letters';
  return state.isKept(slot) ? 'kept results' : 'unread results';
}

/** The text of a dead letter. Its error includes the payload of the failure, if that is text. */
function failureText({ error, executor, stack }: FailedAttempt, { payload, publicError }: Failure): string {
  const details = payload ? outputText(payload) : '';
  const message = [error, details].filter((part) => part !== '').join('\n');
  return writeFailure({ error: message, executor, stack, publicError });
}
