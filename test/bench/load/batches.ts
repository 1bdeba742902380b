import type { Hub, TaskInput } from '../../../src/client/index.ts';
import { Broker, connect } from '../../../src/client/index.ts';
import { SettleWriter } from '../../../src/wire/native/frames/client-batch.ts';
import { MOVE, WORKER } from '../bare/method.ts';
import type { BatchShape, TaskKeys } from './bytes.ts';
import { BatchTemplate, settleFrame } from './bytes.ts';
import type { LoadResult, Span } from './meter.ts';
import { Meter } from './meter.ts';
import type { Access, SessionEvents } from './stream.ts';
import { ByteStream, FrameSession } from './stream.ts';

/** A closed loop of batches between publishers and workers, each with its own connection. */
export interface BatchLoad extends Span {
  readonly port: number;
  /** The port for each publisher; each gets a part of the mailboxes. Default: one publisher at `port`. */
  readonly publisherPorts?: readonly number[];
  /** The ports that the workers connect to, in turn. Default: all at `port`. */
  readonly workerPorts?: readonly number[];
  /** Tasks per batch. */
  readonly batch: number;
  /** The size of a complete serialized task, in bytes. */
  readonly taskBytes: number;
  /** The maximum number of batches in flight, from publish to acknowledged completion. */
  readonly outstanding: number;
  readonly mailboxes: readonly string[];
  /** `batch`: each batch goes to one mailbox, in turn; `task`: each task goes to the next mailbox. */
  readonly spread: 'batch' | 'task';
  /** Whether a requester receives and acknowledges a result of each task. */
  readonly results: boolean;
  /** The number of worker sessions, which divide the mailboxes among them. Default: one per port. */
  readonly workers?: number;
  /** The credentials of all sessions. Default: none. */
  readonly access?: Access | undefined;
  /** Through the SDK: whether each mailbox has its own connection, to the broker that owns it. */
  readonly atOwners?: boolean;
  /** The number of the first task. Numbers become ids, and so must not repeat at a broker. Default: 0. */
  readonly first?: number;
  /** The keys of the tasks, which then all go to the first mailbox. Default: none. */
  readonly keys?: KeySet | undefined;
}

/** Keys that tasks get round-robin: `<prefix>0`, `<prefix>1` … */
export interface KeySet {
  readonly field: keyof TaskKeys;
  readonly prefix: string;
  readonly count: number;
}

