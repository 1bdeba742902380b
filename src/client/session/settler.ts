import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import { truncateMessage, HubError } from '../../std/errors.ts';
import type { Suspension, TaskOutput } from '../../wire/native/frames/client-batch.ts';
import { SettleWriter } from '../../wire/native/frames/client-batch.ts';
import type { ClientFrameVisitor, Ranges } from '../../wire/native/frames/client-frame.ts';
import { ClientFrameReader, encodeFrame, SettlementScan } from '../../wire/native/frames/client-frame.ts';
import type { SettleAck } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { errorOfRefusal } from '../../wire/native/status.ts';
import { clampMs } from '../base/checks.ts';
import type { Delivery, Leases } from '../connection/delivery.ts';
import { isTemporary } from '../tasks/failures.ts';
import type { Failure } from '../tasks/handler-error.ts';
import type { Logger } from '../base/logger.ts';
import type { LeaseUpdates } from './lease-updates.ts';
import type { SendBuffer } from '../connection/send-buffer.ts';

const RETRY_MS = 200;
/** Long enough to detect a frozen broker, and to resume at another one. */
const MIN_CLOSE_WAIT_MS = 30_000;
const FLUSH_ACKS = encodeFrame({ flushAcks: true });

/** A settlement that the broker has refused temporarily. */
interface Retry {
  readonly part: Buffer;
  readonly index: number;
  readonly timer: Timer;
}

/** A caller that waits for the acknowledgement of all batches up to one. */
interface AckWaiter {
  upTo: number;
  readonly resolve: () => void;
}

/**
 * Settles leases. All settlements of one tick of the event loop leave as one batch, which is kept until the broker
 * has acknowledged it, and sent again on each new connection.
 */
export class Settler {
  private readonly sendBuffer: SendBuffer;
  private readonly leases: Leases;
  private readonly leaseUpdates: LeaseUpdates;
  private readonly clock: Clock;
  private readonly logger: Logger;
  private readonly writer = new SettleWriter();
  private readonly unacknowledged = new ChurnMap<number, Buffer>();
  /** The callbacks of {@link threw}, by batch and index. */
  private readonly onExhausted = new ChurnMap<number, Map<number, () => void>>();
  private batch = 0;
  private opened = false;
  private readonly retries = new Set<Retry>();
  private waiting: AckWaiter[] = [];
  /** Aborted deliveries whose stop is not yet reported. */
  private readonly stops: Delivery[] = [];
  /** The most settlements in one batch. */
  limit = 1000;
  /** The largest result, in bytes. */
  taskBytes = Infinity;
  /** Whether the broker may delay its acks. That ends for good when a caller first waits for one. */
  acksMayWait = true;

  constructor(
    sendBuffer: SendBuffer,
    leases: Leases,
    leaseUpdates: LeaseUpdates,
    clock: Clock,
    logger: Logger,
  ) {
    this.sendBuffer = sendBuffer;
    this.leases = leases;
    this.leaseUpdates = leaseUpdates;
    this.clock = clock;
    this.logger = logger;
  }

  /** Whether all settlements are acknowledged. */
  get idle(): boolean {
    return !this.opened && this.unacknowledged.size === 0 && this.retries.size === 0;
  }

  /**
   * Completes a task, even if its lease was lost: the first completion of a task counts. Does nothing if the session
   * has ended.
   *
   * @throws HubError `invalid` if the output is too large for the broker.
   */
  completed(delivery: Delivery, output?: TaskOutput): void {
    if (delivery.lease < 0 || delivery.settled || this.sendBuffer.ended !== undefined) return;
    if (output !== undefined && output.payload.length > this.taskBytes) {
      throw new HubError(
        'invalid',
        `the result is larger than the ${this.taskBytes} bytes that the broker accepts; return it with upload()`,
        { field: 'result', limit: 'limits.taskBytes' },
      );
    }
    this.open();
    this.writer.completed(delivery.frame, delivery.lease, output, delivery);
    this.added(delivery);
  }

  /** Fails a task. If its lease is no longer held, only reports that the work has {@link stopped}. */
  failed(
    delivery: Delivery,
    error: string,
    canRetry: boolean,
    retryAfterMs: number,
    stack = '',
    isOutage = false,
    publicError = '',
  ): void {
    if (!delivery.held) return this.stopped(delivery);
    this.open();
    this.writer.failed(
      delivery.frame,
      delivery.lease,
      truncateMessage(error),
      canRetry,
      clampMs(retryAfterMs),
      stack,
      delivery,
      isOutage,
      truncateMessage(publicError),
    );
    this.added(delivery);
  }

