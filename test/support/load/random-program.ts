import { PermanentError, RetryLater } from '../../../src/client/tasks/failures.ts';
import type { Hub } from '../../../src/client/hub/hub.ts';
import type { BatchWorker } from '../../../src/client/workers/batch-worker.ts';
import type { Listener } from '../../../src/client/workers/listener.ts';
import type { TaskInput } from '../../../src/client/tasks/messages.ts';
import type { TaskHandle } from '../../../src/client/session/publisher.ts';
import type { TaskContext } from '../../../src/client/job/task-context.ts';
import type { Worker } from '../../../src/client/workers/worker.ts';
import type { Clock, Timer } from '../../../src/std/clock.ts';
import { HubError } from '../../../src/std/errors.ts';
import { FaultyBroker } from '../brokers/faulty-broker.ts';
import { SeededRandom } from '../random.ts';

const MAILBOXES = ['a', 'b', 'c'];

/** A clock that tracks pending timers. */
class TimerTrackingClock implements Clock {
  readonly timers = new Map<Timer, string>();
  private readonly clock: Clock;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  now(): number {
    return this.clock.now();
  }

  elapsed(): number {
    return this.clock.elapsed();
  }

  soon(run: () => void): void {
    this.clock.soon(run);
  }

  after(ms: number, run: () => void): Timer {
    const timer = this.clock.after(ms, () => {
      this.timers.delete(watched);
      run();
    });
    const watched = {
      cancel: () => {
        this.timers.delete(watched);
        timer.cancel();
      },
    };
    this.timers.set(watched, new Error(`${ms} ms`).stack!);
    return watched;
  }
}

/** A program that calls the whole Hub API at random, against a {@link FaultyBroker}. */
export class RandomProgram {
  readonly broker: FaultyBroker;
  readonly faults: string[];
  private readonly random: SeededRandom;
  private readonly clock: TimerTrackingClock;
  private readonly pending = new Map<object, string>();
  private readonly workers: (Worker | BatchWorker)[] = [];
  private readonly closing = new Set<Worker | BatchWorker>();
  private readonly listeners: Listener[] = [];
  private readonly loops: AsyncIterableIterator<unknown>[] = [];
  private readonly ids: string[] = [];
  private hub!: Hub;

  constructor(seed: number) {
    this.random = new SeededRandom(seed);
    this.broker = new FaultyBroker(seed + 1_000_000);
    this.faults = this.broker.faults;
    this.clock = new TimerTrackingClock(this.broker.clock);
  }

  /** Returns the violations. */
  async run(): Promise<readonly string[]> {
    const { broker, random } = this;
    this.hub = broker.client({ clock: this.clock, agent: random.chance(0.8) ? 'planner' : '' });
    this.expect('open', this.hub.open());
    await broker.pass(1_000);
    broker.faultProbability = random.below(4) / 20;
    const steps = random.below(80);
    for (let step = 0; step < steps; step++) {
      this.act();
      if (random.chance(0.15)) broker.injectFault();
      if (random.chance(0.5)) await broker.pass(random.below(random.chance(0.1) ? 20_000 : 500));
      broker.deliver();
    }
    if (random.chance(0.5)) await this.rest();
    const closed = this.hub.close(random.chance(0.5) ? {} : { graceMs: random.below(3_000) });
    this.expect('close', closed);
    await this.passing(20_000);
    if (!this.isOver) this.faults.push('the hub is not closed');
    for (const timer of this.clock.timers.values()) this.faults.push(`timer left: ${timer}`);
    await this.passing(60_000);
    for (const what of this.pending.values()) this.faults.push(`never settled: ${what}`);
    return this.faults;
  }

