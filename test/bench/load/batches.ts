import { SettleWriter } from '../../../src/wire/native/frames/client-batch.ts';
import type { BatchShape } from './bytes.ts';
import { BatchTemplate } from './bytes.ts';
import type { LoadResult, Span } from './meter.ts';
import { Meter } from './meter.ts';
import type { SessionEvents } from './stream.ts';
import { FrameSession } from './stream.ts';

/** A closed loop of batches between a publisher and a worker, each with its own connection. */
export interface BatchLoad extends Span {
  readonly port: number;
  /** The port of the worker. Default: `port`, which is that of the publisher. */
  readonly workerPort?: number;
  /** Tasks per batch. */
  readonly batch: number;
  /** The size of a complete serialized task, in bytes. */
  readonly taskBytes: number;
  /** The maximum number of batches in flight, from publish to acknowledged completion. */
  readonly outstanding: number;
  readonly mailboxes: readonly string[];
  /** `batch`: each batch goes to one mailbox, in turn; `task`: each task goes to the next mailbox. */
  readonly spread: 'batch' | 'task';
  /** The number of the first task. Numbers become ids, and so must not repeat at a broker. Default: 0. */
  readonly first?: number;
}

/** Loads a broker with prepared frames, so that the clients cost little more than gRPC itself. */
export async function nativeLoad(load: BatchLoad): Promise<LoadResult> {
  const { port, workerPort = port, mailboxes, batch, outstanding, first = 0 } = load;
  const meter = new Meter(load);
  let sent = 0;
  let completed = 0;
  const templates = templatesOf(load);
  const pump = (): void => {
    while (!meter.over && sent - completed < outstanding * batch) {
      const number = sent / batch;
      publisher.write(templates[number % templates.length]!.frame(number + 1, first + sent));
      sent += batch;
    }
  };
  const { promise: drained, resolve: drain } = Promise.withResolvers<void>();
  const ended = (tasks: number): void => {
    completed += tasks;
    meter.add(tasks);
    pump();
    if (meter.over && completed >= sent) drain();
  };
  const [publisher, worker] = [new FrameSession(port, {}), settling(workerPort, ended)];
  // Open the publisher first: a worker on a backlog completes tasks at once.
  await publisher.open([]);
  await worker.open(mailboxes);
  meter.start();
  pump();
  const done = await meter.done;
  // Otherwise the broker would redeliver the remaining tasks during the next measurement.
  await drained;
  for (const session of [worker, publisher]) session.close();
  return done;
}

/** A session that completes everything it gets, and calls `ended` when that is acknowledged. */
export function settling(port: number, ended: (tasks: number) => void, delivered?: () => void): FrameSession {
  const writer = new SettleWriter();
  const unacknowledged: number[] = [];
  let settles = 0;
  let open = false;
  const events: SessionEvents = {
    delivery({ bytes, leaseStart }) {
      delivered?.();
      if (!open) {
        writer.open(++settles);
        open = true;
      }
      writer.completed(bytes, leaseStart, undefined);
    },
    settled: () => ended(unacknowledged.shift() ?? 0),
    after() {
      if (!open) return;
      open = false;
      unacknowledged.push(writer.count);
      session.write(writer.take());
    },
  };
  const session = new FrameSession(port, events);
  return session;
}

/** The parameters that determine the frames of a load. */
export type Shape = Pick<BatchLoad, 'batch' | 'taskBytes' | 'mailboxes' | 'spread'>;

/** Templates for the batches, which are sent in turn. */
export function templatesOf({ batch, taskBytes, mailboxes, spread }: Shape): BatchTemplate[] {
  const shape = (to: readonly string[]): BatchShape => ({
    tasks: batch,
    taskBytes,
    mailboxes: to,
  });
  if (spread === 'batch') return mailboxes.map((mailbox) => new BatchTemplate(shape([mailbox])));
  const templates: BatchTemplate[] = [];
  const shared = mailboxes.length < batch ? lcm(mailboxes.length, batch) : mailboxes.length;
  for (let first = 0; first < shared; first += batch) {
    const to = Array.from({ length: batch }, (_, index) => mailboxes[(first + index) % mailboxes.length]!);
    templates.push(new BatchTemplate(shape(to)));
  }
  return templates;
}

function lcm(a: number, b: number): number {
  let [x, y] = [a, b];
  while (y > 0) [x, y] = [y, x % y];
  return (a * b) / x;
}
