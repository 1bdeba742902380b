import type { Delivery } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { snapshotOf } from '../../../../src/wire/records/task-snapshot.ts';
import { SeededRandom } from '../../random.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { SimClient } from '../fakes/sim-brokers.ts';
import { SimBrokers } from '../fakes/sim-brokers.ts';

const MAILBOX = 'type:agent';
const MINUTE_MS = 60_000;
const REASON = 'the step pay is new';

function draw(random: SeededRandom) {
  const pick = <T>(...list: readonly T[]): T => list[random.below(list.length)]!;
  return {
    brokers: pick(1, 3),
    tasks: pick(1, 12, 120),
    workers: pick(1, 3, 11),
    /** How long a run takes until it holds its task. */
    runMs: pick(2, 200),
    hasKeys: random.chance(0.5),
    /** More brokers join, so the shard may get a new owner. */
    grows: random.chance(0.4),
    minutes: pick(3, 10),
  };
}

/** Workers hold the old tasks and complete the new ones, until one worker with the old code starts beside them. */
export class HoldWorld {
  readonly cluster: SimBrokers;
  /** How often a worker has held a task. */
  holds = 0;
  private readonly plan: ReturnType<typeof draw>;
  private readonly open = new Set<string>();
  private batches = 0;

  constructor(seed: number, trace: (line: string) => void = () => {}, plan = {}) {
    this.plan = { ...draw(new SeededRandom(seed)), ...plan };
    this.cluster = new SimBrokers(4, { seed, mailboxDepth: 5000 });
    trace(JSON.stringify(this.plan));
  }

  /** @throws InvariantViolation */
  run(): void {
    const { plan, cluster, open } = this;
    cluster.start(...['a', 'b', 'c'].slice(0, plan.brokers));
    const publisher = this.connect();
    for (let index = 0; index < plan.tasks; index++) this.publish(publisher, `old-${index}`);
    for (let index = 0; index < plan.workers; index++) this.startWorker(false);
    cluster.clock.advance(1000 + plan.tasks * plan.runMs);
    const before = JSON.stringify(this.stored());
    if (this.stored().held < plan.tasks)
      throw new InvariantViolation('an untried task waits behind held ones');
    if (plan.grows) cluster.start('d', 'e');
    for (let ms = 0; ms < plan.minutes * MINUTE_MS; ms += 5000) {
      this.publish(publisher, `new-${ms}`);
      cluster.clock.advance(5000);
      if (open.has(`new-${ms}`)) throw new InvariantViolation('a new task waits behind held ones');
      const now = JSON.stringify(this.stored());
      if (now !== before)
        throw new InvariantViolation(`the held tasks have changed from ${before} to ${now}`);
    }
    if (this.holds > plan.tasks * (20 + 2 * plan.workers))
      throw new InvariantViolation(`${plan.tasks} tasks have had ${this.holds} trial runs`);
    this.startWorker(true);
    cluster.clock.advance(5000 + plan.workers * Math.max(4000, plan.tasks * (plan.runMs + 60)));
    if (open.size > 0) throw new InvariantViolation(`${open.size} tasks have not reached the old worker`);
  }

  /** The number of held tasks, and the size of what a compaction keeps of them. */
  private stored(): { held: number; bytes: number } {
    const { state } = this.cluster.ownerOf(MAILBOX).broker.servedHere(MAILBOX);
    const slots = [...state.tasks.slots()].filter((slot) => state.streams.get(slot)?.journal.hold);
    const sizes = slots.map((slot) => state.entryBytes(slot) + snapshotOf(state, slot).extensions!.length);
    return { held: slots.length, bytes: sizes.reduce((sum, size) => sum + size, 0) };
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

  private publish(client: SimClient, id: string): void {
    const task = { id, to: MAILBOX, serialKey: this.plan.hasKeys ? id : '', noReply: true };
    this.open.add(id);
    client.send({ publish: [{ batch: ++this.batches, tasks: [task] }] });
    this.cluster.clock.advance(0);
  }

  private startWorker(isOld: boolean): void {
    const worker = this.connect();
    const { clock } = this.cluster;
    const leases = new Set<Uint8Array>();
    worker.onFrame = ({ delivery, listInFlight }) => {
      for (const one of delivery) {
        leases.add(one.lease);
        clock.after(this.plan.runMs, () => {
          this.work(worker, one, isOld);
          leases.delete(one.lease);
        });
      }
      if (listInFlight) clock.soon(() => worker.send({ inFlight: { leases: [...leases] } }));
    };
    worker.send({ attach: [{ attachment: 1, mailbox: MAILBOX, window: 2 }] });
  }

  private work(worker: SimClient, { lease, task, attempt }: Delivery, isOld: boolean): void {
    const { id } = task!;
    const settle = (kind: string, value: object): void =>
      worker.send({
        settle: [{ batch: ++this.batches, settlements: [{ lease, verdict: { case: kind, value } }] }],
      });
    if (attempt > 1) throw new InvariantViolation(`a hold has used an attempt of ${id}`);
    if (isOld || id.startsWith('new')) {
      this.open.delete(id);
      return settle('completed', {});
    }
    const entries = [{ entry: { case: 'warning', value: { kind: 'held', message: REASON } } }];
    this.holds++;
    worker.send({ write: [{ batch: ++this.batches, writes: [{ lease, number: 1, entries }] }] });
    settle('released', { held: REASON, afterMs: 3000 });
  }
}
