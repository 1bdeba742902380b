import { ChurnMap } from '../../std/collections/churn-map.ts';
import { backoff } from '../../std/backoff.ts';
import type { Clock, Random, Timer } from '../../std/clock.ts';
import { ERRORS, HubError } from '../../std/errors.ts';
import { PublishWriter, withDuplicateChecks } from '../../wire/native/frames/client-batch.ts';
import type { PublishAck } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { errorOfRefusal } from '../../wire/native/status.ts';
import { MAX_BATCH_SCHEDULES } from '../../wire/native/tasks/schedule.ts';
import type { Logger } from '../base/logger.ts';
import { isTemporary } from '../tasks/failures.ts';
import type { Durability, OutgoingTask } from '../tasks/messages.ts';
import { durabilityName } from '../tasks/messages.ts';
import type { SendBuffer } from '../connection/send-buffer.ts';
import type { ProxyCutDetector } from '../connection/proxy-cuts.ts';
import { LastingRefusals } from './lasting-refusals.ts';
import { Stopwatch } from './stopwatch.ts';

const SWEEP_MS = 500;
const RETRY = { initialMs: 100, maxMs: 5_000 };

/** Options of `Hub.publish`. */
export interface PublishOptions {
  /** The minimum durability. Default: whatever the broker provides. */
  readonly durability?: Durability | undefined;
}

/** An accepted task. */
export interface TaskHandle {
  readonly id: string;
  readonly mailbox: string;
  /** The failures that the stored task survives. */
  readonly durability: Durability;
  /** For a broadcast, how many mailboxes got a copy. */
  readonly recipients: number | undefined;
  /**
   * Whether the task was dropped because its id was already in use; always false for a generated id. Undefined if
   * unknown: the task had to be resent, is a broadcast, or the owner of its mailbox was unreachable.
   */
  readonly duplicate: boolean | undefined;
}

/** A more exact name for {@link TaskHandle}, which is plain data and has no methods. The Go SDK has the same name. */
export type Receipt = TaskHandle;

/** The outcome of one task of a batch. */
export interface PublishOutcome {
  readonly id: string;
  readonly mailbox: string;
  /** Why it was refused; undefined if it was accepted. */
  readonly error: HubError | undefined;
  /** Broadcasts: how many mailboxes got a copy. */
  readonly recipients: number | undefined;
  /** See {@link TaskHandle.duplicate}. Undefined if the task was refused. */
  readonly duplicate: boolean | undefined;
}

/** The outcome of a batch, in its order. */
export interface BatchOutcome {
  /** The failures that the accepted tasks survive. */
  readonly durability: Durability;
  readonly outcomes: readonly PublishOutcome[];
}

/** Limits of a {@link Publisher}. */
export interface PublisherLimits {
  /** Bytes of unacknowledged tasks above which publishing waits. */
  readonly unacknowledgedBytes: number;
  /** How long to wait for an acknowledgement, in milliseconds. */
  readonly timeoutMs: number;
}

/** Called with a temporary refusal; returns whether to publish the task again. */
export type RetryPredicate = (refusal: HubError) => boolean;

/** A task that was passed to `publish`, not to `publishBatch`. */
interface SingleTask {
  readonly task: OutgoingTask;
  readonly durability: number;
  readonly retry: RetryPredicate;
  deadline: number;
  attempts: number;
  /** Whether an earlier try may have been stored, so that the task could be a duplicate of itself. */
  mayBeStored: boolean;
  /** The last refusal. */
  refusal?: HubError;
  /** The sum of the pauses after refusals, in milliseconds. */
  waitedMs?: number;
  readonly resolve: (handle: TaskHandle) => void;
  readonly reject: (error: HubError) => void;
}

