import { PendingReplies, type Awaited } from '../../core/shard/pending-replies.ts';
import { bareName } from '../../core/namespace.ts';
import type { DeathReason, ShardState } from '../../core/shard/state.ts';
import { Outcome } from '../../core/shard/state.ts';
import { Flag, Kind, MOST_DELIVERIES, State } from '../../core/shard/task-table.ts';
import type { Metrics, TaskTypeMetrics } from '../../obs/metrics.ts';
import type { Random } from '../../std/clock.ts';
import { backoff } from '../../std/backoff.ts';
import { clipped } from '../../std/errors.ts';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';
import { entryMaxAttempts } from '../../wire/records/entry.ts';
import { writeFailure } from '../../wire/records/failure-text.ts';
import { TaskState } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { OutboxMessageFields } from '../../wire/records/owner-record.ts';
import type { ResultPayload } from '../../wire/native/result.ts';
import { answerText } from '../../wire/native/result.ts';
import { endedState } from '../../wire/native/task-state.ts';
import { fieldsOf, recipientOf } from './task-fields.ts';
import type { LeaseTable } from './lease-table.ts';
import { PendingTransition, type Uncommitted } from './uncommitted.ts';
import type { Journal } from './journal.ts';
import type { OutboxWriter } from './outbox-writer.ts';
import type { WatchBuffer } from './watch-buffer.ts';
import type { Suspect, PoisonDetector } from './poison-detector.ts';

/** Defaults for tasks that don't set their own values. */
export interface DeliveryDefaults {
  readonly maxAttempts: number;
  readonly backoffInitialMs: number;
  readonly backoffMaxMs: number;
  /** The run-time limit of one attempt, in milliseconds; 0 means unlimited. */
  readonly maxRunMs: number;
}

/** The executor of a failed task, and what it returned. */
export interface Answer {
  readonly executor: string;
  readonly payload: ResultPayload | undefined;
  /** The stack trace of a failure. */
  readonly stack?: string;
}

const NOBODY: Answer = { executor: '', payload: undefined };

const LOST = 'its worker died, or lost its connection, while it had the task';

/** A task is not a suspect if its worker survived this long with it: a network failure is more likely. */
const HARMLESS_MS = 3_600_000;

/** Options of {@link Transitions}. */
export interface EndingsOptions {
  readonly state: ShardState;
  readonly journal: Journal;
  readonly parcels: OutboxWriter;
  readonly decisions: Uncommitted;
  readonly holders: LeaseTable;
  readonly trials: PoisonDetector;
  readonly recorder: WatchBuffer;
  readonly shard: number;
  readonly delivery: DeliveryDefaults;
  readonly metrics: Metrics;
  readonly random: Random;
}

/**
 * The transitions that end a delivery or a task: complete, retry, requeue, dead-letter, cancel. Each is written to the
 * journal in the same record as the result for the requester, so that a crash can't separate them.
 */
export class Transitions {
  private readonly options: EndingsOptions;
  /** The uncommitted pending replies, and the outcomes of uncommitted results for pending replies. */
  private readonly expected = new PendingReplies();
  private readonly answers = new Map<string, number>();
  /** The error of each task's last failed attempt, by order. Only for display, so it is not in the log. */
  private readonly failures = new BoundedCache<string>(1_000, (error) => 1 + error.length / 200);