  /** Without faults, and with workers for all mailboxes, everything that was started must finish. */
  private async rest(): Promise<void> {
    const { broker, hub } = this;
    broker.faultProbability = 0;
    if (this.isOver) return;
    await this.passing(30_000);
    for (const mailbox of MAILBOXES)
      this.expect(
        'work',
        hub.work(mailbox, () => 'done'),
      );
    await this.passing(300_000);
    if (this.isOver) return;
    for (const [key, what] of this.pending)
      if (!what.startsWith('loop') && !what.startsWith('closed')) {
        this.faults.push(`not settled at rest: ${what}`);
        this.pending.delete(key);
      }
    // Read the remaining results.
    const rest = hub.results('planner');
    this.expect('loop', this.read(rest, 0));
    await this.passing(30_000);
    for (const loop of [...this.loops, rest]) this.expect('return', Promise.resolve(loop.return?.()));
    await this.passing(30_000);
    const { inFlight = -1 } =
      broker.links.at(-1)!.frames.findLast(({ heartbeat }) => heartbeat)?.heartbeat ?? {};
    if (inFlight !== broker.inFlight) this.faults.push(`holds ${inFlight} leases, of ${broker.inFlight}`);
    if (inFlight !== 0) this.faults.push(`holds ${inFlight} leases at rest`);
    this.faults.push(...leaksIn(hub));
  }

  private get isOver(): boolean {
    return this.hub.state === 'closed';
  }

