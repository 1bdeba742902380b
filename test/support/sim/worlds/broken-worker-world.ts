import { DEFAULT_POOL } from '../../../../src/core/placement/pools.ts';
import { FEATURE_LEVEL } from '../../../../src/wire/feature-level.ts';
import type { Delivery } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { StepState, WaitKind } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { SeededRandom } from '../../random.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { SimClient } from '../fakes/sim-brokers.ts';
import { SimBrokers } from '../fakes/sim-brokers.ts';

const MAILBOX = 'type:agent';
const MINUTE_MS = 60_000;
/** The defaults of a broker. */
const DELIVERY = { maxAttempts: 5, backoffInitialMs: 1000, backoffMaxMs: MINUTE_MS, setAsideAfter: 3 };
/** The longest back-offs of five attempts, and two seconds for polls and round trips. */
const ATTEMPTS_MS = 15_000 + 2000;
const MAX_RUN_MS = 8000;
const BUSY_MS = 25_000;
/** Of the recommended retry policy: the time of the first four tries, and the delay before the last one. */
const [TRIES_MS, LAST_DELAY_MS] = [5000, 6000];

/**
 * What a worker does with a task. `fails`: fails it at once. `step`: fails the tries of a step. `hangs`: never starts it.
 * `blocked`: releases it without starting it, and detaches.
 */
type Fault = 'fails' | 'step' | 'hangs' | 'blocked';

interface Worker {
  fault?: Fault | undefined;
  readonly types: readonly string[];
  deliveries: number;
}

function draw(random: SeededRandom) {
  const pick = <T>(...list: readonly T[]): T => list[random.below(list.length)]!;
  const healthy = pick(0, 1, 1, 2, 2);
  const broken = pick(1, 2);
  const fault =
    healthy === 0 ? pick<Fault>('fails', 'step') : pick<Fault>('fails', 'fails', 'step', 'hangs', 'blocked');
  return {
    brokers: pick(1, 3),
    partitions: pick(1, 1, 4),
    healthy,
    broken,
    fault,
    tasks: pick(1, 15, 200),
    /** Of the healthy workers. The broken ones never run out of credit. */
    window: pick(2, 8),
    workMs: pick(50, 5000),
    key: pick(undefined, 'serialKey', 'affinityKey'),
    /** The healthy workers accept only the type `a`, and a third of the tasks have the type `b`. */
    hasTypes: fault !== 'hangs' && fault !== 'blocked' && random.chance(0.3),
    /**
     * The broken workers start after the healthy ones have worked, instead of breaking later. A step has only two deliveries,
     * so nothing else may tell a second broken worker from a healthy one in time.
     */
    isCanary: (fault === 'step' && broken > 1) || random.chance(0.5),
    /** When such a canary starts, the healthy workers are busy for longer than all attempts of a task take. */
    isBusy: random.chance(0.5),
  };
}

/** Some or all workers of a capability are broken. The checks use only what the workers see. */
export class BrokenWorkerWorld {
  private readonly plan: ReturnType<typeof draw>;
  private readonly cluster: SimBrokers;
  private readonly workers: Worker[] = [];
  /** The unfinished tasks. `hasTried`: four tries of its step have failed. */
  private readonly open = new Map<string, { readonly type: string; hasTried?: boolean }>();
  private publisher!: SimClient;
  private batches = 0;

  constructor(seed: number, trace: (line: string) => void = () => {}, plan = {}) {
    this.plan = { ...draw(new SeededRandom(seed)), ...plan };
    this.cluster = new SimBrokers(4, { seed, level: FEATURE_LEVEL, delivery: DELIVERY });
    trace(JSON.stringify(this.plan));
  }

