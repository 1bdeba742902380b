import { performance } from 'node:perf_hooks';
import type { BatchWorker, Delivery, Hub } from '../../client/index.ts';
import { PRIORITIES } from '../../wire/native/tasks/task-options.ts';
import { replyMailbox } from '../../core/mailbox-name.ts';
import type { Clock } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import { retryable } from '../../std/errors.ts';
import { Scanner } from '../../wire/codec/scanner.ts';
import { Ledger } from './ledger.ts';
import type { BenchPlan } from './plan.ts';
import { due, dueAt, recipientOf } from './plan.ts';
import type { Stamp } from './stamp.ts';
import { readStamp, STAMP_BYTES, writeStamp } from './stamp.ts';
import type { Timeline } from './timeline.ts';
import type { Timings } from './timings.ts';

/** Task type of benchmarks. */
const TYPE = 'bench';
/** Batches in flight per publisher, if the rate is 0. */
const PIPELINE = 4;
/** How often publishers check which tasks are due. */
const PACE_MS = 1;
const RESULT_PAYLOAD = 7;
const TASK_PAYLOAD = 14;
/** Large, because results arrive in bursts and are consumed immediately. */
const RESULT_WINDOW = 4096;

/** The dependencies of a {@link Load}. */
export interface LoadOptions {
  readonly plan: BenchPlan;
  /** Prefix of the mailboxes, unique to this run. */
  readonly run: string;
  readonly hubs: readonly Hub[];
  readonly clock: Clock;
  readonly timings: Timings;
  readonly timeline: Timeline;
}

/**
 * Generates load with publishers and agents.
 *
 * With a rate, the load is open-loop: tasks are due at times that don't depend on the broker, and latencies count from
 * the due time, which avoids coordinated omission (https://www.scylladb.com/2021/04/22/on-coordinated-omission/). With
 * rate 0 the load is closed-loop: a publisher continues when fewer than `unfinished` tasks are in flight, and latencies
 * count from the publish.
 */
export class Load {
  readonly ledger: Ledger;
  private readonly parts: LoadOptions;
  private readonly sent: number[];
  private readonly scanner = new Scanner();
  private readonly workers: BatchWorker[] = [];
  private readonly waiters: (() => void)[] = [];
  /** The functions that end the running handlers. */
  private readonly handlers = new Set<() => void>();
  /** Whether handlers end early. Latencies are then too short, and are not recorded. */
  private isCutShort = false;
  private loopAfterWarmup = performance.eventLoopUtilization();
  private startMs = 0;
  /** Number of tasks that had ended when the warm-up was over. */
  private endedInWarmup = 0;
  private stopped = false;
  /** The first error that is not retryable. It stops the load. */
  private fatalError: HubError | undefined;
  /** Number of tasks that ended after the warm-up and before the load stopped. */
  measured = 0;
  /** Share of that time in which the event loop of this process was busy. */
  utilization = 0;

  constructor(parts: LoadOptions) {
    const { publishers, agents, results, mixedPriorities } = parts.plan;
    this.parts = parts;
    this.ledger = new Ledger(publishers, agents, results, mixedPriorities ? PRIORITIES.length : 1);
    this.sent = Array.from({ length: publishers }, () => 0);
  }

  /** Attaches the agents, and the publishers to their results. */
  async attach(): Promise<void> {
    const { plan, hubs } = this.parts;
    const attached: Promise<BatchWorker>[] = [];
    for (let agent = 0; agent < plan.agents; agent++) {
      const work = (deliveries: Delivery[], worker: BatchWorker): void =>
        this.work(agent, deliveries, worker);
      const options = { window: plan.window, agent: this.name('agent', agent) };
      attached.push(
        hubOf(hubs, agent).workBatch(this.name('mailbox', agent % plan.mailboxes), work, options),
      );
    }
    if (plan.results) {
      for (const [session, hub] of hubs.entries()) {
        const receiveResults = (deliveries: Delivery[], worker: BatchWorker): void =>
          this.receiveResults(session, deliveries, worker);
        attached.push(
          hub.workBatch(replyMailbox(this.name('publisher', session)), receiveResults, {
            window: RESULT_WINDOW,
          }),
        );
      }
    }
    this.workers.push(...(await Promise.all(attached)));
  }