/** A batch that is not yet acknowledged. */
interface Batch {
  readonly part: Buffer;
  readonly deadline: number;
  /** Indexes of the tasks that the broker checks for duplicates, when the batch is sent for the first time. */
  readonly checks: readonly number[];
  /** Indexes of the other tasks with chosen ids. */
  readonly unchecked?: readonly number[];
  readonly acknowledged: (ack: PublishAck, wasResent: boolean) => void;
  readonly failed: (error: HubError) => void;
}

interface PendingBatch extends Batch {
  timesSent: number;
}

type Outcome = { -readonly [Key in keyof PublishOutcome]: PublishOutcome[Key] };

/**
 * Publishes tasks. Those published in one tick of the event loop leave as one batch. Batches are kept until the
 * broker has acknowledged them, and sent again in order on each new connection. Tasks have ids, so none is accepted
 * twice.
 */
export class Publisher {
  private readonly sendBuffer: SendBuffer;
  private readonly proxyCuts: ProxyCutDetector;
  private readonly clock: Clock;
  /** The time base of all deadlines. Each sweep reads it. */
  private readonly stopwatch: Stopwatch;
  private readonly random: Random;
  private readonly limits: PublisherLimits;
  private readonly lastingRefusals: LastingRefusals;
  private readonly writer = new PublishWriter();
  private readonly unacknowledged = new ChurnMap<number, PendingBatch>();
  private readonly retries = new Map<SingleTask, Timer>();
  private bytes = 0;
  private batch = 0;
  /** The tasks of the open batch; undefined if none is open. */
  private singles: SingleTask[] | undefined;
  private durability = 0;
  /** The deadline of the open batch: the latest deadline of its tasks. */
  private deadline = 0;
  private isPaused = false;
  private sweeper: Timer | undefined;
  /** Callers blocked by backpressure. Each removes itself from the queue when it continues. */
  private readonly queue: (() => void)[] = [];
  private idleWaiters: (() => void)[] = [];
  /** The largest task, in bytes. */
  taskBytes = Infinity;
  /** The most tasks in one batch. */
  batchTasks = 1000;

  constructor(
    sendBuffer: SendBuffer,
    proxyCuts: ProxyCutDetector,
    clock: Clock,
    random: Random,
    limits: PublisherLimits,
    logger: Logger,
  ) {
    this.sendBuffer = sendBuffer;
    this.proxyCuts = proxyCuts;
    this.clock = clock;
    this.stopwatch = new Stopwatch(clock);
    this.random = random;
    this.limits = limits;
    this.lastingRefusals = new LastingRefusals(clock, logger);
  }

  /** Whether all tasks have been accepted or refused. */
  get idle(): boolean {
    const { singles, unacknowledged, retries, queue } = this;
    return singles === undefined && unacknowledged.size === 0 && retries.size === 0 && queue.length === 0;
  }

  /**
   * Publishes a task. Temporary refusals are retried until the timeout, as long as `retry` returns true.
   *
   * @throws HubError with the code of the refusal, or `deadline` if there was no acknowledgement in time.
   */
  async publish(task: OutgoingTask, durability: number, retry: RetryPredicate): Promise<TaskHandle> {
    const deadline = this.stopwatch.read() + this.limits.timeoutMs;
    if (this.mustWait) {
      await this.waitForCapacity();
      this.queue.shift();
      if (this.stopwatch.read() >= deadline) {
        this.notifyWaiters();
        throw this.sendBuffer.ended ?? this.timeoutError();
      }
    }
    const handle = new Promise<TaskHandle>((resolve, reject) => {
      this.add({ task, durability, retry, deadline, attempts: 0, mayBeStored: false, resolve, reject });
    });
    this.notifyWaiters();
    return handle;
  }