  /** @throws InvariantViolation */
  run(): void {
    const { plan, cluster } = this;
    const [first] = cluster.start(...['a', 'b', 'c'].slice(0, plan.brokers));
    const rules = [{ pool: DEFAULT_POOL, taskTypes: '*', spread: plan.partitions }];
    if (plan.partitions > 1)
      first!.broker.cluster.place({ version: 0, defaultPool: DEFAULT_POOL, rules }, () => {});
    cluster.clock.advance(500);
    this.publisher = this.connect();
    for (let index = 0; index < plan.healthy; index++)
      this.startWorker(plan.window, plan.hasTypes ? ['a'] : []);
    const startBroken = () => Array.from({ length: plan.broken }, () => this.startWorker(100, []));
    const early = plan.isCanary ? undefined : startBroken();
    if (this.workers.length > 0) this.complete('warm', 60, MINUTE_MS);
    if (!early && plan.isBusy)
      for (let index = 0; index < plan.healthy * plan.window; index++) this.publish(`slow-${index}`, 'a');
    cluster.clock.advance(100);
    const broken = early ?? startBroken();
    for (const worker of broken) Object.assign(worker, { fault: plan.fault, deliveries: 0 });

    this.checkBacklog(broken);
    for (const worker of broken) Object.assign(worker, { fault: undefined, deliveries: 0 });
    if (plan.fault === 'blocked') return;
    cluster.clock.advance(MINUTE_MS);
    this.complete('repaired', 200, MINUTE_MS);
    if (broken.some(({ deliveries }) => deliveries === 0))
      throw new InvariantViolation('a repaired worker gets no tasks');
    if (plan.partitions === 1) this.checkBusyWorker();
  }

  private checkBacklog(broken: readonly Worker[]): void {
    const { plan, cluster, open } = this;
    for (let index = 0; index < plan.tasks; index++)
      this.publish(`task-${index}`, plan.hasTypes && index % 3 === 0 ? 'b' : 'a');
    // As without any choice of workers: 100 tasks at a time, and a step holds its worker.
    const rounds = Math.ceil(plan.tasks / 100);
    cluster.clock.advance(plan.fault === 'step' ? rounds * TRIES_MS + LAST_DELAY_MS + 2000 : ATTEMPTS_MS);
    for (const [id, { type }] of open)
      if (!this.hasHealthyWorker(type))
        throw new InvariantViolation(`${id} has not ended, although all its workers fail`);

    const slots = Math.max(1, plan.healthy) * plan.window;
    const limitMs = 2 * MINUTE_MS + Math.ceil(plan.tasks / slots) * (plan.workMs + 100);
    const since = cluster.clock.now();
    cluster.clock.run(() => open.size === 0 || cluster.clock.now() - since > limitMs);
    if (open.size > 0) throw new InvariantViolation(`${open.size} tasks have not reached a healthy worker`);
    if (plan.fault !== 'fails' || plan.healthy === 0 || plan.hasTypes) return;
    // One window before the first failure is known, and then the trials of each partition.
    const allowed = 100 + plan.partitions * (15 + (cluster.clock.now() - since) / MINUTE_MS);
    for (const { deliveries } of broken)
      if (deliveries > allowed)
        throw new InvariantViolation(`a broken worker has had ${deliveries} trial tasks`);
  }

  /** A task that every worker fails must not wait for one that is busy for hours. */
  private checkBusyWorker(): void {
    const { cluster, open } = this;
    this.startWorker(1, ['long', 'bad']);
    for (let index = 0; index < 400; index++) this.publish(`long-${index}`, 'long');
    cluster.clock.advance(1000);
    this.startWorker(1, ['bad']);
    this.publish('bad', 'bad');
    cluster.clock.advance(ATTEMPTS_MS + MINUTE_MS);
    if (open.has('bad'))
      throw new InvariantViolation('a last attempt waits for a busy worker without a bound');
  }

  private complete(prefix: string, count: number, limitMs: number): void {
    const { cluster, open } = this;
    const since = cluster.clock.now();
    for (let index = 0; index < count; index++) this.publish(`${prefix}-${index}`, 'a');
    cluster.clock.run(() => open.size === 0 || cluster.clock.now() - since > limitMs);
    if (open.size > 0) throw new InvariantViolation(`${open.size} tasks of healthy workers have not ended`);
    cluster.clock.advance(100);
  }

  private hasHealthyWorker(type: string): boolean {
    return this.workers.some(({ fault, types }) => !fault && (types.length === 0 || types.includes(type)));
  }

  private connect(): SimClient {
    const { brokers, random, clock } = this.cluster;
    const hello = { incarnation: 1, readsJournals: true, replayVersion: 2 };
    const client = brokers[random.below(brokers.length)]!.connect({ hello });
    const beat = (): void => {
      client.send({});
      clock.after(4000, beat);
    };
    this.cluster.until(() => client.welcome !== undefined);
    beat();
    return client;
  }