  constructor(options: EndingsOptions) {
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
  succeed(slot: number, executor: string, answer: ResultPayload | undefined, now: number): void {
    const { state, holders, parcels } = this.options;
    const why = parcels.whyNotKept(slot, answer);
    if (why !== '') return this.deadLetter(slot, 'rejected', why, now, { executor, payload: answer });
    if (state.tasks.kind[slot] === Kind.task)
      this.completed(this.typeOf(slot), now, state.tasks.accepted[slot], holders.since(slot));
    this.finish(slot, Outcome.succeeded, executor, '', answer, now);
  }

  /** Cancels a task, and notifies its requester and its holder. Returns false if the task has already ended. */
  cancel(slot: number, reason: string, now: number): boolean {
    const { holders } = this.options;
    if (holders.isOver(slot)) return false;
    this.typeOf(slot).cancelled.add();
    holders.abort(slot, reason === '' ? 'cancelled' : `cancelled: ${clipped(reason)}`);
    this.finish(slot, Outcome.cancelled, '', reason, undefined, now);
    return true;
  }

  /** Finishes a task that only listeners received. If its requester wants a result, records a pending reply. */
  delivered(slot: number, now: number): void {
    const { state, journal } = this.options;
    if (state.tasks.flags[slot]! & Flag.answers && state.tasks.kind[slot] === Kind.task) {
      const facts = fieldsOf(state, slot);
      const { id, type } = facts;
      const mailbox = state.mailboxes.name(state.tasks.mailbox[slot]!);
      const times = { acceptedAt: state.tasks.accepted[slot]!, deliveredAt: now };
      const awaited = { mailbox, type, requester: recipientOf(state, slot, facts), ...times };
      journal.record.expect(id, mailbox, type, awaited.requester);
      this.expected.add(id, awaited);
      this.finishSilently(slot, Outcome.delivered, now);
      journal.after(() => this.expected.delete(id, mailbox));
    } else this.finishSilently(slot, Outcome.delivered, now);
  }

  /** The pending reply of a {@link delivered} task with this id, in this mailbox or in any. */
  awaited(id: string, mailbox?: string): Awaited | undefined {
    return this.awaitedWhere(id, (one) => mailbox === undefined || one === mailbox);
  }

  /** The latest pending reply with this id whose mailbox `matches`. */
  awaitedWhere(id: string, fits: (mailbox: string) => boolean): Awaited | undefined {
    const open = (mailbox: string): boolean => fits(mailbox) && !this.answers.has(`${id}\n${mailbox}`);
    return this.expected.find(id, open) ?? this.options.state.awaiting.find(id, open);
  }

  /** The latest task with this id that already has its result and whose mailbox `matches`. */
  answeredWhere(id: string, fits: (mailbox: string) => boolean): Awaited | undefined {
    const { awaiting, answered } = this.options.state;
    const coming = (mailbox: string): boolean => fits(mailbox) && this.answers.has(`${id}\n${mailbox}`);
    return this.expected.find(id, coming) ?? awaiting.find(id, coming) ?? answered.find(id, fits);
  }

  /** The outcome of an uncommitted result for a pending reply. */
  comingOutcome(id: string, mailbox: string): number | undefined {
    return this.answers.get(`${id}\n${mailbox}`);
  }

  /** The error of the task's last failed attempt; '' if there is none or it was evicted. */
  failureOf(slot: number): string {
    return this.failures.get(this.options.state.tasks.order[slot]!) ?? '';
  }

  /** Dead-letters a task whose deadline has passed. `isServed` says whether its mailbox has workers. */
  overdue(slot: number, isServed: boolean, now: number): void {
    const failure = this.failureOf(slot);
    const wait = isServed ? 'before it was delivered' : 'while nobody was there to work on it';
    const when = failure === '' ? wait : `after an attempt that failed: ${failure}`;
    this.expire(slot, 'deadline', `the deadline passed ${when}`, now);
  }

  /** Dead-letters an expired task, if it is still queued. */
  expire(slot: number, reason: 'deadline' | 'retention', error: string, now: number): void {
    const { state, decisions } = this.options;
    if (decisions.decided[slot] !== PendingTransition.nothing || state.tasks.state[slot] !== State.queued)
      return;
    this.deadLetter(slot, reason, error, now);
  }

  /**
   * Deletes a dead letter, a result or a queued task without notifying anybody. Returns false if it is leased or has a
   * pending transition.
   */
  purge(slot: number, now: number): boolean {
    const { state, decisions, journal } = this.options;
    const { tasks } = state;
    if (!state.isKept(slot)) return this.leave(slot, Outcome.cancelled, now);
    if (decisions.decided[slot] !== PendingTransition.nothing) return false;
    // A `drop` preserves the outcome of the task in the deduplication window.
    journal.record.drop(tasks.order[slot]!, tasks.tag[slot]!, slot);
    journal.touch();
    this.withhold(slot, PendingTransition.ending, now);
    return true;
  }

  /** Ends a task that was exported to another cluster and may be imported again. Returns false like {@link purge}. */
  markExported(slot: number, now: number): boolean {
    return this.leave(slot, Outcome.moved, now);
  }

  /** Deletes a dead letter or a result, and counts it against this `retention` setting. */
  discard(slot: number, setting: string, now: number): void {
    if (this.purge(slot, now)) this.options.metrics.discarded.of(`retention.${setting}`).add();
  }

  /**
   * Returns a dead letter to its mailbox. Returns false if the slot holds no dead letter, or the task has run out of
   * delivery numbers.
   */
  redrive(slot: number): boolean {
    const { state, decisions, journal } = this.options;
    const { tasks } = state;
    if (tasks.state[slot] !== State.dead || decisions.decided[slot] !== PendingTransition.nothing)
      return false;
    if (state.isKept(slot)) return false;
    if (tasks.deliveries[slot]! >= MOST_DELIVERIES) return false;
    decisions.decided[slot] = PendingTransition.returning;
    journal.record.revive(tasks.order[slot]!, tasks.tag[slot]!, slot);
    journal.touch();
    return true;
  }

  /** Ends an entry without sending a result: an acknowledged or expired result, or a purged task. */
  finishSilently(slot: number, outcome: number, now: number): void {
    const { state, journal, recorder } = this.options;
    journal.record.finish(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, outcome);
    journal.touch();
    recorder.record(slot, endedState(outcome));
    this.withhold(slot, PendingTransition.ending, now);
  }

  /**
   * Handles a failed or timed-out attempt: requeues the task with a back-off, or dead-letters it if its attempts are
   * exhausted.
   */
  retry(
    slot: number,
    error: string,
    retryAfterMs: number,
    now: number,
    by: Answer = NOBODY,
    marks = 0,
  ): void {
    const { state, holders, delivery, random } = this.options;
    const { tasks } = state;
    if (tasks.kind[slot] === Kind.result)
      return this.requeue(slot, now, now + (retryAfterMs || delivery.backoffInitialMs), true);
    const attempts = holders.attempts(slot) + 1;
    if (attempts >= this.mostAttempts(slot)) return this.deadLetter(slot, 'attempts', error, now, by);
    const initialMs = fieldsOf(state, slot).backoffMs || delivery.backoffInitialMs;
    const pause =
      retryAfterMs || backoff(attempts, { initialMs, maxMs: delivery.backoffMaxMs }, random.float());
    this.failures.set(tasks.order[slot]!, clipped(error));
    this.requeue(slot, now, now + pause, true, marks);
  }

  /**
   * Handles the loss of the task's worker. `culprit` is the task that crashed the worker, if known. The loss counts as
   * an attempt, unless another task is the culprit or earlier workers survived longer or shorter with this task. A task
   * that may have crashed two workers becomes a suspect, and so does one with a single attempt left.
   */
  lose(slot: number, killer: Suspect | undefined, now: number): void {
    const { state, holders, trials, shard } = this.options;
    const { tasks } = state;
    const flags = tasks.flags[slot]!;
    const livedMs = now - holders.since(slot);
    const task = { shard, order: tasks.order[slot]! };
    const isKiller = killer && killer.shard === shard && killer.order === task.order;
    const isAlike = killer ? undefined : trials.compare(task, livedMs, (flags & Flag.suspect) !== 0);
    const counts = (isKiller ?? isAlike) !== false;
    const most = this.mostAttempts(slot);
    const left = most - holders.attempts(slot) - (counts ? 1 : 0);
    const isSuspect = (isAlike ?? (flags & Flag.lost) !== 0) || left <= 1;
    const marks = isSuspect && livedMs < HARMLESS_MS ? Flag.lost | Flag.suspect : Flag.lost;
    // With `max_attempts = 1`, never redeliver, even if another task caused the crash.
    if (counts || most === 1 || tasks.kind[slot] !== Kind.task) this.retry(slot, LOST, 0, now, NOBODY, marks);
    else this.requeue(slot, now, 0, false, marks);
  }

  private mostAttempts(slot: number): number {
    const { state, delivery } = this.options;
    const { flags, batch, offset } = state.tasks;
    if (flags[slot]! & Flag.once) return 1;
    return entryMaxAttempts(state.batches.bytes(batch[slot]!), offset[slot]!) || delivery.maxAttempts;
  }

  /** Requeues the task, or dead-letters it if it has run out of delivery numbers. */
  requeue(slot: number, now: number, notBefore = 0, counts = false, marks = 0): void {
    const { state, journal, holders, recorder } = this.options;
    const deliveries = holders.delivery(slot);
    if (deliveries >= MOST_DELIVERIES)
      return this.deadLetter(slot, 'attempts', `it came back from ${MOST_DELIVERIES} deliveries`, now);
    const { order, tag } = state.tasks;
    journal.record.release(order[slot]!, tag[slot]!, slot, deliveries, notBefore, counts, marks);
    journal.touch();
    recorder.record(
      slot,
      notBefore > now ? TaskState.DELAYED : TaskState.QUEUED,
      counts ? this.failureOf(slot) : '',
    );
    this.withhold(slot, marks & Flag.lost ? PendingTransition.lost : PendingTransition.returning, now);
  }

  /** Dead-letters the task, and sends the failure to its requester. */
  deadLetter(slot: number, reason: DeathReason, error: string, now: number, by: Answer = NOBODY): void {
    const { state, journal, parcels, holders, recorder, metrics } = this.options;
    const { tasks } = state;
    if (tasks.kind[slot] === Kind.result) return this.finishSilently(slot, Outcome.expired, now);
    const expired = reason === 'deadline' || reason === 'retention';
    const outcome = expired ? Outcome.expired : Outcome.failed;
    if (tasks.flags[slot]! & Flag.once)
      return this.finish(slot, outcome, by.executor, error, by.payload, now);
    const counts = !expired;
    journal.record.kill(
      tasks.order[slot]!,
      tasks.tag[slot]!,
      slot,
      holders.delivery(slot),
      reason,
      failureText(error, by, by.executor || (holders.isHeld(slot) ? holders.executor(slot) : '')),
      counts,
    );
    const attempts = holders.attempts(slot) + (counts ? 1 : 0);
    parcels.answer(slot, outcome, by.executor, error, by.payload, now, attempts);
    journal.touch();
    recorder.record(slot, TaskState.DEAD, error, by.executor);
    this.withhold(slot, PendingTransition.ending, now);
    metrics.dead.of(reason).add();
    const type = this.typeOf(slot);
    if (expired) type.expired.add();
    else type.failed.add();
    type.dead.add();
  }

  /** Sends a result for a {@link pendingReply}. The result is final if `outcome` is not 0. */
  resolve(id: string, awaited: Awaited, outcome: number, result: Uint8Array, now: number): void {
    const { journal, parcels, metrics } = this.options;
    const { mailbox, type, requester, acceptedAt, deliveredAt } = awaited;
    const counted = metrics.taskTypes.of(type);
    if (outcome === Outcome.succeeded) this.completed(counted, now, acceptedAt, deliveredAt);
    else if (outcome === Outcome.failed) counted.failed.add();
    else if (outcome === Outcome.cancelled) counted.cancelled.add();
    const ends = outcome !== 0;
    if (ends) journal.record.resolved(id, mailbox, outcome);
    parcels.result(requester, type, result, now);
    journal.touch();
    if (!ends) return;
    const key = `${id}\n${mailbox}`;
    this.answers.set(key, outcome);
    journal.after(() => this.answers.delete(key));
  }

  /** Ends the task here with this outcome, and sends it to another shard in `message`. */
  send(slot: number, outcome: number, parcel: Omit<OutboxMessageFields, 'number'>, now: number): void {
    const { state, journal, parcels } = this.options;
    journal.record.finish(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, outcome);
    parcels.send(parcel, now);
    journal.touch();
    this.withhold(slot, PendingTransition.moving, now);
  }

  private leave(slot: number, outcome: number, now: number): boolean {
    const { decisions, holders } = this.options;
    if (holders.isHeld(slot) || decisions.decided[slot] !== PendingTransition.nothing) return false;
    this.finishSilently(slot, outcome, now);
    return true;
  }

  private finish(
    slot: number,
    outcome: number,
    executor: string,
    error: string,
    answer: ResultPayload | undefined,
    now: number,
  ): void {
    const { state, holders, journal, parcels, recorder } = this.options;
    journal.record.finish(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, outcome);
    parcels.answer(slot, outcome, executor, error, answer, now, holders.attempts(slot) + 1);
    journal.touch();
    recorder.record(slot, endedState(outcome), error, executor);
    this.withhold(slot, PendingTransition.ending, now);
  }

  /** Marks the transition as pending, so that the task is not delivered until the transition is committed. */
  private withhold(slot: number, decided: number, now: number): void {
    const { decisions, holders } = this.options;
    decisions.decided[slot] = decided;
    holders.letGo(slot, now);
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

/** The text of a dead letter. Its error includes the payload of the failure, if that is text. */
function failureText(error: string, { payload, stack = '' }: Answer, executor: string): string {
  const details = payload ? answerText(payload) : '';
  const message = [error, details].filter((part) => part !== '').join('\n');
  return writeFailure({ error: message, executor: bareName(executor), stack });
}