  /**
   * Hands a task back, to be delivered again after `afterMs` at the earliest. If its lease is no longer held, only
   * reports that the work has {@link stopped}.
   */
  released(delivery: Delivery, afterMs = 0, holdMailbox = false, outage = ''): void {
    if (!delivery.held) return this.stopped(delivery);
    this.open();
    this.writer.released(
      delivery.frame,
      delivery.lease,
      clampMs(afterMs),
      holdMailbox,
      delivery,
      truncateMessage(outage),
    );
    this.added(delivery);
  }

  /** Like {@link released}, for a task whose journal the handler can't continue. */
  held(delivery: Delivery, afterMs: number, reason: string): void {
    if (!delivery.held) return this.stopped(delivery);
    this.open();
    const { frame, lease } = delivery;
    this.writer.released(frame, lease, clampMs(afterMs), false, delivery, '', truncateMessage(reason));
    this.added(delivery);
  }

  /** Suspends a task. If its lease is no longer held, only reports that the work has {@link stopped}. */
  suspended(delivery: Delivery, suspension: Suspension): void {
    if (!delivery.held) return this.stopped(delivery);
    this.open();
    this.writer.suspended(delivery.frame, delivery.lease, suspension, delivery);
    this.added(delivery);
  }

  /** Settles a task whose handler has thrown. `onExhausted` is called if that has used the task's last attempt. */
  threw(delivery: Delivery, failure: Failure, onExhausted?: () => void): void {
    if (failure.kind === 'later') return this.released(delivery, failure.afterMs);
    const { kind, text, stack, outageMs, publicError } = failure;
    if (onExhausted && delivery.held) this.watchNext(onExhausted);
    this.failed(
      delivery,
      text,
      kind === 'attempt',
      outageMs ?? 0,
      stack,
      outageMs !== undefined,
      publicError,
    );
  }

  /**
   * Tells the broker that the work on an aborted task has stopped, which frees its slot in the throttle. Does nothing
   * for other tasks. Best effort: the broker frees the slot after 10 s anyway.
   */
  stopped(delivery: Delivery): void {
    if (!delivery.awaitsStop || this.sendBuffer.ended !== undefined) return;
    delivery.awaitsStop = false;
    this.stops.push(delivery);
    this.sendBuffer.scheduleFlush();
  }

  /** Sends the settlements that were collected in this tick. */
  flush(): void {
    if (this.opened) {
      this.opened = false;
      const part = this.writer.take();
      this.unacknowledged.set(this.batch, part);
      this.leaseUpdates.flushProgress();
      this.sendBuffer.add(part);
    }
    if (this.sendBuffer.connected) this.flushStops();
  }

  /** Called when a new connection is ready: sends all unacknowledged batches again. */
  onConnected(): void {
    // The hello may have been sent before a caller began to wait.
    if (!this.acksMayWait) this.sendBuffer.add(FLUSH_ACKS);
    for (const part of this.unacknowledged.values()) this.sendBuffer.add(part);
    if (this.opened) this.sendBuffer.scheduleFlush();
  }

  acknowledged(ack: SettleAck): void {
    const batch = Number(ack.batch);
    const part = this.unacknowledged.get(batch);
    if (part === undefined) return;
    this.unacknowledged.delete(batch);
    const callbacks = this.onExhausted.get(batch);
    this.onExhausted.delete(batch);
    for (const refusal of ack.refused) {
      const error = errorOfRefusal(refusal);
      if (isTemporary(error))
        this.scheduleRetry(
          part,
          refusal.index,
          error.retryAfterMs ?? RETRY_MS,
          callbacks?.get(refusal.index),
        );
      // The result with its headers exceeds a limit, so a retry can't help. The broker still waits for a settlement, so
      // fail the task.
      else if (error.code === 'exhausted') this.failOversized(part, refusal.index, error.message);
      else this.logger.debug({ code: error.code, reason: error.message }, 'a settlement came too late');
    }
    this.settleWaiting();
    for (const index of ack.exhausted) callbacks?.get(index)?.();
  }

  /** Leases whose settlement is not yet acknowledged. */
  pending(): Uint8Array[] {
    this.flush();
    const leases: Uint8Array[] = [];
    const scan = new SettlementScan();
    const add = (bytes: Uint8Array, ranges: Ranges, index: number): void => {
      scan.read(bytes, ranges.start(index), ranges.end(index));
      leases.push(bytes.subarray(scan.leaseStart, scan.leaseEnd));
    };
    for (const part of this.unacknowledged.values()) {
      readBatch(part, (bytes, ranges) => {
        for (let index = 0; index < ranges.count; index++) add(bytes, ranges, index);
      });
    }
    for (const { part, index } of this.retries) readBatch(part, (bytes, ranges) => add(bytes, ranges, index));
    return leases;
  }