  /**
   * Publishes for the planned time, then waits for the tasks in flight.
   *
   * @throws HubError if the broker refuses the tasks permanently, or the session has closed.
   */
  async run(): Promise<void> {
    const { plan, clock } = this.parts;
    this.startMs = clock.now();
    this.parts.timeline.begin(this.startMs);
    const length = plan.warmupMs + plan.durationMs;
    clock.after(plan.warmupMs, () => {
      this.parts.timings.begin();
      this.endedInWarmup = this.ledger.ended;
      this.loopAfterWarmup = performance.eventLoopUtilization();
    });
    const timer = clock.after(length, () => this.stop());
    await (plan.rate > 0 ? this.paced(length) : this.saturated());
    timer.cancel();
    if (this.fatalError !== undefined) throw this.fatalError;
    await this.awaitInFlight();
  }

  /** Stops publishing. */
  stop(): void {
    if (this.stopped) return;
    this.stopped = true;
    this.parts.timings.end();
    this.measured = this.ledger.ended - this.endedInWarmup;
    this.utilization = performance.eventLoopUtilization(this.loopAfterWarmup).utilization;
    this.wakePublishers();
  }

  /** Stops publishing, and ends handlers at once, so that the remaining tasks leave the broker soon. */
  interrupt(): void {
    this.stop();
    this.isCutShort = this.parts.plan.handlerMs > 0;
    for (const finish of this.handlers) finish();
  }

  /** Detaches all workers. */
  async detach(): Promise<void> {
    await Promise.all(this.workers.map((worker) => worker.close()));
  }

  // ── Publishers ───────────────────────────────────────────────────────────────────────────────

  private paced(length: number): Promise<void> {
    const { plan, clock } = this.parts;
    const pending = new Set<Promise<void>>();
    return new Promise((resolve) => {
      const tick = (): void => {
        const now = Math.min(clock.now() - this.startMs, length);
        for (const [publisher, sent] of this.sent.entries()) {
          for (let left = due(plan, publisher, now) - sent; left > 0; left -= plan.batch) {
            const batch = this.publish(publisher, Math.min(left, plan.batch)).finally(() =>
              pending.delete(batch),
            );
            pending.add(batch);
          }
        }
        if (this.stopped) void Promise.all(pending).then(() => resolve());
        else clock.after(PACE_MS, tick);
      };
      tick();
    });
  }

  private async saturated(): Promise<void> {
    const { plan } = this.parts;
    const publishLoop = async (publisher: number): Promise<void> => {
      while (!this.stopped) {
        if (this.ledger.inFlight >= plan.unfinished)
          await new Promise<void>((resolve) => this.waiters.push(resolve));
        else await this.publish(publisher, plan.batch);
      }
    };
    // The loops of one publisher are not adjacent, because their tasks would then share a frame.
    const length = PIPELINE * plan.publishers;
    await Promise.all(Array.from({ length }, (_, loop) => publishLoop(loop % plan.publishers)));
  }

  private async publish(publisher: number, tasks: number): Promise<void> {
    const { plan, hubs, clock, timings } = this.parts;
    const first = this.sent[publisher]!;
    this.sent[publisher] = first + tasks;
    this.ledger.send(tasks);
    const now = clock.now();
    const requester = plan.results ? this.name('publisher', publisher % hubs.length) : '';
    const inputs = Array.from({ length: tasks }, (_, index) => {
      const number = first + index;
      const payload = Buffer.alloc(this.payloadBytes(number));
      const dueMs = plan.rate > 0 ? this.startMs + dueAt(plan, publisher, number) : now;
      writeStamp(payload, publisher, number, dueMs);
      const to = this.name('mailbox', recipientOf(plan, publisher, number));
      const task = { to, type: TYPE, requester, payload };
      if (!plan.mixedPriorities) return task;
      return { ...task, priority: PRIORITIES[number % PRIORITIES.length]! };
    });
    const { outcomes } = await hubOf(hubs, publisher).publishBatch(inputs);
    const acked = clock.now();
    for (const [index, input] of inputs.entries()) {
      const number = first + index;
      const error = outcomes[index]?.error;
      if (error === undefined) {
        this.ledger.accept(publisher, number);
        timings.record('ack', acked, readStamp(input.payload, 0).dueMs);
      } else if (error.code === 'exhausted') this.ledger.refuse(publisher, number);
      else this.ledger.markUndecided(publisher, number);
      if (error !== undefined && !retryable(error)) this.fatalError ??= error;
    }
    if (this.fatalError !== undefined) this.stop();
  }

