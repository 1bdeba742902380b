import { fromBinary } from '@bufbuild/protobuf';
import { parseMailbox } from '../../core/mailbox-name.ts';
import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import { toHubError } from '../../std/errors.ts';
import { ResultSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { TaskOutput } from '../../wire/native/frames/client-batch.ts';
import { payloadRefIn } from '../../wire/native/tasks/payload-ref.ts';
import { TaskReader } from '../../wire/native/tasks/task.ts';
import type { Attachment } from '../connection/attachments.ts';
import { checkHeaders } from '../base/checks.ts';
import { addCost } from '../session/cost.ts';
import type { Delivery, Receiver } from '../connection/delivery.ts';
import type { RetryLaterOptions } from '../tasks/failures.ts';
import { runCatching } from '../async/guarded.ts';
import { failureOf } from '../tasks/handler-error.ts';
import { graceOf } from './close-options.ts';
import type { Logger } from '../base/logger.ts';
import { MailboxHold } from './mailbox-hold.ts';
import { ReceivedTask, TaskResult } from '../tasks/messages.ts';
import type { Session } from '../session/session.ts';
import { StartGate } from './start-gate.ts';
import { withTimeout } from '../../std/timeout.ts';

const GRACE_MS = 30_000;
const UPLOAD_REFUSED =
  'the payload was uploaded; give workBatch the option largePayloads, and read it with open() of taskOf or resultOf';

interface BatchWorkerOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Whether the handler reads uploaded payloads. */
  readonly largePayloads: boolean;
}

/**
 * Receives the deliveries of one frame, undecoded. It must settle each of them, now or later. If it is async, `close`
 * waits for it.
 */
export type BatchHandler = (deliveries: Delivery[], worker: BatchWorker) => unknown;

/**
 * Works on raw bytes, with no decoding, promise or object per task beyond the delivery: for hundreds of thousands of
 * tasks per second.
 *
 * `delivery.frame` holds a serialized `agenthub.v1.Task` from `delivery.start` to `delivery.end`. `delivery.held`
 * turns false when the lease is lost; settle the delivery all the same, to free its slot in the broker's throttle.
 *
 * A task with an uploaded payload has `payload_ref` instead of `payload`. With the option `largePayloads`, the
 * handler reads it with `taskOf(delivery).open()`. Without it, the task fails permanently, and an uploaded result
 * stays in its mailbox.
 */
export class BatchWorker implements Receiver {
  readonly returns = true;
  readonly mailbox: string;
  /** Resolves after `close`. Rejects if the broker detaches the worker, or the session ends before that. */
  readonly closed: Promise<void>;
  private readonly end = Promise.withResolvers<void>();
  private readonly session: Session;
  private readonly handler: BatchHandler;
  private readonly clock: Clock;
  private readonly logger: Logger;
  /** Handlers that have not ended. */
  private readonly running = new Set<Promise<unknown>>();
  /** Batches whose handlers have not started. */
  private readonly queue: Delivery[][] = [];
  private readonly reader = new TaskReader();
  private readonly largePayloads: boolean;
  private readonly gate: StartGate;
  private readonly hold: MailboxHold;
  private attachment: Attachment | undefined;
  private closing = false;

  constructor(
    session: Session,
    mailbox: string,
    handler: BatchHandler,
    { clock, logger, largePayloads }: BatchWorkerOptions,
  ) {
    this.session = session;
    this.mailbox = mailbox;
    this.handler = handler;
    this.largePayloads = largePayloads;
    this.gate = new StartGate(session.pacer, clock, () => this.pump());
    this.hold = new MailboxHold(session.settler, () => this.releaseQueue());
    this.clock = clock;
    this.logger = logger;
    this.closed = this.end.promise;
    // Programs that ignore `closed` must not end with an unhandled rejection.
    this.closed.catch(() => {});
  }

  /** Subscribes. Rejects with the broker's refusal. */
  async attach(window: number, types: readonly string[], agent: string): Promise<void> {
    const spec = { mailbox: this.mailbox, window, types, listener: false, agent };
    const { attachment, attached } = this.session.attachments.attach(spec, this);
    this.attachment = attachment;
    await attached;
  }

  /** Decodes a task. */
  taskOf({ frame, start, end, acceptedAtMs }: Delivery): ReceivedTask {
    return new ReceivedTask(this.reader.read(frame, start, end), acceptedAtMs, this.session.transfers);
  }

  /** Decodes a delivery of a reply mailbox. */
  resultOf({ frame, start, end }: Delivery): TaskResult {
    return new TaskResult(fromBinary(ResultSchema, frame.subarray(start, end)), this.session.transfers);
  }

  /** Completes all deliveries with the same output. */
  settleAll(deliveries: readonly Delivery[], output?: TaskOutput): void {
    for (const delivery of deliveries) this.complete(delivery, output);
  }