  /**
   * Publishes tasks in as few batches as the limits allow. Never rejects, and retries nothing: errors are in the
   * outcomes.
   */
  async publishBatch(tasks: readonly OutgoingTask[], durability: number): Promise<BatchOutcome> {
    const outcomes = tasks.map(({ id, to }): Outcome => ({
      id,
      mailbox: to,
      error: undefined,
      recipients: undefined,
      duplicate: undefined,
    }));
    const acks: Promise<number>[] = [];
    for (let from = 0; from < tasks.length;) {
      if (this.mustWait) {
        await this.waitForCapacity();
        this.queue.shift();
      }
      this.closeBatch();
      const sent: Outcome[] = [];
      const checks: number[] = [];
      let schedules = 0;
      this.writer.open(++this.batch, durability);
      while (
        from < tasks.length &&
        sent.length < this.batchTasks &&
        schedules < MAX_BATCH_SCHEDULES &&
        this.writer.bytes < this.sendBuffer.batchBytes
      ) {
        const outcome = outcomes[from]!;
        const task = tasks[from++]!;
        if (this.writer.add(task, this.taskBytes)) {
          if (task.hasChosenId) checks.push(sent.length);
          if (task.repeat) schedules++;
          sent.push(outcome);
        } else outcome.error = this.tooLargeError();
      }
      const part = this.writer.take();
      if (sent.length > 0) acks.push(this.sendBatch(part, sent, checks));
      this.notifyWaiters();
    }
    const levels = await Promise.all(acks);
    // Ignore failed batches, which have level 0.
    const accepted = levels.filter((level) => level > 0);
    return { durability: durabilityName(Math.min(...accepted)), outcomes };
  }

  /** Sends the tasks that were collected in this tick. */
  flush(): void {
    this.closeBatch();
  }

  /** Holds tasks back until the next connection, because the broker is draining. */
  pause(): void {
    this.isPaused = true;
  }

  /** Called when a new connection is ready: sends all unacknowledged batches again. */
  onConnected(): void {
    this.isPaused = false;
    for (const batch of this.unacknowledged.values()) this.transmit(batch);
    if (this.singles !== undefined) this.sendBuffer.scheduleFlush();
  }

  acknowledged(ack: PublishAck): void {
    const number = Number(ack.batch);
    // A stopping broker refuses what arrives late. The whole batch is sent again on the next connection, including
    // tasks that were accepted.
    if (this.isPaused && ack.refused.some(({ code }) => code === ERRORS.unavailable.grpc)) return;
    const batch = this.forget(number);
    batch?.acknowledged(ack, batch.timesSent > 1);
    this.notifyWaiters();
  }

  /** Resolves when all tasks have been accepted or refused. */
  whenIdle(): Promise<void> {
    if (this.idle) return Promise.resolve();
    return new Promise((resolve) => this.idleWaiters.push(resolve));
  }

  /** Called when the session has ended: unanswered tasks fail with `error`. */
  onSessionEnd(error: HubError): void {
    this.closeBatch();
    for (const number of [...this.unacknowledged.keys()]) this.forget(number)?.failed(error);
    for (const [single, timer] of this.retries) {
      timer.cancel();
      single.reject(error);
    }
    this.retries.clear();
    this.sweeper?.cancel();
    this.notifyWaiters();
  }

  private add(single: SingleTask): void {
    const { ended } = this.sendBuffer;
    if (ended !== undefined) return single.reject(ended);
    // A retried task has an earlier deadline, and must not inherit that of the open batch.
    const isOld = single.deadline < this.deadline - SWEEP_MS;
    if (this.singles !== undefined && (this.durability !== single.durability || isOld || this.isBatchFull))
      this.closeBatch();
    if (this.singles === undefined) {
      this.singles = [];
      this.durability = single.durability;
      this.deadline = 0;
      this.writer.open(++this.batch, single.durability);
      this.sendBuffer.scheduleFlush();
      this.scheduleSweep();
    }
    this.deadline = Math.max(this.deadline, single.deadline);
    if (this.writer.add(single.task, this.taskBytes)) this.singles.push(single);
    else single.reject(this.tooLargeError());
  }

