import type {
  BatchWorker,
  ConnectOptions,
  Delivery,
  Hub,
  Priority,
  TaskInput,
} from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Lease, LEASE_BYTES } from '../../../src/wire/native/frames/lease.ts';
import { TaskReader } from '../../../src/wire/native/tasks/task.ts';
import type { Ledger } from './ledger.ts';
import type { SeededRandom } from '../random.ts';

/** The number of unacknowledged tasks above which an agent group stops publishing. */
const MAX_UNACKNOWLEDGED = 400;
const ID_UNCHECKED = 'it is not known yet whether another task has the id';
const PRIORITIES: readonly Priority[] = ['low', 'high'];

/**
 * Agents in one session that publish, work and receive results until they are stopped, and record everything in a
 * ledger. They survive any number of broker crashes.
 */
export class AgentGroup {
  readonly name: string;
  private readonly hub: Hub;
  private readonly ledger: Ledger;
  private readonly random: SeededRandom;
  private readonly mailboxes: readonly string[];
  private readonly tasks = new TaskReader();
  private readonly lease = new Lease();
  private next = 0;
  private unacknowledged = 0;
  private publishing = true;
  private publisher: Promise<void> = Promise.resolve();

  private constructor(name: string, hub: Hub, shared: string, ledger: Ledger, random: SeededRandom) {
    this.name = name;
    this.hub = hub;
    this.ledger = ledger;
    this.random = random;
    this.mailboxes = [`${name}-1`, `${name}-2`, shared];
  }

  /**
   * @param shared a mailbox that several agent groups work on.
   * @param credentials the token and the TLS options, if the broker requires them.
   */
  static async start(
    name: string,
    address: string,
    shared: string,
    ledger: Ledger,
    random: SeededRandom,
    credentials: Pick<ConnectOptions, 'token' | 'tls'> = {},
  ): Promise<AgentGroup> {
    const hub = await connect({
      address,
      agent: name,
      publishTimeoutMs: 600_000,
      ...credentials,
    });
    const agentGroup = new AgentGroup(name, hub, shared, ledger, random);
    await agentGroup.attach();
    agentGroup.publisher = agentGroup.publish();
    return agentGroup;
  }

  get connected(): boolean {
    return this.hub.state === 'connected';
  }

  /** Stops publishing. Resolves when every publish has its outcome. */
  async stopPublishing(): Promise<void> {
    this.publishing = false;
    await this.publisher;
  }

  close(): Promise<void> {
    this.publishing = false;
    return this.hub.close({ graceMs: 0 });
  }

  private async attach(): Promise<void> {
    for (const mailbox of this.mailboxes) {
      const work = (deliveries: Delivery[], worker: BatchWorker): void => {
        for (const delivery of deliveries) this.work(delivery, worker);
      };
      await this.hub.workBatch(mailbox, work, { window: 50 });
    }
    void this.takeResults();
  }

  private work(delivery: Delivery, worker: BatchWorker): void {
    const { ledger, random, tasks, lease } = this;
    const { frame, start, end, attempt } = delivery;
    const { id, payload } = tasks.read(frame, start, end);
    lease.read(frame, delivery.lease, delivery.lease + LEASE_BYTES);
    ledger.deliver(id, lease.delivery);
    const text = Buffer.from(payload).toString();
    if (text !== `do ${id}`) ledger.faults.push(`${id} carries ${text}`);
    const settle = (): void => {
      if (attempt === 1 && random.chance(0.05)) {
        ledger.requeue(id);
        worker.fail(delivery, 'bad luck');
      } else worker.complete(delivery);
    };
    if (random.chance(0.3)) setTimeout(settle, random.below(20));
    else settle();
  }

  private async takeResults(): Promise<void> {
    for await (const { taskId, outcome } of this.hub.results()) {
      if (outcome === 'succeeded') this.ledger.end(taskId);
      else this.ledger.faults.push(`${taskId} has ${outcome}`);
    }
  }

  private async publish(): Promise<void> {
    const batches = new Set<Promise<void>>();
    while (this.publishing) {
      if (this.unacknowledged < MAX_UNACKNOWLEDGED && this.ledger.open < 2 * MAX_UNACKNOWLEDGED) {
        const batch = this.publishBatch(1 + this.random.below(40)).finally(() => batches.delete(batch));
        batches.add(batch);
      }
      await new Promise((resolve) => setTimeout(resolve, this.random.below(8)));
    }
    await Promise.all(batches);
  }

  private async publishBatch(size: number): Promise<void> {
    const { random, ledger } = this;
    const tasks = Array.from({ length: size }, () => {
      const id = `${this.name}-${this.next++}`;
      const to = this.mailboxes[random.below(this.mailboxes.length)]!;
      const priority = PRIORITIES[random.below(PRIORITIES.length)]!;
      ledger.publish(`${to} ${priority}`, id);
      return { id, to, type: 'chaos', priority, payload: `do ${id}` };
    });
    this.unacknowledged += size;
    await this.send(tasks, false);
    this.unacknowledged -= size;
  }

  /** Repeats the tasks whose shard has no owner, as the manual says. They are stored already, so the order stays. */
  private async send(tasks: readonly TaskInput[], areStored: boolean): Promise<void> {
    const { ledger, hub } = this;
    const { outcomes } = await hub.publishBatch(tasks);
    const unconfirmed: TaskInput[] = [];
    for (const [index, { id, error }] of outcomes.entries()) {
      if (error === undefined) ledger.acknowledge(id);
      else if (error.message.includes(ID_UNCHECKED)) unconfirmed.push(tasks[index]!);
      else if (error.code !== 'exhausted') ledger.faults.push(`${id} was not accepted: ${error.message}`);
      else if (areStored) unconfirmed.push(tasks[index]!);
      else ledger.refuse(id);
    }
    if (unconfirmed.length === 0) return;
    await new Promise((resolve) => setTimeout(resolve, 200));
    await this.send(unconfirmed, true);
  }
}
