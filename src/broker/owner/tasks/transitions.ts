import type { DeadLetterReason, ShardState } from '../../../core/shard/state.ts';
import { Outcome } from '../../../core/shard/state.ts';
import { Flag, Kind, MAX_DELIVERIES, State } from '../../../core/shard/task-table.ts';
import type { Metrics, TaskTypeMetrics } from '../../../obs/metrics.ts';
import { truncateMessage } from '../../../std/errors.ts';
import { TaskState } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { ResultOutcome, ResultPayload } from '../../../wire/native/tasks/result.ts';
import { endedState } from '../../../wire/native/tasks/task-state.ts';
import type { FailedAttempt } from '../../../wire/records/failure-list.ts';
import { writeFailure } from '../../../wire/records/failure-text.ts';
import type { OutboxMessageFields } from '../../../wire/records/owner-record.ts';
import { addresseeOf } from '../base/task-fields.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { OutboxWriter } from '../log/outbox-writer.ts';
import { PendingTransition, type Uncommitted } from '../log/uncommitted.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { EventWriter } from '../streams/event-writer.ts';
import type { WatchBuffer } from '../streams/watch-buffer.ts';
import type { TreeWriter } from '../trees/tree-writer.ts';
import type { EndedTasks } from './ended-tasks.ts';
import type { Failure } from './failure.ts';
import { failedAttempt, failureText, NO_EXECUTOR } from './failure.ts';
import type { LostWork } from './lost-work.ts';

/** The trial runs of a held task reuse these delivery numbers, so that the task never runs out of them. */
const TRIAL_DELIVERIES = { first: 0x4000, last: 0x8000 } as const;

/** The error of a purged task. */
export const PURGED = 'the task was purged';

/** Options of {@link Transitions}. */
export interface TransitionsOptions {
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly outbox: OutboxWriter;
  readonly events: EventWriter;
  readonly endedTasks: EndedTasks;
  readonly lostWork: Pick<LostWork, 'add'>;
  readonly trees: TreeWriter;
  readonly uncommitted: Uncommitted;
  readonly leaseTable: LeaseTable;
  readonly watchBuffer: WatchBuffer;
  readonly metrics: Metrics;
}

/**
 * The transitions that end a delivery or a task: complete, requeue, suspend, dead-letter, cancel. Each is written to the
 * log in the same record as the result for the requester, so that a crash can't separate them.
 */
export class Transitions {
  private readonly options: TransitionsOptions;

  constructor(options: TransitionsOptions) {
    this.options = options;
  }

  /**
   * Completes the task. If a `keep_result` result is too large to keep, the task fails instead, so that the requester
   * learns of the problem now and not after a crash. The failure carries the payload.
   */
  succeed(slot: number, executor: string, output: ResultPayload | undefined, now: number): void {
    const { state, leaseTable, outbox, metrics } = this.options;
    const why = outbox.keepError(slot, output);
    if (why !== '')
      return this.deadLetter(slot, 'rejected', why, now, { executor, payload: output, publicError: why });
    if (state.tasks.kind[slot] === Kind.result) return this.received(slot, now);
    if (state.tasks.kind[slot] === Kind.task)
      countCompleted(metrics, this.typeOf(slot), now, state.tasks.accepted[slot], leaseTable.since(slot));
    this.finish(slot, Outcome.succeeded, executor, '', output, now);
  }