  private publish(id: string, type: string): void {
    const { key, fault } = this.plan;
    const maxRunMs = fault === 'hangs' && id.startsWith('task') ? MAX_RUN_MS : 0;
    // The tasks of each phase have the same keys, so their workers are known.
    const task = {
      id,
      to: MAILBOX,
      type,
      noReply: true,
      maxRunMs,
      ...(key && { [key]: `key-${id.split('-')[1]}` }),
    };
    this.open.set(id, { type });
    this.publisher.send({ publish: [{ batch: ++this.batches, tasks: [task] }] });
    this.cluster.clock.advance(0);
  }

  private startWorker(window: number, types: readonly string[]): Worker {
    const worker: Worker = { types, deliveries: 0 };
    const client = this.connect();
    const { clock } = this.cluster;
    const held = new Map<string, Uint8Array>();
    const nameOf = (lease: Uint8Array): string => Buffer.from(lease).toString('hex');
    client.onFrame = ({ delivery, abort, listInFlight }) => {
      for (const { lease } of abort) held.delete(nameOf(lease));
      for (const one of delivery) {
        worker.deliveries++;
        held.set(nameOf(one.lease), one.lease);
        const settle = (kind: string, value: object): void => {
          const settlements = [{ lease: one.lease, verdict: { case: kind, value } }];
          held.delete(nameOf(one.lease));
          client.send({ settle: [{ batch: ++this.batches, settlements }] });
        };
        clock.after(1, () => this.work(worker, client, one, settle));
      }
      if (listInFlight) clock.soon(() => client.send({ inFlight: { leases: [...held.values()] } }));
    };
    client.send({ attach: [{ attachment: 1, mailbox: MAILBOX, window, types: [...types] }] });
    this.workers.push(worker);
    clock.advance(100);
    return worker;
  }

  private work(
    { fault }: Worker,
    client: SimClient,
    { lease, task, attempt }: Delivery,
    settle: (kind: string, value: object) => void,
  ): void {
    const { clock, random } = this.cluster;
    const { id, type } = task!;
    const known = this.open.get(id)!;
    const isLast = fault === 'step' ? known.hasTried : attempt === DELIVERY.maxAttempts;
    if (type === 'long') return;
    if (!fault && type !== 'bad') {
      const workMs = { task: this.plan.workMs, slow: BUSY_MS }[id.split('-')[0]!] ?? 20;
      return void clock.after(workMs, () => {
        this.open.delete(id);
        settle('completed', {});
      });
    }
    if (isLast && fault !== 'blocked') {
      if (type !== 'bad' && this.hasHealthyWorker(type))
        throw new InvariantViolation(`${id} dies on a broken worker, beside a healthy one`);
      this.open.delete(id);
    }
    if (fault === 'hangs') return;
    if (fault === 'blocked') {
      client.send({ detach: [{ attachment: 1 }] });
      return void clock.after(1000, () => settle('released', {}));
    }
    if (fault !== 'step' || isLast) return settle('failed', { error: 'no GPU', retryable: fault !== 'step' });
    known.hasTried = true;
    const entries = [{ entry: { case: 'header', value: { replayVersion: 2 } } }];
    const error = { message: 'no GPU' };
    const steps = [
      { id: '0'.repeat(16), name: 'infer', state: StepState.FAILED, error, retryAfterMs: LAST_DELAY_MS },
    ];
    client.send({ write: [{ batch: ++this.batches, writes: [{ lease, number: 1, entries, steps }] }] });
    clock.after(TRIES_MS, () => {
      // A try with output is released, so that readers discard the output.
      if (random.chance(0.3)) return settle('released', { afterMs: LAST_DELAY_MS });
      const wait = { id: '1'.repeat(16), kind: WaitKind.RETRY, durationMs: LAST_DELAY_MS };
      const writes = [{ lease, number: 2, entries: [{ entry: { case: 'openWait', value: wait } }] }];
      client.send({ write: [{ batch: ++this.batches, writes }] });
      settle('released', { suspension: { idle: { waits: [wait.id] } } });
    });
  }
}