  private async passing(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += 1_000) {
      this.broker.deliver();
      await this.broker.pass(1_000);
    }
  }

  /** Performs one random operation. */
  private act(): void {
    const { hub, random, workers, listeners, loops, ids } = this;
    const mailbox = this.oneOf(MAILBOXES)!;
    // Sometimes repeat an earlier id.
    const id = (random.chance(0.1) && this.oneOf(ids)) || `t${ids.length}`;
    ids.push(id);
    const task = { to: mailbox, id: random.chance(0.5) ? id : '', payload: 'x' };
    const graceMs = random.chance(0.5) ? undefined : random.below(5_000);
    const request = (): void => this.request(task);
    const work = (): void => this.work(mailbox);
    const actions: readonly (() => void)[] = [
      request,
      request,
      request,
      work,
      work,
      () => this.workBatch(mailbox),
      () => this.expect('publish', this.accepted(hub.publish(task, { retry: random.chance(0.7) }))),
      () => this.expect('publishBatch', hub.publishBatch([task, { to: mailbox }, { to: 'b' }])),
      () => {
        const listener = hub.listen(mailbox, () => {});
        this.expect(
          'listen',
          listener.then((one) => listeners.push(one)),
        );
      },
      () => listeners.pop()?.close(),
      () => {
        const loop = random.chance(0.7) ? hub.results('planner') : hub.progress('planner');
        loops.push(loop);
        this.expect('loop', this.read(loop));
      },
      () => this.expect('return', Promise.resolve(loops.pop()?.return?.())),
      () => this.expect('cancel', hub.cancel({ id, mailbox: random.chance(0.5) ? mailbox : undefined })),
      () => this.expect('getTask', hub.getTask({ id })),
      () => {
        const worker = this.oneOf(workers);
        if (worker === undefined) return;
        this.closing.add(worker);
        this.expect('worker.close', worker.close({ graceMs }));
      },
      () => {
        if (random.chance(0.1)) this.expect('close', hub.close({ graceMs }));
      },
    ];
    this.oneOf(actions)!();
  }

  private request(task: TaskInput): void {
    const { hub, random, broker } = this;
    const aborter = new AbortController();
    if (random.chance(0.2)) broker.clock.after(random.below(10_000), () => aborter.abort());
    const timeoutMs = random.chance(0.3) ? random.below(20_000) : undefined;
    const result = hub.request(task, { signal: aborter.signal, timeoutMs, onProgress: () => {} });
    this.expect(
      'request',
      result.then(({ taskId }) => {
        if (!broker.hasSucceeded(taskId))
          this.faults.push('a request has the result of a task that has none');
      }),
    );
  }

  private async accepted(published: Promise<TaskHandle>): Promise<void> {
    const { id } = await published;
    if (!this.broker.hasTask(id))
      this.faults.push('a task was acknowledged, and the broker does not have it');
  }

  private workBatch(mailbox: string): void {
    const { random } = this;
    const worker = this.hub.workBatch(mailbox, async (deliveries, batches) => {
      if (random.chance(0.5)) await this.sleep(random.below(5_000));
      if (random.chance(0.1)) throw new Error('a mood');
      for (const delivery of deliveries) {
        if (random.chance(0.1)) batches.release(delivery, random.below(1_000));
        else if (random.chance(0.2)) batches.fail(delivery, 'a mood');
        else batches.complete(delivery);
      }
    });
    this.expect(
      'workBatch',
      worker.then((one) => this.began(one)),
    );
  }

  private async read(loop: AsyncIterableIterator<unknown>, slow = 0.2): Promise<void> {
    for await (const one of loop) {
      void one;
      if (this.random.chance(slow)) await this.sleep(this.random.below(5_000));
      if (this.random.chance(slow / 4)) return;
    }
  }

  private work(mailbox: string): void {
    const { random, hub } = this;
    const concurrency = 1 + random.below(4);
    const running = new Set<TaskContext>();
    let mine: Worker | undefined;
    const begin = (): void => {
      if (mine && this.closing.has(mine)) this.faults.push('a handler begins though its worker is closing');
      if (random.chance(0.1)) this.act();
    };
    const handler = async (_task: unknown, context: TaskContext): Promise<string> => {
      begin();
      running.add(context);
      if (running.size > concurrency) this.faults.push(`${running.size} handlers run, of ${concurrency}`);
      try {
        if (random.chance(0.3)) context.progress(random.below(100));
        if (random.chance(0.1)) context.extend(5_000);
        if (random.chance(0.7)) await this.sleep(random.below(8_000), context.signal);
        if (random.chance(0.1)) throw new Error('a mood');
        if (random.chance(0.05)) throw new PermanentError('a mood for ever');
        if (random.chance(0.1)) throw new RetryLater(random.below(2_000));
        return 'done';
      } finally {
        running.delete(context);
      }
    };
    const quick = (): string => {
      begin();
      return 'done';
    };
    const worker = random.chance(0.3)
      ? hub.work(mailbox, quick)
      : hub.work(mailbox, handler, { concurrency });
    this.expect(
      'work',
      worker.then((one) => this.began((mine = one))),
    );
  }

  private began(worker: Worker | BatchWorker): void {
    this.workers.push(worker);
    this.expect('closed', worker.closed);
  }

  /** Tracks a promise that must settle, and may reject only with an SDK error. */
  private expect(what: string, promise: Promise<unknown>): void {
    const key = {};
    this.pending.set(key, what);
    promise.then(
      () => this.pending.delete(key),
      (error: unknown) => {
        this.pending.delete(key);
        if (!(error instanceof HubError)) this.faults.push(`${what}: ${String((error as Error)?.stack)}`);
      },
    );
  }

  private oneOf<T>(choices: readonly T[]): T | undefined {
    return choices[this.random.below(choices.length)];
  }

  private sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      this.broker.clock.after(ms, resolve);
      signal?.addEventListener('abort', () => reject(signal.reason as Error));
    });
  }
}

/** The collections that an idle Hub may keep: bounded caches and its configuration. */
const KEPT =
  /(^|\.)(options|transport|clock|link|chosenIds|settled|abandoned|avoidedUntil|workers|inboxes|states|reader)$/;

/** Collections within a Hub that are not empty, by their path. */
function leaksIn(hub: Hub): string[] {
  const left: string[] = [];
  const seen = new Set<unknown>();
  const visit = (value: unknown, path: string): void => {
    if (typeof value !== 'object' || value === null || seen.has(value) || ArrayBuffer.isView(value)) return;
    seen.add(value);
    const kept = KEPT.test(path);
    if (value instanceof Map || value instanceof Set || Array.isArray(value)) {
      const size = Array.isArray(value) ? value.length : value.size;
      if (size > 0 && !kept) return void left.push(`left in ${path}: ${size}`);
      if (path.endsWith('inboxes'))
        for (const [agent, inbox] of value as Map<string, object>) visit(inbox, `inbox ${agent}`);
      return;
    }
    if (kept) return;
    for (const [name, inner] of Object.entries(value)) visit(inner, path === '' ? name : `${path}.${name}`);
  };
  visit(hub, '');
  return left;
}