  /** Wakes only the publishers that may send, because thousands may wait. */
  private wakePublishers(): void {
    const { unfinished, batch } = this.parts.plan;
    const batches = this.stopped ? Infinity : Math.ceil((unfinished - this.ledger.inFlight) / batch);
    for (const run of this.waiters.splice(0, batches)) run();
  }

  /** Resolves when no tasks are in flight, or when tasks no longer end. */
  private async awaitInFlight(): Promise<void> {
    const { plan, clock } = this.parts;
    let { ended } = this.ledger;
    let endedAt = clock.now();
    while (this.ledger.inFlight > 0 && clock.now() <= endedAt + plan.handlerMs + plan.settleMs) {
      await sleep(clock, 20);
      if (this.ledger.ended > ended) endedAt = clock.now();
      ended = this.ledger.ended;
    }
  }

  // ── Agents ───────────────────────────────────────────────────────────────────────────────────

  private work(agent: number, deliveries: readonly Delivery[], worker: BatchWorker): void {
    const { plan, clock, timings, timeline } = this.parts;
    const now = clock.now();
    for (const delivery of deliveries) {
      const { frame, start, end } = delivery;
      const at = this.find(TASK_PAYLOAD, frame, start, end);
      const { publisher, number, dueMs } = readStamp(frame, at);
      this.ledger.deliver(publisher, number, agent);
      if (!this.isCutShort) timings.record('delivered', now, dueMs);
      if (!plan.results) {
        timeline.record(now, dueMs);
        continue;
      }
      const payload = frame.subarray(at, at + this.resultBytes(number));
      this.afterHandler(() => worker.complete(delivery, { payload, contentType: '', headers: undefined }));
    }
    if (!plan.results) {
      worker.settleAll(deliveries);
      this.wakePublishers();
    }
  }

  /** Uses a timer instead of an async handler, whose start the SDK would delay in a busy process. */
  private afterHandler(complete: () => void): void {
    const { plan, clock } = this.parts;
    if (plan.handlerMs === 0 || this.isCutShort) return complete();
    const finish = (): void => {
      timer.cancel();
      this.handlers.delete(finish);
      complete();
    };
    const timer = clock.after(plan.handlerMs, finish);
    this.handlers.add(finish);
  }

  private receiveResults(session: number, deliveries: readonly Delivery[], worker: BatchWorker): void {
    const { clock, timings, timeline } = this.parts;
    const now = clock.now();
    for (const delivery of deliveries) {
      const stamp = this.answerIn(delivery, session);
      if (stamp === undefined) {
        this.ledger.markWrong();
        continue;
      }
      this.ledger.complete(stamp.publisher, stamp.number);
      if (this.isCutShort) continue;
      timings.record('completed', now, stamp.dueMs);
      timeline.record(now, stamp.dueMs);
    }
    worker.settleAll(deliveries);
    this.wakePublishers();
  }

  /** The stamp of a result; undefined unless the result answers a task of this session. */
  private answerIn({ frame, start, end }: Delivery, session: number): Stamp | undefined {
    const at = this.find(RESULT_PAYLOAD, frame, start, end);
    const bytes = this.scanner.field === RESULT_PAYLOAD ? this.scanner.stop - at : 0;
    if (bytes < STAMP_BYTES) return undefined;
    const stamp = readStamp(frame, at);
    const { publisher, number } = stamp;
    const wasSent = publisher % this.parts.hubs.length === session && number < (this.sent[publisher] ?? 0);
    return wasSent && bytes === this.resultBytes(number) ? stamp : undefined;
  }

  /** Offset of a field's value in a message. */
  private find(field: number, frame: Uint8Array, start: number, end: number): number {
    const { scanner } = this;
    scanner.open(frame, start, end);
    while (scanner.next() && scanner.field !== field);
    return scanner.start;
  }

  private payloadBytes(task: number): number {
    const sizes = this.parts.plan.payloadBytes;
    return sizes[task % sizes.length]!;
  }

  private resultBytes(task: number): number {
    return this.parts.plan.mesh ? this.payloadBytes(task) : STAMP_BYTES;
  }

  private name(role: 'agent' | 'mailbox' | 'publisher', number: number): string {
    const { run, plan } = this.parts;
    return `${run}-${plan.mesh ? 'agent' : role}-${number}`;
  }
}

function hubOf(hubs: readonly Hub[], number: number): Hub {
  return hubs[number % hubs.length]!;
}
