import { keysOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { Throttles } from '../../../../src/core/throttles.ts';
import type { SeededRandom } from '../../random.ts';
import { taskFields } from '../../tasks.ts';
import type { Job, ClientBehavior } from '../traffic/client.ts';
import { SimClient } from '../traffic/client.ts';
import { watchGrants } from '../checkers/grants.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import { DAY_MS, WorkerWorld } from './worker-world.ts';

const MAILBOX = 'type:generate';
const ABORT_GRACE_MS = 10_000;
/** The longest time for a message to pass between a worker and the broker and take effect, in milliseconds. */
const LAG_MS = 100;

/** The parameters that are drawn from the seed. */
interface Plan {
  readonly shards: number;
  readonly throttles: Throttles;
  /** The throttle's limit of running tasks. */
  readonly limit: number;
  /** The fairness keys, each of which has that limit; only '' if the limit is not per key. */
  readonly keys: readonly string[];
  readonly workers: number;
  readonly tasks: number;
  /** The longest time that a handler takes, in milliseconds. It ignores aborts. */
  readonly workMs: number;
  /** The probability that an aborted handler never returns. */
  readonly hangs: number;
}

function draw(random: SeededRandom, isPerKey: boolean): Plan {
  const limit = 1 + random.below(3);
  return {
    shards: 1,
    throttles: new Throttles([{ mailboxes: MAILBOX, max: limit, perMs: 0, ...(isPerKey && { isPerKey }) }]),
    limit,
    keys: isPerKey ? ['', 'a', 'b'] : [''],
    workers: 1 + random.below(3),
    tasks: 10 + random.below(20),
    workMs: 500 + random.below(5000),
    hangs: random.chance(0.5) ? 0.3 : 0,
  };
}

/** A handler that has started and not returned. */
interface Handler {
  readonly id: string;
  readonly key: string;
  abortedAt: number;
}

/** A worker whose handlers run to their end after an abort, and then release their leases, as the SDKs do. */
class UninterruptibleWorker extends SimClient {
  private readonly throttled: ThrottleWorld;

  constructor(name: string, behavior: ClientBehavior, world: ThrottleWorld) {
    super(name, behavior, world);
    this.throttled = world;
  }

  protected override work(lease: string, { delivered }: Job): void {
    const { clock, random, plan, handlers } = this.throttled;
    this.throttled.start(lease, delivered.task!.id, delivered.task!.fairnessKey);
    clock.after(random.float() * plan.workMs, () => {
      const isAborted = !this.held.has(lease);
      if (isAborted && random.chance(plan.hangs)) return;
      handlers.delete(lease);
      this.settle(lease, isAborted ? 'released' : 'completed', '', 0);
    });
  }

  protected override aborted(lease: string): void {
    const handler = this.throttled.handlers.get(lease);
    if (handler) handler.abortedAt = this.throttled.clock.now();
    this.held.delete(lease);
  }
}

/**
 * A throttled mailbox whose tasks are cancelled and run out of time. No more handlers may run than the throttle allows,
 * and no slot may stay unused while a task is ready.
 */
export class ThrottleWorld extends WorkerWorld<Plan> {
  /** By lease. */
  readonly handlers = new Map<string, Handler>();
  private starts = 0;
  private failure: InvariantViolation | undefined;

  constructor(seed: number, trace?: (line: string) => void, isPerKey = false) {
    super(seed, (random) => draw(random, isPerKey), trace);
  }

  /** @throws InvariantViolation */
  run(): void {
    const { clock, random, plan } = this;
    watchGrants((decision) => this.ledger.granted(decision));
    const subscriptions = [{ mailbox: MAILBOX, window: 10, types: [], listener: false }];
    const behavior = {
      subscriptions,
      actMs: Infinity,
      workMs: 0,
      fails: 0,
      rejects: 0,
      releases: 0,
      stalls: 0,
    };
    for (let index = 0; index < plan.workers; index++)
      new UninterruptibleWorker(`worker ${index}`, behavior, this);
    for (let index = 0; index < plan.tasks; index++) {
      const id = `t${index}`;
      const maxRunMs = random.chance(0.3) ? 1 + random.below(plan.workMs) : 0;
      const fairnessKey = plan.keys[index % plan.keys.length]!;
      this.submit(taskFields({ id, to: MAILBOX, payload: id, maxRunMs, fairnessKey }));
    }
    const end = clock.now() + DAY_MS / 24;
    let wasUnused = false;
    do {
      if (clock.now() > end) throw new InvariantViolation('after an hour, not all tasks have ended');
      if (random.chance(0.05)) this.cancelOne();
      const { starts } = this;
      clock.advance(LAG_MS);
      const broken = this.failure ?? this.ledger.violation;
      if (broken) throw broken;
      const isUnused = plan.keys.some(
        (key) => this.hasReadyTask(key) && this.running(key, ABORT_GRACE_MS + LAG_MS) < plan.limit,
      );
      if (isUnused && wasUnused && this.starts === starts)
        throw new InvariantViolation('a task waits, although the throttle has a free slot');
      wasUnused = isUnused;
    } while (!this.isOver());
  }

  /** Counts a handler that starts. */
  start(lease: string, id: string, key: string): void {
    this.starts++;
    this.handlers.set(lease, { id, key, abortedAt: Infinity });
    const running = this.running(key, ABORT_GRACE_MS - LAG_MS);
    if (running > this.plan.limit)
      this.failure ??= new InvariantViolation(
        `${running} handlers run, and the throttle allows ${this.plan.limit}`,
      );
  }

  /** Number of the key's handlers that run, without those that were aborted more than `graceMs` ago. */
  private running(key: string, graceMs: number): number {
    const now = this.clock.now();
    return [...this.handlers.values()].filter((one) => one.key === key && now - one.abortedAt < graceMs)
      .length;
  }

  private hasReadyTask(key: string): boolean {
    const { state, queues } = this.process.broker!.servedHere(MAILBOX);
    return [...state.tasks.slots()].some(
      (slot) => queues.ready.has(slot) && keysOf(state, slot).fairnessKey === key,
    );
  }

  private cancelOne(): void {
    const handlers = [...this.handlers.values()];
    const handler = handlers[this.random.below(handlers.length)];
    if (!handler) return;
    this.trace(`*** ${handler.id} is cancelled`);
    this.ledger.history(handler.id).cancelRequested = true;
    this.process.broker!.cancel(MAILBOX, handler.id, '', () => {});
  }
}