  private get isBatchFull(): boolean {
    return this.writer.count >= this.batchTasks || this.writer.bytes >= this.sendBuffer.batchBytes;
  }

  /** Sends the open batch of single tasks. */
  private closeBatch(): void {
    const { singles } = this;
    if (singles === undefined) return;
    this.singles = undefined;
    const part = this.writer.take();
    if (singles.length === 0) return;
    const checks: number[] = [];
    const unchecked: number[] = [];
    singles.forEach(({ task, mayBeStored }, index) => {
      if (task.hasChosenId) (mayBeStored ? unchecked : checks).push(index);
    });
    this.send({
      part,
      deadline: this.deadline,
      checks,
      unchecked,
      acknowledged: (ack, wasResent) => this.settleSingles(singles, ack, wasResent),
      failed: (error) => {
        for (const single of singles)
          single.reject(error.code === 'deadline' ? this.timeoutError(single.refusal) : error);
      },
    });
  }

  private settleSingles(singles: readonly SingleTask[], ack: PublishAck, wasResent: boolean): void {
    const duplicates = duplicatesIn(ack);
    const durability = durabilityName(ack.durability);
    const refused = new Map(ack.refused.map((refusal) => [refusal.index, refusal]));
    const recipients = new Map(ack.recipients.map(({ index, count }) => [index, count]));
    for (const [index, single] of singles.entries()) {
      const refusal = refused.get(index);
      if (refusal !== undefined) {
        const error = errorOfRefusal(refusal);
        // Only a refusal by a limit guarantees that the task was not written.
        single.mayBeStored ||= wasResent || error.code !== 'exhausted';
        this.refused(single, error);
      } else {
        const { id, to, hasChosenId } = single.task;
        const duplicate = hasChosenId ? duplicates.get(index) : false;
        single.resolve({ id, mailbox: to, durability, recipients: recipients.get(index), duplicate });
      }
    }
  }

  private refused(single: SingleTask, error: HubError): void {
    single.attempts++;
    single.refusal = error;
    const wait = error.retryAfterMs ?? backoff(single.attempts, RETRY, this.random.float());
    // A parent can't end without its sub-task, so a lack of room must not use its attempts.
    if (single.task.parent && error.code === 'exhausted')
      single.deadline = this.stopwatch.read() + wait + this.limits.timeoutMs;
    if (!isTemporary(error) || this.stopwatch.read() + wait > single.deadline || !single.retry(error)) {
      return single.reject(error);
    }
    single.waitedMs = (single.waitedMs ?? 0) + wait;
    this.lastingRefusals.retrying(error, single.waitedMs);
    const timer = this.clock.after(wait, () => {
      this.retries.delete(single);
      this.add(single);
    });
    this.retries.set(single, timer);
  }

  /**
   * Sends a batch, and fills in the outcome of each task. Resolves with the durability level, or 0 if the batch
   * failed.
   */
  private sendBatch(part: Buffer, outcomes: readonly Outcome[], checks: readonly number[]): Promise<number> {
    return new Promise((resolve) => {
      this.send({
        part,
        deadline: this.stopwatch.read() + this.limits.timeoutMs,
        checks,
        acknowledged: (ack) => {
          const duplicates = duplicatesIn(ack);
          for (const outcome of outcomes) outcome.duplicate = false;
          for (const index of checks) outcomes[index]!.duplicate = duplicates.get(index);
          for (const refusal of ack.refused) {
            const outcome = outcomes[refusal.index];
            if (outcome === undefined) continue;
            outcome.error = errorOfRefusal(refusal);
            outcome.duplicate = undefined;
          }
          for (const { index, count } of ack.recipients) {
            const outcome = outcomes[index];
            if (outcome) outcome.recipients = count;
          }
          resolve(ack.durability);
        },
        failed: (error) => {
          for (const outcome of outcomes) outcome.error = error;
          resolve(0);
        },
      });
    });
  }