/** Loads a broker with prepared frames, so that the clients cost little more than gRPC itself. */
export async function nativeLoad(load: BatchLoad): Promise<LoadResult> {
  const { port, publisherPorts = [port], mailboxes, batch, outstanding, results, first = 0 } = load;
  const meter = new Meter(load);
  let sent = 0;
  let completed = 0;
  const templates = templatesOf(load);
  const pump = (): void => {
    while (!meter.over && sent - completed < outstanding * batch) {
      const number = sent / batch;
      const index = number % templates.length;
      const publisher = publishers[Math.floor((index * publishers.length) / templates.length)]!;
      publisher.write(templates[index]!.frame(number + 1, first + sent));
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
  const publishers = publisherPorts.map((each) => settling(each, ended, load.access));
  // Open the publishers first: workers on a backlog complete tasks before all of them are attached.
  for (const publisher of publishers)
    await publisher.open(results ? mailboxes.map((mailbox) => `reply:${requesterOf(mailbox)}`) : []);
  const workers = await work(load, results ? () => {} : ended);
  meter.start();
  pump();
  const done = await meter.done;
  // Otherwise the broker would redeliver the remaining tasks during the next measurement.
  await drained;
  for (const session of [...workers, ...publishers]) session.close();
  return done;
}

/** Opens sessions that complete every task in the mailboxes. */
async function work(
  { port, workerPorts = [port], mailboxes, workers = workerPorts.length, access }: BatchLoad,
  ended: (tasks: number) => void,
): Promise<FrameSession[]> {
  const sessions: FrameSession[] = [];
  const share = Math.ceil(mailboxes.length / workers);
  for (let from = 0; from < mailboxes.length; from += share) {
    const session = settling(workerPorts[sessions.length % workerPorts.length]!, ended, access);
    await session.open(mailboxes.slice(from, from + share));
    sessions.push(session);
  }
  return sessions;
}

/** A session that completes everything it gets, and calls `ended` when that is acknowledged. */
export function settling(
  port: number,
  ended: (tasks: number) => void,
  access?: Access,
  delivered?: () => void,
): FrameSession {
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
  const session = new FrameSession(port, events, access);
  return session;
}

/** Like {@link nativeLoad}, with the same number of bytes, against the bare server. */
export async function bareLoad(load: BatchLoad): Promise<LoadResult> {
  const { port, batch, outstanding } = load;
  const meter = new Meter(load);
  const template = templatesOf(load)[0]!;
  const settlement = settleFrame(batch);
  let sent = 0;
  let completed = 0;
  const pump = (): void => {
    while (!meter.over && sent - completed < outstanding * batch) {
      publisher.write(template.frame(sent / batch + 1, sent));
      sent += batch;
    }
  };
  const deliveryBytes = batch * load.taskBytes;
  const worker = new ByteStream(port, MOVE, (frame) => {
    if (frame.length > deliveryBytes) worker.write(settlement);
    else {
      completed += batch;
      meter.add(batch);
      pump();
    }
  });
  const publisher = new ByteStream(port, MOVE, () => {});
  worker.write(WORKER);
  await new Promise((resolve) => setTimeout(resolve, 200));
  meter.start();
  pump();
  const done = await meter.done;
  worker.close();
  publisher.close();
  return done;
}

/** Like {@link nativeLoad}, through the SDK's `publishBatch` and `workBatch`. */
export async function sdkLoad(load: BatchLoad): Promise<LoadResult> {
  const { port, mailboxes, batch, outstanding, taskBytes, keys } = load;
  const address = `127.0.0.1:${port}`;
  const [publisher, worker] = await Promise.all([connect({ address }), connect({ address })]);
  const atOwner = async (mailbox: string): Promise<Hub> => {
    const owner = await publisher.call(Broker.method.locate, { mailbox });
    return connect({ address: owner.address });
  };
  const owners = load.atOwners ? await Promise.all(mailboxes.map(atOwner)) : [];
  const meter = new Meter(load);
  const payload = Buffer.alloc(Math.max(1, taskBytes - SDK_ENVELOPE_BYTES), 'x');
  let sent = 0;
  let completed = 0;
  const pump = (): void => {
    while (!meter.over && sent - completed < outstanding * batch) {
      const index = (sent / batch) % mailboxes.length;
      const to = mailboxes[index]!;
      const hub = owners[index] ?? publisher;
      const task = (): TaskInput => ({ to, type: 'summarize', payload });
      const keyed =
        keys && ((_: unknown, at: number): TaskInput => ({ ...task(), ...keyOf(keys, sent + at) }));
      void hub.publishBatch(Array.from({ length: batch }, keyed ?? task));
      sent += batch;
    }
  };
  for (const [index, mailbox] of mailboxes.entries()) {
    await (owners[index] ?? worker).workBatch(
      mailbox,
      (deliveries, batchWorker) => {
        batchWorker.settleAll(deliveries);
        completed += deliveries.length;
        meter.add(deliveries.length);
        pump();
      },
      { window: 4096 },
    );
  }
  meter.start();
  pump();
  const done = await meter.done;
  await Promise.all([publisher, worker, ...owners].map((hub) => hub.close()));
  return done;
}

/** The size of a task with an SDK-generated id, without its payload. */
const SDK_ENVELOPE_BYTES = 48;

/** The parameters that determine the frames of a load. */
export type Shape = Pick<BatchLoad, 'batch' | 'taskBytes' | 'mailboxes' | 'spread' | 'results' | 'keys'>;

/** Templates for the batches, which are sent in turn. */
export function templatesOf({ batch, taskBytes, mailboxes, spread, results, keys }: Shape): BatchTemplate[] {
  const shape = (to: readonly string[]): BatchShape => ({
    tasks: batch,
    taskBytes,
    mailboxes: to,
    requester: results ? requesterOf(to[0]!) : '',
  });
  if (keys !== undefined) {
    return Array.from({ length: lcm(keys.count, batch) / batch }, (_, number) => {
      const keysAt = (index: number): TaskKeys => keyOf(keys, number * batch + index);
      return new BatchTemplate({ ...shape(mailboxes.slice(0, 1)), keysAt });
    });
  }
  if (spread === 'batch') return mailboxes.map((mailbox) => new BatchTemplate(shape([mailbox])));
  const templates: BatchTemplate[] = [];
  const shared = mailboxes.length < batch ? lcm(mailboxes.length, batch) : mailboxes.length;
  for (let first = 0; first < shared; first += batch) {
    const to = Array.from({ length: batch }, (_, index) => mailboxes[(first + index) % mailboxes.length]!);
    templates.push(new BatchTemplate(shape(to)));
  }
  return templates;
}

function keyOf({ field, prefix, count }: KeySet, task: number): TaskKeys {
  return { [field]: `${prefix}${task % count}` };
}

function lcm(a: number, b: number): number {
  let [x, y] = [a, b];
  while (y > 0) [x, y] = [y, x % y];
  return (a * b) / x;
}

function requesterOf(mailbox: string): string {
  return `asks-${mailbox}`;
}