  /** Completes one delivery. If the broker would refuse the result, the task fails permanently. */
  complete(delivery: Delivery, output?: TaskOutput): void {
    try {
      checkHeaders(output?.headers, 'result.headers');
      this.session.settler.completed(delivery, output);
    } catch (error) {
      this.fail(delivery, toHubError(error).message, false);
    }
  }

  /** Fails one attempt. @param retry false: the task becomes a dead letter at once. */
  fail(delivery: Delivery, error: string, retry = true, retryAfterMs = 0): void {
    this.session.settler.failed(delivery, error, retry, retryAfterMs);
  }

  /**
   * Requeues one delivery without using an attempt. With `holdMailbox`, batches whose handlers have not started are
   * requeued too; the rest of a started batch is up to its handler.
   *
   * @param afterMs minimum delay before it is redelivered
   */
  release(delivery: Delivery, afterMs = 0, options?: Pick<RetryLaterOptions, 'holdMailbox'>): void {
    if (options?.holdMailbox === true) this.hold.release(delivery, afterMs);
    else this.session.settler.released(delivery, afterMs);
  }

  /**
   * Reports what a delivery has really cost. Calls add up, and the settlement that follows carries the sum.
   *
   * @throws HubError `invalid` unless the cost is a whole number from 0 to 4,294,967,295.
   */
  reportCost(delivery: Delivery, cost: number): void {
    addCost(delivery, cost);
  }

  /**
   * Takes no more tasks, and lets running handlers finish, for at most `graceMs` (default: 30 s). Resolves when all
   * settlements are acknowledged, but at the latest after another `graceMs` or 30 s, whichever is longer.
   */
  async close(options: { readonly graceMs?: number | undefined } = {}): Promise<void> {
    const graceMs = graceOf(options, GRACE_MS, this.logger);
    this.closing = true;
    if (this.attachment !== undefined) this.session.attachments.detach(this.attachment);
    this.releaseQueue();
    await withTimeout(this.clock, graceMs, Promise.all(this.running));
    await this.session.settler.beforeClose(this.mailbox, graceMs);
    this.end.resolve();
  }

  deliver(deliveries: Delivery[]): void {
    const batch = this.largePayloads ? deliveries : this.failUploads(deliveries);
    if (batch.length > 0) this.queue.push(batch);
    if (this.hold.isPending) this.releaseQueue();
    else this.pump();
  }

  /** A handler that already has the delivery sees the abort in `delivery.held`. */
  aborted(delivery: Delivery): void {
    const batch = this.queue.find((deliveries) => deliveries.includes(delivery));
    if (batch === undefined) return;
    batch.splice(batch.indexOf(delivery), 1);
    if (batch.length === 0) this.queue.splice(this.queue.indexOf(batch), 1);
    this.session.settler.stopped(delivery);
  }

  lost(error: HubError): void {
    this.releaseQueue();
    if (!this.closing) this.end.reject(error);
  }

  /** Returns the other deliveries. A handler that parses tasks itself would take an upload for an empty payload. */
  private failUploads(deliveries: Delivery[]): Delivery[] {
    if (!deliveries.some(isUploaded)) return deliveries;
    // A result has no dead letter, so it must stay for a program that can read it.
    const areResults = parseMailbox(this.mailbox).kind === 'reply';
    if (areResults) this.logger.error({ mailbox: this.mailbox }, UPLOAD_REFUSED);
    for (const delivery of deliveries.filter(isUploaded)) this.fail(delivery, UPLOAD_REFUSED, areResults);
    return deliveries.filter((delivery) => !isUploaded(delivery));
  }

  private pump(): void {
    while (this.queue.length > 0 && this.gate.admit()) this.begin(this.queue.shift()!);
  }

  private begin(deliveries: Delivery[]): void {
    const { settler } = this.session;
    const ends = runCatching(
      () => this.handler(deliveries, this),
      (error) => {
        const failure = failureOf(error);
        const level = failure.kind === 'later' ? 'debug' : 'error';
        this.logger[level]({ err: error, mailbox: this.mailbox }, 'the handler of a batch has thrown');
        for (const delivery of deliveries) {
          if (failure.kind === 'later') this.release(delivery, failure.afterMs, failure);
          else settler.threw(delivery, failure);
        }
      },
    );
    if (ends === undefined) return;
    const finished = this.gate.suspended();
    this.running.add(ends);
    void ends.then(() => {
      this.running.delete(ends);
      for (const delivery of deliveries) settler.stopped(delivery);
      finished();
    });
  }

  private releaseQueue(): void {
    for (const delivery of this.queue.splice(0).flat()) this.release(delivery);
  }
}

function isUploaded({ frame, start, end }: Delivery): boolean {
  return payloadRefIn(frame, start, end) !== undefined;
}
