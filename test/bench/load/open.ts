import type { Histogram } from 'hdr-histogram-js';
import { build } from 'hdr-histogram-js';
import { SettleWriter } from '../../../src/wire/client-batch.ts';
import { MOVE, WORKER } from '../bare/method.ts';
import type { Shape } from './batches.ts';
import { templatesOf } from './batches.ts';
import { numberOf, settleFrame } from './bytes.ts';
import { sharedNow, startMetronome } from './metronome.ts';
import { ByteStream, FrameSession } from './stream.ts';

/** Batches that are sent at fixed times, whether the broker keeps up or not. */
export interface OpenLoad extends Shape {
  readonly port: number;
  readonly tasksPerSecond: number;
  readonly warmMs: number;
  readonly measureMs: number;
  readonly first: number;
}

/** Delays in milliseconds, from the time at which a task was due. */
export interface Delays {
  readonly count: number;
  readonly p50: number;
  readonly p90: number;
  readonly p99: number;
  readonly p999: number;
  readonly most: number;
}

/**
 * Sends batches at a fixed rate. Delays count from the time at which a batch was due, not from that at which it was
 * sent. So a stall counts for everything that should have been sent meanwhile
 * (https://www.scylladb.com/2021/04/22/on-coordinated-omission/).
 */
class Schedule {
  /** The number of batches. */
  readonly batches: number;
  private readonly everyMs: number;
  private readonly warm: number;
  private began = Infinity;

  constructor({ batch, tasksPerSecond, warmMs, measureMs }: OpenLoad) {
    this.everyMs = (batch / tasksPerSecond) * 1000;
    this.batches = Math.ceil((warmMs + measureMs) / this.everyMs);
    this.warm = Math.ceil(warmMs / this.everyMs);
  }

  async start(send: (index: number) => void): Promise<void> {
    let sent = 0;
    this.began = await startMetronome({ everyMs: this.everyMs, count: this.batches }, (due) => {
      while (sent <= due) send(sent++);
    });
  }

  /** Adds the delay of something that has just happened to that batch, unless it belongs to the warm-up. */
  note(delays: Histogram, index: number): void {
    if (index >= this.warm) delays.recordValue(Math.max(0, (sharedNow() - this.due(index)) * 1000));
  }

  private due(index: number): number {
    return this.began + index * this.everyMs;
  }
}

/** Publishes at a fixed rate, and completes whatever is delivered. */
export async function openLoad(load: OpenLoad): Promise<{ delivered: Delays; acknowledged: Delays }> {
  const { port, batch, mailboxes, first } = load;
  const schedule = new Schedule(load);
  const templates = templatesOf(load);
  const delivered = build({ numberOfSignificantValueDigits: 3 });
  const acknowledged = build({ numberOfSignificantValueDigits: 3 });
  let received = 0;
  const { promise, resolve } = Promise.withResolvers<void>();
  const settle = new SettleWriter();
  let settles = 0;
  let settled = 0;
  let open = false;
  const worker = new FrameSession(port, {
    delivery({ bytes, leaseStart, bodyStart }) {
      schedule.note(delivered, Math.floor((numberOf(bytes, bodyStart) - first) / batch));
      if (!open) settle.open(++settles);
      open = true;
      settle.completed(bytes, leaseStart, undefined);
      received++;
    },
    after() {
      if (open) worker.write(settle.take());
      open = false;
    },
    // Only then, or the broker would deliver the last tasks again during the next measurement.
    settled() {
      if (++settled === settles && received >= schedule.batches * batch) resolve();
    },
  });
  const publisher = new FrameSession(port, {
    published: (number) => schedule.note(acknowledged, number - 1),
  });
  await worker.open(mailboxes);
  await publisher.open([]);
  await schedule.start((index) =>
    publisher.write(templates[index % templates.length]!.frame(index + 1, first + index * batch)),
  );
  await promise;
  worker.close();
  publisher.close();
  return { delivered: delaysOf(delivered), acknowledged: delaysOf(acknowledged) };
}

/** The same number of bytes at the same times, through the bare peer, which reads nothing. */
export async function bareOpenLoad(load: OpenLoad): Promise<Delays> {
  const { port, batch, taskBytes } = load;
  const schedule = new Schedule(load);
  const template = templatesOf(load)[0]!;
  const settlement = settleFrame(batch);
  const delivered = build({ numberOfSignificantValueDigits: 3 });
  let received = 0;
  const { promise, resolve } = Promise.withResolvers<void>();
  const worker = new ByteStream(port, MOVE, (frame) => {
    if (frame.length <= batch * taskBytes) return;
    schedule.note(delivered, received);
    worker.write(settlement);
    if (++received === schedule.batches) resolve();
  });
  const publisher = new ByteStream(port, MOVE, () => {});
  worker.write(WORKER);
  await new Promise((done) => setTimeout(done, 200));
  await schedule.start((index) => publisher.write(template.frame(index + 1, index * batch)));
  await promise;
  worker.close();
  publisher.close();
  return delaysOf(delivered);
}

function delaysOf(histogram: Histogram): Delays {
  const at = (percentile: number): number => histogram.getValueAtPercentile(percentile) / 1000;
  return {
    count: histogram.totalCount,
    p50: at(50),
    p90: at(90),
    p99: at(99),
    p999: at(99.9),
    most: histogram.maxValue / 1000,
  };
}
