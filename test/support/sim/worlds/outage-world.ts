import type { Delivery } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { StepState } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { SeededRandom } from '../../random.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { SimClient } from '../fakes/sim-brokers.ts';
import { SimBrokers } from '../fakes/sim-brokers.ts';

const MAILBOX = 'type:agent';
const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
/** The defaults of a broker. */
const DELIVERY = { backoffInitialMs: 1000, backoffMaxMs: MINUTE_MS, maxOutageMs: HOUR_MS };

function draw(random: SeededRandom) {
  const pick = <T>(...list: readonly T[]): T => list[random.below(list.length)]!;
  const brokers = pick(1, 1, 3);
  return {
    brokers,
    tasks: pick(3, 100, 1000),
    workers: pick(1, 3),
    window: pick(10, 100),
    outageMs: pick(2, 5, brokers === 1 ? 60 : 5) * MINUTE_MS,
    /** How long a call takes to fail, and to succeed. */
    failMs: pick(5, 1500, 6000),
    callMs: pick(100, 3000),
    retryAfterMs: pick(0, 0, 20_000),
    /** Only the first tasks fail, and a customer with another fairness key publishes a task every few seconds. */
    isOneCustomer: random.chance(0.4),
    /** Each task finishes a free step before its call. */
    hasSteps: random.chance(0.5),
    /** More brokers join during the outage, so the shard may get a new owner. */
    grows: brokers > 1 && random.chance(0.7),
  };
}

/** A backlog whose provider is down, for all customers or for one. The checks use only what the provider and workers see. */
export class OutageWorld {
  private readonly plan: ReturnType<typeof draw>;
  private readonly cluster: SimBrokers;
  /** When each unfinished task was published, and when it was last refused. */
  private readonly open = new Map<string, { readonly at: number; refusedAt?: number }>();
  private isDown = true;
  private refusals = 0;
  private batches = 0;

  constructor(seed: number, trace: (line: string) => void = () => {}) {
    this.plan = draw(new SeededRandom(seed));
    this.cluster = new SimBrokers(4, { seed, delivery: DELIVERY, mailboxDepth: 5000 });
    trace(JSON.stringify(this.plan));
  }

  /** @throws InvariantViolation */
  run(): void {
    const { plan, cluster, open } = this;
    const { clock } = cluster;
    const slots = plan.workers * plan.window;
    cluster.start(...['a', 'b', 'c'].slice(0, plan.brokers));
    const publisher = this.connect('publisher');
    for (let index = 0; index < plan.tasks; index++) this.publish(publisher, `backlog-${index}`);
    for (let index = 0; index < plan.workers; index++) this.startWorker(`worker-${index}`);
    clock.after(plan.outageMs, () => (this.isDown = false));
    for (let minute = 0; minute < plan.outageMs / MINUTE_MS; minute++) {
      const isGrowing = plan.grows && minute === 1;
      this.refusals = 0;
      if (isGrowing) cluster.start('d', 'e');
      for (let ms = 0; ms < MINUTE_MS; ms += 5000) {
        if (plan.isOneCustomer && this.isDown) this.publish(publisher, `other-${minute}-${ms}`);
        clock.advance(5000);
        this.checkOtherCustomer();
      }
      // An owner learns of the outage only from the tasks that it has delivered.
      const allowed = 70 + (minute === 0 || isGrowing ? 2 * slots : 0);
      if (!plan.isOneCustomer && this.refusals > allowed)
        throw new InvariantViolation(`the provider has refused ${this.refusals} calls in minute ${minute}`);
    }
    clock.advance(1.5 * MINUTE_MS + Math.ceil(plan.tasks / slots) * (plan.callMs + 50));
    if (open.size > 0) throw new InvariantViolation(`${open.size} tasks have not succeeded after the outage`);
  }

  private checkOtherCustomer(): void {
    const { plan, cluster } = this;
    // Without a breaker, too, the backlog would occupy the workers once.
    const backlogMs = Math.ceil(plan.tasks / plan.workers / plan.window) * plan.failMs;
    for (const [id, { at }] of this.open)
      if (id.startsWith('other') && cluster.clock.now() - at > 20_000 + backlogMs)
        throw new InvariantViolation(`the task ${id} is held up by another customer`);
  }

  private connect(name: string): SimClient {
    const { brokers, random, clock } = this.cluster;
    const hello = { client: name, incarnation: 1, readsJournals: true };
    const client = brokers[random.below(brokers.length)]!.connect({ hello });
    const beat = (): void => {
      client.send({});
      clock.after(4000, beat);
    };
    this.cluster.until(() => client.welcome !== undefined);
    beat();
    return client;
  }

  private publish(client: SimClient, id: string): void {
    const fairnessKey = this.plan.isOneCustomer ? id.split('-')[0] : '';
    this.open.set(id, { at: this.cluster.clock.now() });
    client.send({
      publish: [{ batch: ++this.batches, tasks: [{ id, to: MAILBOX, fairnessKey, noReply: true }] }],
    });
    this.cluster.clock.advance(0);
  }

  private startWorker(name: string): void {
    const worker = this.connect(name);
    const { clock } = this.cluster;
    const held = new Set<Uint8Array>();
    worker.onFrame = ({ delivery, listInFlight }) => {
      for (const one of delivery) {
        held.add(one.lease);
        clock.after(1, () => this.work(worker, one, () => held.delete(one.lease)));
      }
      if (listInFlight) clock.soon(() => worker.send({ inFlight: { leases: [...held] } }));
    };
    worker.send({ attach: [{ attachment: 1, mailbox: MAILBOX, window: this.plan.window }] });
  }

  private work(worker: SimClient, { lease, task, attempt }: Delivery, settled: () => void): void {
    const { failMs, callMs, retryAfterMs, hasSteps } = this.plan;
    const { clock } = this.cluster;
    const { id, continuation } = task!;
    const known = this.open.get(id);
    if (attempt > 1) throw new InvariantViolation(`the outage has used an attempt of ${id}`);
    if (clock.now() < (known?.refusedAt ?? 0) + retryAfterMs)
      throw new InvariantViolation(`${id} is delivered before its Retry-After`);
    if (hasSteps && !continuation?.journal) {
      const steps = [{ id: '0'.repeat(16), name: 'prepare', state: StepState.SUCCEEDED }];
      worker.send({ write: [{ batch: ++this.batches, writes: [{ lease, number: 1, steps }] }] });
    }
    const isRefused = this.isDown && id.startsWith('backlog');
    if (isRefused) this.refusals++;
    clock.after(isRefused ? failMs : callMs, () => {
      const failed = { error: '503', retryable: true, outage: true, retryAfterMs };
      const verdict = isRefused ? { case: 'failed', value: failed } : { case: 'completed', value: {} };
      if (!isRefused) this.open.delete(id);
      else if (known) known.refusedAt = clock.now();
      worker.send({ settle: [{ batch: ++this.batches, settlements: [{ lease, verdict }] }] });
      settled();
    });
  }
}
