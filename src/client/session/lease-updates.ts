import { ChurnMap } from '../../std/collections/churn-map.ts';
import { encodeFrame } from '../../wire/native/frames/client-frame.ts';
import { name, clampMs } from '../base/checks.ts';
import type { Delivery } from '../connection/delivery.ts';
import type { Logger } from '../base/logger.ts';
import { encodePayload } from '../values/payload.ts';
import type { SendBuffer } from '../connection/send-buffer.ts';

interface Update {
  readonly percent: number;
  readonly message: string;
  readonly payload: Uint8Array;
  readonly contentType: string;
}

/** Buffers progress reports and time limit extensions for running tasks. Only the latest report per tick is sent. */
export class LeaseUpdates {
  private readonly sendBuffer: SendBuffer;
  private readonly logger: Logger;
  private readonly updates = new ChurnMap<Delivery, Update>();
  private readonly extensions = new ChurnMap<Delivery, number>();

  /** The largest report, in bytes. */
  taskBytes = Infinity;

  constructor(sendBuffer: SendBuffer, logger: Logger) {
    this.sendBuffer = sendBuffer;
    this.logger = logger;
  }

  /**
   * Reports progress. Best effort: a report is dropped while there is no connection, and with a warning if it can't be
   * encoded or is too large. Never throws, because that would fail the task.
   */
  progress(
    delivery: Delivery,
    taskId: string | undefined,
    percent: number,
    message: string,
    data: unknown,
  ): void {
    if (!this.sendBuffer.connected) return;
    let update: Update;
    try {
      update = updateOf(percent, message, data);
    } catch (error) {
      return this.logger.warn({ err: error, task: taskId }, 'a progress report is not sent');
    }
    const { length } = update.payload;
    if (length > this.taskBytes) {
      const why = `a progress report of ${length} bytes is not sent; the limit is ${this.taskBytes}`;
      return this.logger.warn({ limit: 'limits.taskBytes', task: taskId }, why);
    }
    this.updates.set(delivery, update);
    this.sendBuffer.scheduleFlush();
  }

  /**
   * Extends the time of an attempt to `ms` milliseconds from now. Without a connection, the request waits for the
   * next one.
   */
  extend(delivery: Delivery, ms: number): void {
    this.extensions.set(delivery, clampMs(ms));
    this.sendBuffer.scheduleFlush();
  }

  /** Sends the progress reports. Called before settlements are sent, because the broker ignores later reports. */
  flushProgress(): void {
    let precedesSettlement = false;
    for (const [delivery, update] of this.updates) {
      if (!delivery.held && !delivery.settled) continue;
      this.sendBuffer.add(encodeFrame({ progress: [{ ...update, lease: delivery.leaseBytes }] }));
      precedesSettlement ||= delivery.settled;
    }
    this.updates.clear();
    if (precedesSettlement) this.sendBuffer.endFrame();
  }

  /** Sends the buffered reports and extensions. */
  flush(): void {
    this.flushProgress();
    for (const [delivery, runMs] of this.extensions) {
      if (delivery.held)
        this.sendBuffer.add(encodeFrame({ extend: [{ lease: delivery.leaseBytes, runMs }] }));
    }
    this.extensions.clear();
  }
}

/** @throws HubError `invalid` if `message` is not text, or `data` can't be written as JSON. */
function updateOf(percent: number, message: string, data: unknown): Update {
  const { payload, contentType } = encodePayload(data, 'progress.data');
  return {
    percent: Math.min(100, Math.max(0, Math.round(percent) || 0)),
    message: name(message, 'progress.message'),
    payload: typeof payload === 'string' ? Buffer.from(payload) : payload,
    contentType,
  };
}
