import type { MessageInitShape } from '@bufbuild/protobuf';
import type { Caller } from '../../../../src/auth/access-control.ts';
import { qualified } from '../../../../src/core/namespace.ts';
import { DEFAULT_POOL } from '../../../../src/core/placement/pools.ts';
import type { ServerFrame } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { UNRESTRICTED_CALLER } from '../../brokers/api.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { SimBroker, SimBrokersOptions, SimClient } from '../fakes/sim-brokers.ts';
import { SimBrokers } from '../fakes/sim-brokers.ts';

export const CAPABILITY = 'type:ocr';
const PARTITIONS = 6;
const KEEP_ALIVE_MS = 4000;

/** The options of a task, and how long its worker needs. Default: until {@link SplitWorker.finish}. */
export type Work = Omit<MessageInitShape<typeof TaskSchema>, '$typeName'> & { readonly workMs?: number };

/** A published task, and its latest delivery. */
export interface Job {
  readonly id: string;
  readonly workMs: number;
  readonly publishedAt: number;
  worker?: SplitWorker;
  waitedMs?: number;
  isDone?: true;
}

/** Three brokers with one capability in six partitions, whose tasks a test publishes to the broker of its choice. */
export class SplitCapability extends SimBrokers {
  readonly jobs = new Map<string, Job>();
  readonly workers: SplitWorker[] = [];
  readonly caller: Caller;
  /** Called for each delivery. */
  delivered: (job: Job) => void = () => {};
  /** The first violation. It is not thrown at once, because the broker would catch it. */
  violation: InvariantViolation | undefined;
  private readonly publishers = new Map<SimBroker, SimClient>();
  private ids = 0;

  constructor(options: SimBrokersOptions = {}, caller = UNRESTRICTED_CALLER) {
    super(PARTITIONS, options);
    this.caller = caller;
    const [{ broker }] = this.start('a', 'b', 'c');
    const rules = [{ pool: DEFAULT_POOL, taskTypes: '*', spread: PARTITIONS }];
    broker.cluster.place({ version: 0, defaultPool: DEFAULT_POOL, rules }, () => {});
    this.pass(500);
    this.keepAlive();
  }

  /** Lets time pass. @throws InvariantViolation */
  pass(ms: number): void {
    this.clock.advance(ms);
    if (this.violation) throw this.violation;
  }

  /** Attaches a worker, and waits until the owners know it. */
  addWorker(gateway: SimBroker, window: number, types: string[] = []): SplitWorker {
    const worker = new SplitWorker(this, gateway, window, types);
    this.workers.push(worker);
    this.pass(20);
    return worker;
  }

  /** Publishes tasks to one partition of that broker. */
  publish(owner: SimBroker, count: number, { workMs = Infinity, ...options }: Work = {}): Job[] {
    const { broker } = owner;
    const mailbox = qualified(this.caller.names.namespace, CAPABILITY);
    const partition = broker.shardMap.partitions(mailbox).find((name) => broker.ownerOf(name));
    if (!partition) throw new Error(`${broker.id} owns no partition`);
    const jobs: Job[] = [];
    while (jobs.length < count) {
      const id = `t${++this.ids}`;
      if (broker.mailboxOf(mailbox, id) === partition)
        jobs.push({ id, workMs, publishedAt: this.clock.now() });
    }
    for (const job of jobs) this.jobs.set(job.id, job);
    const publisher = this.publishers.get(owner) ?? owner.connect({ hello: { incarnation: 1 } }, this.caller);
    this.publishers.set(owner, publisher);
    const tasks = jobs.map(({ id }) => ({ ...options, id, to: CAPABILITY }));
    publisher.send({ publish: [{ batch: BigInt(this.ids), tasks }] });
    return jobs;
  }

  private keepAlive(): void {
    for (const client of [...this.publishers.values(), ...this.workers.map(({ client }) => client)])
      client.send({});
    this.clock.after(KEEP_ALIVE_MS, () => this.keepAlive());
  }
}

/** A worker of a {@link SplitCapability}, which checks that it never holds more than its window. */
export class SplitWorker {
  gateway!: SimBroker;
  client!: SimClient;
  /** 0 means adaptive. */
  window: number;
  /** The limit that is checked. */
  limit: number;
  /** The tasks by their leases, in hexadecimal. */
  readonly held = new Map<string, Job>();
  private readonly world: SplitCapability;
  private readonly types: string[];
  /** The leases whose settlements are not acknowledged, by batch. */
  private readonly settling = new Map<bigint, Uint8Array>();
  private sessionId = '';
  private incarnation = 0;
  private batch = 0n;

  constructor(world: SplitCapability, gateway: SimBroker, window: number, types: string[]) {
    this.world = world;
    this.window = window;
    this.limit = window || Infinity;
    this.types = types;
    this.connect(gateway);
  }

  /** Opens or resumes its session. */
  connect(gateway: SimBroker): void {
    const { world, sessionId, window, types, settling } = this;
    if (this.incarnation > 0) this.client.disconnect();
    const inFlight = [...[...this.held.keys()].map(bytesOf), ...settling.values()];
    const hello = { sessionId, incarnation: ++this.incarnation, inFlight };
    const attach = [{ attachment: 1, mailbox: CAPABILITY, window, types }];
    const settle = [...settling].map(([batch, lease]) => ({ batch, settlements: [{ lease }] }));
    this.gateway = gateway;
    this.client = gateway.connect({ hello, attach, settle }, world.caller);
    this.client.onFrame = (frame) => this.receive(frame);
  }

  resize(window: number): void {
    this.window = this.limit = window;
    this.client.send({ window: [{ attachment: 1, window }] });
  }

  /** Completes the tasks that it holds, or the first `count` of them. */
  finish(count = Infinity): void {
    for (const lease of [...this.held.keys()].slice(0, count)) this.complete(lease);
  }

  private receive({ welcome, abort, delivery, settleAck }: ServerFrame): void {
    const { world, held } = this;
    const { clock } = world;
    if (welcome) this.sessionId = welcome.sessionId;
    for (const { batch } of settleAck) this.settling.delete(batch);
    for (const { lease } of abort) held.delete(textOf(lease));
    for (const { lease, task } of delivery) {
      const job = world.jobs.get(task!.id)!;
      job.worker = this;
      job.waitedMs = clock.now() - job.publishedAt;
      held.set(textOf(lease), job);
      if (held.size > this.limit)
        world.violation ??= new InvariantViolation(
          `a worker holds ${held.size} tasks with a window of ${this.limit}`,
        );
      if (job.workMs < Infinity) clock.after(job.workMs, () => this.complete(textOf(lease)));
      clock.soon(() => world.delivered(job));
    }
  }

  private complete(text: string): void {
    const job = this.held.get(text);
    if (!job) return;
    job.isDone = true;
    this.held.delete(text);
    const lease = bytesOf(text);
    this.settling.set(++this.batch, lease);
    this.client.send({ settle: [{ batch: this.batch, settlements: [{ lease }] }] });
  }
}

function textOf(lease: Uint8Array): string {
  return Buffer.from(lease).toString('hex');
}

function bytesOf(lease: string): Uint8Array {
  return Buffer.from(lease, 'hex');
}
