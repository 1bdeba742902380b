import { fromBinary } from '@bufbuild/protobuf';
import { replyMailbox } from '../../core/mailbox-name.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import { backoff } from '../../std/backoff.ts';
import type { HubError } from '../../std/errors.ts';
import { toHubError } from '../../std/errors.ts';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';
import { ResultSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { Attachment } from '../connection/attachments.ts';
import { Channel } from '../async/channel.ts';
import type { Delivery, Receiver } from '../connection/delivery.ts';
import type { TaskProgress } from '../tasks/messages.ts';
import { TaskResult } from '../tasks/messages.ts';
import type { Session } from '../session/session.ts';
import type { TaskHandle } from '../session/publisher.ts';

/** Initial window: results that may wait here until they are read. */
const WINDOW = 256;
/** Bytes of unread results that are kept here at most, besides those of one frame. */
const WAITING_BYTES = 16 * 1024 * 1024;
/** Backoff of results that are returned to the broker because the buffer is full. */
const OVERFLOW_BACKOFF = { initialMs: 2_000, maxMs: 600_000 };
/**
 * Backoff of results that belong to another session of the agent, so that they reach that session. {@link
 * LostResultDetector} waits longer than the maximum before it fails a request.
 */
const FOREIGN_BACKOFF = { initialMs: 250, maxMs: 20_000 };
/** How many ended requests are remembered, to recognize late and repeated results. */
const MAX_ENDED_REQUESTS = 10_000;
/** Progress reports that are kept for a slow reader. */
const MAX_BUFFERED_PROGRESS = 1_000;

/** A request that no longer waits. */
interface Settled {
  /** When its task ended, in Unix milliseconds; undefined if no result was delivered for it yet. */
  readonly finishedAtMs?: number;
  /** Resolves when the result of an abandoned request has arrived. */
  readonly dropped?: PromiseWithResolvers<void>;
}

/** A request that waits for its result. */
export interface Expectation {
  /** `isKept` says that a lookup has returned the result, so that it is the latest one. */
  readonly resolve: (result: TaskResult, isKept?: boolean) => void;
  readonly reject: (error: HubError) => void;
  /** Must not throw. */
  readonly onProgress: (progress: TaskProgress) => void;
  /** Until {@link Inbox.confirm}, a result with the request's id may be that of another task. */
  isTentative?: boolean;
}

/**
 * The results and progress reports of one requester. A result goes to the request that waits for it, or else to
 * readers of {@link results}. It is settled only when one of them has it, so none is lost.
 */
export class Inbox implements Receiver {
  readonly returns = false;
  private readonly session: Session;
  private readonly agent: string;
  private readonly isOwn: (taskId: string) => boolean;
  private readonly expected = new ChurnMap<string, readonly Expectation[]>();
  /** Requests that were resolved or abandoned, by key. */
  private readonly settled = new BoundedCache<Settled>(MAX_ENDED_REQUESTS);
  private readonly waiting: { readonly delivery: Delivery; readonly result: TaskResult }[] = [];
  /** Results that wait for the answer to the publish of a tentative request, by key. */
  private readonly undecided = new ChurnMap<string, readonly Delivery[]>();
  private readonly handedOut = new ChurnMap<TaskResult, Delivery>();
  private readonly resultReaders = new Set<Channel<TaskResult>>();
  private readonly progressReaders = new Set<ProgressReader>();
  private attachment: Attachment | undefined;
  private attached: Promise<void> | undefined;

  /** @param isOwn whether this connection has published the task with that id */
  constructor(session: Session, agent: string, isOwn: (taskId: string) => boolean) {
    this.session = session;
    this.agent = agent;
    this.isOwn = isOwn;
  }

  /** Subscribes to the results. Rejects with the broker's refusal. */
  open(): Promise<void> {
    if (this.attached === undefined) {
      const mailbox = replyMailbox(this.agent);
      const spec = { mailbox, window: WINDOW, types: [], listener: false, agent: this.agent };
      const { attachment, attached } = this.session.attachments.attach(spec, this);
      this.attachment = attachment;
      this.attached = attached;
      attached.catch(() => {
        this.attached = undefined;
      });
    }
    return this.attached;
  }

  /**
   * Registers a request for the next result of the task. Several requests can wait for the same result.
   *
   * @param claims whether to {@link claim} at once
   */
  expect(mailbox: string, taskId: string, expectation: Expectation, claims: boolean): void {
    const key = keyOf(mailbox, taskId);
    this.expected.set(key, [...this.waitingFor(key), expectation]);
    if (claims) this.claim(mailbox, taskId);
    this.makeRoom();
  }

  /** Call when the broker has accepted the task of a tentative request. */
  confirm(mailbox: string, taskId: string, expectation: Expectation): void {
    expectation.isTentative = false;
    this.decide(keyOf(mailbox, taskId));
  }

  /** Gives the task's results that have arrived before its request to that request. */
  claim(mailbox: string, taskId: string): void {
    for (const delivery of this.unreadOf(mailbox, taskId)) {
      this.remove(delivery);
      this.arrived(delivery);
    }
  }

  /**
   * Drops the task's unread results if a publish that has just begun creates the task. They belong to an earlier run under
   * the same id, as after the replay of a root with steps.
   */
  dropIfRecreated(mailbox: string, taskId: string, published: Promise<TaskHandle>): void {
    const earlier = this.unreadOf(mailbox, taskId);
    if (earlier.length === 0) return;
    const drop = ({ duplicate }: TaskHandle): void => {
      if (duplicate !== false) return;
      for (const delivery of earlier) if (this.remove(delivery)) this.session.settler.completed(delivery);
    };
    published.then(drop, () => {});
  }

  /**
   * Removes a request. If no other one waits for the same result, returns a promise that resolves when the result has
   * arrived and been dropped; otherwise `undefined`.
   */
  forget(mailbox: string, taskId: string, expectation: Expectation): Promise<void> | undefined {
    const key = keyOf(mailbox, taskId);
    const isLast = this.unexpect(key, expectation);
    const dropped = isLast ? (this.settled.get(key)?.dropped ?? Promise.withResolvers<void>()) : undefined;
    if (dropped) this.settled.set(key, { dropped });
    this.decide(key);
    return dropped?.promise;
  }

  /** Removes a request, and does not drop a later result with its id. */
  withdraw(mailbox: string, taskId: string, expectation: Expectation): void {
    const key = keyOf(mailbox, taskId);
    this.unexpect(key, expectation);
    this.decide(key);
  }

  /** Passes on the results that have waited for a tentative request. */
  private decide(key: string): void {
    const deliveries = this.undecided.get(key);
    if (deliveries === undefined) return;
    this.undecided.delete(key);
    this.deliver([...deliveries]);
  }

  /** Returns whether the request was the last one for its result. */
  private unexpect(key: string, expectation: Expectation): boolean {
    if (!this.waitingFor(key).includes(expectation)) return false;
    const others = this.waitingFor(key).filter((one) => one !== expectation);
    if (others.length > 0) this.expected.set(key, others);
    else this.expected.delete(key);
    return others.length === 0;
  }

  /** Gives a kept result to the requests that wait for it. If it is also delivered here, that one is dropped. */
  resolveKept(result: TaskResult): void {
    const key = keyOf(result.mailbox, result.taskId);
    for (const expectation of this.waitingFor(key)) {
      if (expectation.isTentative) continue;
      expectation.resolve(result, true);
      this.unexpect(key, expectation);
      this.settled.set(key, {});
    }
  }

  /** Results that no request waits for. If there are several readers, each result goes to one of them. */
  results(): Channel<TaskResult> {
    const channel = new Channel<TaskResult>(
      () => this.nextResult(),
      (result) => this.acknowledge(result),
      () => {
        this.resultReaders.delete(channel);
        this.detachIfIdle();
      },
    );
    this.resultReaders.add(channel);
    this.open().catch((error: unknown) => channel.stop(toHubError(error)));
    return channel;
  }

  /** Progress of the tasks that this connection has published. Every reader gets all reports. */
  progress(): Channel<TaskProgress> {
    const reader = new ProgressReader([], () => this.progressReaders.delete(reader));
    this.progressReaders.add(reader);
    return reader;
  }

  /** Detaches and returns true, unless the inbox has readers or pending requests. */
  detachIfUnused(): boolean {
    if (this.progressReaders.size > 0) return false;
    this.detachIfIdle();
    return this.attachment === undefined;
  }

  /** Called with each progress report. */
  progressed(progress: TaskProgress): void {
    const { mailbox, taskId } = progress;
    for (const { onProgress } of this.waitingFor(keyOf(mailbox, taskId))) onProgress(progress);
    for (const reader of this.progressReaders) reader.push(progress);
  }

  deliver(deliveries: Delivery[]): void {
    for (const delivery of deliveries) this.arrived(delivery);
    this.wakeReaders();
  }

  aborted(delivery: Delivery): void {
    this.remove(delivery);
  }

  lost(error: HubError): void {
    this.attached = undefined;
    for (const [key, expectations] of this.expected) {
      for (const { reject } of expectations) reject(error);
      this.settled.set(key, {});
    }
    this.expected.clear();
    this.undecided.clear();
    // If the program closed the connection itself, the loop just ends.
    const why = error.code === 'cancelled' ? undefined : error;
    for (const reader of [...this.resultReaders, ...this.progressReaders]) reader.stop(why);
  }

  private arrived(delivery: Delivery): void {
    const { settler } = this.session;
    let result: TaskResult;
    try {
      result = new TaskResult(
        fromBinary(ResultSchema, delivery.frame.subarray(delivery.start, delivery.end)),
        this.session.transfers,
      );
    } catch (error) {
      return settler.failed(delivery, toHubError(error).message, false, 0);
    }
    const key = keyOf(result.mailbox, result.taskId);
    // Agents on the event bus may send messages before the final result, which is what a request waits for.
    if (result.outcome === 'unknown' && (this.expected.has(key) || this.settled.get(key)))
      return settler.completed(delivery);
    if (this.waitingFor(key).some(({ isTentative }) => isTentative))
      return void this.undecided.set(key, [...(this.undecided.get(key) ?? []), delivery]);
    const { finishedAtMs } = result;
    const before = this.settled.get(key);
    for (const { resolve } of this.waitingFor(key)) resolve(result);
    // A replayed dead letter ends a second time, with a new result.
    if (this.expected.delete(key) || (before && (before.finishedAtMs ?? finishedAtMs) === finishedAtMs)) {
      this.settled.set(key, { finishedAtMs });
      settler.completed(delivery);
      before?.dropped?.resolve();
    } else if (this.resultReaders.size > 0 || this.isOwn(result.taskId))
      this.waiting.push({ delivery, result });
    else
      settler.failed(
        delivery,
        'this session has not requested the result',
        true,
        backoff(delivery.attempt, FOREIGN_BACKOFF, 0),
      );
  }

  /** Detaches when there are no readers or pending requests, so that other sessions of the agent get the results. */
  private detachIfIdle(): void {
    const { attachment, session } = this;
    if (attachment === undefined || this.resultReaders.size > 0 || this.expected.size > 0) return;
    session.attachments.detach(attachment);
    this.attachment = this.attached = undefined;
    for (const { delivery } of this.waiting.splice(0)) session.settler.released(delivery);
  }

  private unreadOf(mailbox: string, taskId: string): Delivery[] {
    return this.waiting
      .filter(({ result }) => result.taskId === taskId && result.mailbox === mailbox)
      .map(({ delivery }) => delivery);
  }

  /** Removes an unread result. Returns whether it was there. */
  private remove(delivery: Delivery): boolean {
    const index = this.waiting.findIndex((one) => one.delivery === delivery);
    if (index >= 0) this.waiting.splice(index, 1);
    return index >= 0;
  }

  private waitingFor(key: string): readonly Expectation[] {
    return this.expected.get(key) ?? [];
  }

  /** Hands waiting results to readers. */
  private wakeReaders(): void {
    for (const reader of this.resultReaders) {
      if (this.waiting.length === 0) return;
      reader.wake();
    }
    this.makeRoom();
  }

  /**
   * Makes sure that unread results neither fill the memory nor block those that requests wait for: widens the window, and
   * once it is at its maximum and full, returns the newer half of them to the broker for a while.
   */
  private makeRoom(): void {
    const { attachment, session, waiting } = this;
    if (attachment === undefined) return;
    const { window } = attachment.spec;
    const { maxWindow, settler } = session;
    const isAwaited = this.expected.size > 0;
    if (isAwaited && window < maxWindow && waiting.length * 2 >= window)
      session.attachments.resize(attachment, Math.min(window * 2, maxWindow));
    const isFull = isAwaited && window >= maxWindow && waiting.length + this.handedOut.size >= maxWindow;
    const bytes = waiting.reduce((sum, { delivery: { start, end } }) => sum + end - start, 0);
    if (!isFull && bytes <= WAITING_BYTES) return;
    for (const { delivery } of waiting.splice(waiting.length / 2))
      settler.failed(
        delivery,
        'the result has not been read yet',
        true,
        backoff(delivery.attempt, OVERFLOW_BACKOFF, 0),
      );
  }

  private nextResult(): TaskResult | undefined {
    const next = this.waiting.shift();
    if (next === undefined) return undefined;
    this.handedOut.set(next.result, next.delivery);
    return next.result;
  }

  private acknowledge(result: TaskResult): void {
    const delivery = this.handedOut.get(result);
    this.handedOut.delete(result);
    if (delivery !== undefined) this.session.settler.completed(delivery);
  }
}

/** Buffers the latest progress reports for a slow reader. */
class ProgressReader extends Channel<TaskProgress> {
  private readonly kept: TaskProgress[];

  constructor(kept: TaskProgress[], closed: () => void) {
    super(
      () => kept.shift(),
      () => {},
      closed,
    );
    this.kept = kept;
  }

  push(progress: TaskProgress): void {
    this.kept.push(progress);
    this.wake();
    if (this.kept.length > MAX_BUFFERED_PROGRESS) this.kept.shift();
  }
}

function keyOf(mailbox: string, taskId: string): string {
  return `${mailbox}\n${taskId}`;
}