  /** Sends the latest batch, and keeps it until it is acknowledged. */
  private send(batch: Batch): void {
    const { ended } = this.sendBuffer;
    if (ended !== undefined) return batch.failed(ended);
    const pending = { ...batch, timesSent: 0 };
    this.unacknowledged.set(this.batch, pending);
    this.bytes += batch.part.length;
    if (!this.isPaused && this.sendBuffer.connected) this.transmit(pending);
    this.scheduleSweep();
  }

  /** Only the first copy asks for duplicate checks: a later one may be a duplicate of the first. */
  private transmit(batch: PendingBatch): void {
    const { part, checks, unchecked = [] } = batch;
    const isFirst = batch.timesSent++ === 0;
    if (checks.length + unchecked.length === 0) this.sendBuffer.add(part);
    else if (isFirst) this.sendBuffer.add(withDuplicateChecks(part, checks, unchecked));
    else this.sendBuffer.add(withDuplicateChecks(part, [], [...checks, ...unchecked]));
  }

  private forget(number: number): PendingBatch | undefined {
    const batch = this.unacknowledged.get(number);
    if (batch === undefined) return undefined;
    this.unacknowledged.delete(number);
    this.bytes -= batch.part.length;
    return batch;
  }

  private scheduleSweep(): void {
    this.sweeper ??= this.clock.after(SWEEP_MS, () => this.sweep());
  }

  /** Fails the batches that have timed out. */
  private sweep(): void {
    this.sweeper = undefined;
    // While the connection is blocked, nothing else closes the open batch.
    this.closeBatch();
    const now = this.stopwatch.read();
    for (const [number, { deadline }] of this.unacknowledged) {
      if (deadline <= now) this.forget(number)?.failed(this.timeoutError());
    }
    this.scheduleSweep();
    this.notifyWaiters();
  }

  private notifyWaiters(): void {
    this.wakeNext();
    if (!this.idle) return;
    this.sweeper?.cancel();
    this.sweeper = undefined;
    const { idleWaiters } = this;
    this.idleWaiters = [];
    for (const resolve of idleWaiters) resolve();
  }

  private get isOverLimit(): boolean {
    return this.bytes > this.limits.unacknowledgedBytes && this.sendBuffer.ended === undefined;
  }

  private get mustWait(): boolean {
    return this.isOverLimit || this.queue.length > 0;
  }

  /**
   * Resolves when the caller may add tasks. The caller must then leave the queue, and call `notifyWaiters` after adding
   * them.
   */
  private waitForCapacity(): Promise<void> {
    return new Promise((resolve) => this.queue.push(resolve));
  }

  private wakeNext(): void {
    if (this.queue.length > 0 && !this.isOverLimit) this.queue[0]!();
  }

  private tooLargeError(): HubError {
    return new HubError(
      'invalid',
      `the task is larger than the ${this.taskBytes} bytes that the broker accepts; send its payload with upload()`,
      { field: 'task.payload', limit: 'limits.taskBytes' },
    );
  }

  private timeoutError(refusal?: HubError): HubError {
    const { timeoutMs } = this.limits;
    const cut = this.proxyCuts.causeWithin(timeoutMs);
    const cause = cut === undefined ? '' : ` (${cut})`;
    const why = refusal === undefined ? '' : `, and has refused it before (${refusal.message})`;
    return new HubError(
      'deadline',
      `the broker did not acknowledge the task within ${timeoutMs} ms${cause}${why}; ` +
        'it may have been accepted: publishing it again with the same id is safe',
    );
  }
}

/** Whether a task is a duplicate, by index. Tasks whose status is unknown are missing. */
function duplicatesIn({ duplicates, created }: PublishAck): ReadonlyMap<number, boolean> {
  const byIndex = new Map<number, boolean>();
  for (const index of duplicates) byIndex.set(index, true);
  for (const index of created) byIndex.set(index, false);
  return byIndex;
}