  /**
   * Resolves when all settlements made so far are acknowledged, or the session has ended. Later ones are not awaited,
   * because a busy connection is never idle.
   */
  whenAcknowledged(): Promise<void> {
    if (this.idle) return Promise.resolve();
    if (this.acksMayWait) this.sendBuffer.add(FLUSH_ACKS);
    this.acksMayWait = false;
    return new Promise((resolve) => this.waiting.push({ upTo: this.batch, resolve }));
  }

  /**
   * Like {@link whenAcknowledged}, for a closing worker: gives up with a warning after `graceMs` or 30 s, whichever is
   * longer. The settlements are still kept.
   */
  beforeClose(mailbox: string, graceMs: number): Promise<void> {
    const waitMs = Math.max(graceMs, MIN_CLOSE_WAIT_MS);
    return new Promise((resolve) => {
      const timer = this.clock.after(waitMs, () => {
        this.logger.warn(
          { mailbox, waitMs },
          'the worker closes without an acknowledgement of its last results, so their tasks may run again; check the connection to the broker',
        );
        resolve();
      });
      void this.whenAcknowledged().then(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  /** Called when the session has ended: drops all settlements. */
  onSessionEnd(): void {
    this.unacknowledged.clear();
    this.onExhausted.clear();
    this.stops.length = 0;
    if (this.opened) this.writer.take();
    this.opened = false;
    for (const { timer } of this.retries) timer.cancel();
    this.retries.clear();
    this.settleWaiting();
  }

  /** These batches are not kept: the broker's refusals are ignored, and the leases stay out of {@link pending}. */
  private flushStops(): void {
    const { stops, writer } = this;
    while (stops.length > 0) {
      writer.open(++this.batch);
      for (const delivery of stops.splice(0, this.limit))
        writer.released(delivery.frame, delivery.lease, 0, false, delivery);
      this.sendBuffer.add(writer.take());
    }
  }

  private open(): void {
    if (this.opened) return;
    this.opened = true;
    this.writer.open(++this.batch);
    this.sendBuffer.scheduleFlush();
  }

  /** Keeps the callback for the settlement that is written next. */
  private watchNext(onExhausted: () => void): void {
    this.open();
    const callbacks = this.onExhausted.get(this.batch) ?? new Map<number, () => void>();
    this.onExhausted.set(this.batch, callbacks.set(this.writer.count, onExhausted));
  }

  /** Opens a batch for a refused settlement, and makes the waiters wait for that batch, too. */
  private reopen(): void {
    this.open();
    for (const waiting of this.waiting) waiting.upTo = this.batch;
  }

  /** Marks a delivery as settled, once its settlement has been written without an error. */
  private added(delivery: Delivery): void {
    this.leases.remove(delivery);
    delivery.settled = true;
    // A late completion frees the slot, too.
    delivery.awaitsStop = false;
    this.flushIfFull();
  }

  private flushIfFull(): void {
    if (this.writer.count >= this.limit || this.writer.bytes >= this.sendBuffer.batchBytes) this.flush();
  }

  private scheduleRetry(part: Buffer, index: number, afterMs: number, onExhausted?: () => void): void {
    const timer = this.clock.after(afterMs, () => {
      this.retries.delete(retry);
      readBatch(part, (bytes, ranges) => {
        this.reopen();
        if (onExhausted) this.watchNext(onExhausted);
        this.writer.addSerialized(bytes, ranges.start(index), ranges.end(index));
        this.flushIfFull();
      });
    });
    const retry: Retry = { part, index, timer };
    this.retries.add(retry);
  }

  private failOversized(part: Buffer, index: number, error: string): void {
    const scan = new SettlementScan();
    readBatch(part, (bytes, ranges) => {
      scan.read(bytes, ranges.start(index), ranges.end(index));
      this.reopen();
      this.writer.failed(bytes, scan.leaseStart, error, false, 0, '', scan);
      this.flushIfFull();
    });
  }

  private settleWaiting(): void {
    if (this.retries.size > 0) return;
    const [oldest = this.opened ? this.batch : Infinity] = this.unacknowledged.keys();
    const { waiting } = this;
    this.waiting = waiting.filter(({ upTo }) => upTo >= oldest);
    for (const { upTo, resolve } of waiting) if (upTo < oldest) resolve();
  }
}

/** Visits the settlements of a batch written by {@link SettleWriter}. */
function readBatch(part: Buffer, visit: (bytes: Uint8Array, settlements: Ranges) => void): void {
  const visitor: Pick<ClientFrameVisitor, 'settle'> = {
    settle: (_batch, bytes, settlements) => visit(bytes, settlements),
  };
  new ClientFrameReader().read(part, visitor as ClientFrameVisitor);
}