  /** Ends a task that only the listeners of sessions have received. They can't respond, so its result is empty. */
  consume(slot: number, executor: string, now: number): void {
    const { kind, flags } = this.options.state.tasks;
    if (kind[slot] === Kind.task && flags[slot]! & Flag.wantsResult)
      this.finish(slot, Outcome.delivered, executor, '', undefined, now);
    else this.finishSilently(slot, Outcome.delivered, now);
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

  /** Ends an entry without sending a result: an acknowledged or expired result, or a purged dead letter. */
  finishSilently(slot: number, outcome: number, now: number): void {
    const { state, logWriter, watchBuffer, endedTasks, leaseTable, outbox, trees } = this.options;
    const { tasks } = state;
    if (tasks.kind[slot] === Kind.task && tasks.state[slot] !== State.dead && outcome !== Outcome.moved) {
      const ended = this.outcomeOf(slot, outcome, '', '', now, leaseTable.attempts(slot));
      const report = trees.end(slot, ended);
      if (report) outbox.sendTreeMessage(report.destination, report.message, now);
      endedTasks.add(slot, ended, undefined, false);
    }
    logWriter.record.finish(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, outcome);
    const ledger = outcome === Outcome.moved ? undefined : trees.ledgerOfSurvivors(slot);
    if (ledger)
      outbox.keepTree(slot, ledger, this.outcomeOf(slot, outcome, '', '', now, 0), undefined, false);
    logWriter.touch();
    watchBuffer.record(slot, endedState(outcome));
    this.markPending(slot, PendingTransition.ending, now);
  }

  /**
   * Requeues the task, or dead-letters it if it has run out of delivery numbers. Its retention time starts again at
   * `notBefore`. Watchers get the `error` of an attempt that `counts`.
   */
  requeue(slot: number, now: number, notBefore = now, counts = false, addFlags = 0, error = ''): void {
    const { state, logWriter, leaseTable, watchBuffer, events } = this.options;
    let deliveries = leaseTable.delivery(slot);
    if (deliveries >= TRIAL_DELIVERIES.last && events.journalOf(slot).hold)
      deliveries = TRIAL_DELIVERIES.first;
    if (deliveries >= MAX_DELIVERIES)
      return this.deadLetter(slot, 'attempts', `it came back from ${MAX_DELIVERIES} deliveries`, now);
    const { order, tag } = state.tasks;
    logWriter.record.release(order[slot]!, tag[slot]!, slot, deliveries, notBefore, counts, addFlags);
    logWriter.touch();
    watchBuffer.record(slot, notBefore > now ? TaskState.DELAYED : TaskState.QUEUED, error);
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
    const attempt = failedAttempt(leaseTable, slot, error, now, by);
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

  /** Ends the task here with this outcome, and sends it to another shard in `message`. */
  migrate(slot: number, outcome: number, message: Omit<OutboxMessageFields, 'number'>, now: number): void {
    const { state, logWriter, outbox } = this.options;
    const { tasks } = state;
    // A continued sub-task may leave the record of its earlier run here, where its next end would not replace it.
    if (tasks.kind[slot] === Kind.task && tasks.flags[slot]! & Flag.child && tasks.state[slot] !== State.dead)
      this.options.endedTasks.dropRecordOf(slot);
    logWriter.record.finish(tasks.order[slot]!, tasks.tag[slot]!, slot, outcome);
    outbox.send(message, now);
    logWriter.touch();
    this.markPending(slot, PendingTransition.migrating, now);
  }

  /** Ends a result that has reached its requester. Nothing waits for that, so it needs no commit of its own. */
  private received(slot: number, now: number): void {
    const { order, tag } = this.options.state.tasks;
    this.options.logWriter.defer().finish(order[slot]!, tag[slot]!, slot, Outcome.succeeded);
    this.markPending(slot, PendingTransition.ending, now);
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
    if (ended) endedTasks.add(slot, ended, output, isPosted, failure, outbox.keepsOnlyCopy(slot, output));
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
      const ledger = trees.ledgerOfSurvivors(slot);
      if (ended && ledger) outbox.keepTree(slot, ledger, ended, output, true);
      else if (isPosted) outbox.keepResult(slot, ended, output);
      else if (ended) outbox.keepUnread(slot, ended, output);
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
  markPending(slot: number, transition: number, now: number): void {
    const { uncommitted, leaseTable } = this.options;
    uncommitted.begin(slot, transition);
    leaseTable.release(slot, now);
  }

  private typeOf(slot: number): TaskTypeMetrics {
    const { state, metrics } = this.options;
    return metrics.taskTypes.of(state.types.text(state.tasks.type[slot]!));
  }
}

/** Counts a completed task. Unknown times are 0. */
export function countCompleted(
  metrics: Metrics,
  type: TaskTypeMetrics,
  now: number,
  acceptedAt = 0,
  deliveredAt = 0,
): void {
  type.completed.add();
  if (deliveredAt > 0) type.duration.observe((now - deliveredAt) / 1000);
  if (acceptedAt > 0) metrics.endToEnd.observe((now - acceptedAt) / 1000);
}
