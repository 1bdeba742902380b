import type { MessageInitShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import type { Broker } from '../../../../src/broker/broker.ts';
import { blobOf } from '../../../../src/broker/owner/offload/pack-name.ts';
import type { Owner } from '../../../../src/broker/owner/owner.ts';
import { fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import type { PackRange } from '../../../../src/core/shard/packs.ts';
import type { ShardState } from '../../../../src/core/shard/state.ts';
import type { History } from '../../../../src/history/history.ts';
import { NO_HISTORY } from '../../../../src/history/history.ts';
import type { Extent } from '../../../../src/log/log.ts';
import { SendInputRequestSchema } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { Delivery, SettlementSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { ContentSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { SeededRandom } from '../../random.ts';
import type { SimClient } from '../fakes/sim-brokers.ts';
import { SimBrokers } from '../fakes/sim-brokers.ts';

type Verdict = NonNullable<MessageInitShape<typeof SettlementSchema>['verdict']>;

const MAILBOX = 'type:chat';
/** The time in which a request has had its effect, in milliseconds. */
const STEP_MS = 10;
const HOUR_MS = 3_600_000;
/** Its store never answers, so the records of ended tasks stay in their shard. */
const STALLED_HISTORY = {
  ...NO_HISTORY,
  records: { put() {}, get() {}, scan: () => new Promise<never>(() => {}) },
};

/** Options of {@link RandomTasks}. */
export interface RandomTasksOptions {
  readonly seed: number;
  /** Default: 25. */
  readonly count?: number;
  /** Whether many payloads, events and states are large enough to be offloaded. */
  readonly isLarge?: boolean;
  /** Default: nothing is offloaded. */
  readonly cacheBytes?: number;
  /** Default: one that never answers. */
  readonly history?: History;
}

/** A broker with tasks in one shard, each of which a worker has taken through a random part of its life. */
export class RandomTasks {
  readonly cluster: SimBrokers;
  readonly broker: Broker;
  readonly owner: Owner;
  private readonly random: SeededRandom;
  private readonly client: SimClient;
  private readonly repeats: number;
  private batches = 0n;

  constructor({
    seed,
    count = 25,
    isLarge = false,
    cacheBytes = Infinity,
    history = STALLED_HISTORY,
  }: RandomTasksOptions) {
    this.cluster = new SimBrokers(4, { history, cacheBytes });
    this.repeats = isLarge ? 20 : 1;
    const broker = this.cluster.start('b1')[0]!;
    this.broker = broker.broker;
    this.owner = this.broker.servedHere(MAILBOX);
    this.random = new SeededRandom(seed);
    this.client = broker.connect({ hello: {} });
    if (count === 0) return;
    this.send({ attach: [{ attachment: 1, mailbox: MAILBOX, window: 100 }] });
    this.addGarbage();
    for (let index = 0; index < count; index++) this.live(`task-${index}`);
    this.send({ detach: [{ attachment: 1 }] });
    // Leases reach the log late.
    this.cluster.clock.advance(2000);
  }

  /** The states of all shards. */
  get states(): ShardState[] {
    return this.broker.owners.map(({ state }) => state);
  }

  /** The extent of the log that holds the tasks. */
  get extent(): Extent {
    return this.cluster.log.extent(this.owner.shard);
  }

  /** Reads a range of one of the {@link states}, or of a replay of the tasks' shard. */
  read(state: ShardState, { pack, offset, length }: PackRange): Uint8Array {
    const { shard } = this.broker.owners.find((owner) => owner.state === state) ?? this.owner;
    let read: Uint8Array | undefined;
    this.cluster.log.blobs.read(blobOf(shard, pack), offset, length, (error, bytes) => {
      if (error) throw error;
      read = bytes;
    });
    this.cluster.until(() => read !== undefined);
    return read!;
  }

  /** Adds so many records of cancelled tasks that compaction is worth its cost. */
  addGarbage(): void {
    for (let count = 0; count < 4; count++) {
      const id = `garbage-${this.batches}`;
      const task = { id, to: MAILBOX, delayMs: HOUR_MS, payload: Buffer.alloc(50_000) };
      this.send({ publish: [{ batch: ++this.batches, tasks: [task] }] });
      this.send({ cancel: [{ call: ++this.batches, mailbox: MAILBOX, taskId: id }] });
    }
  }

  private live(id: string): void {
    const { random } = this;
    const task = {
      id,
      to: MAILBOX,
      requester: random.chance(0.5) ? 'asker' : '',
      priority: random.below(6),
      ttlMs: random.chance(0.3) ? HOUR_MS : 0,
      retain: random.chance(0.3),
      payload: Buffer.from(random.token(random.below(50)).repeat(this.repeats)),
    };
    this.send({ publish: [{ batch: ++this.batches, tasks: [task] }] });
    for (let delivered = 0; ; delivered++) {
      const delivery = this.client.deliveries.filter((one) => one.task?.id === id)[delivered];
      if (!delivery) return;
      this.work(delivery);
    }
  }

  private work({ lease, task }: Delivery): void {
    const { random } = this;
    for (let number = 1; random.chance(0.5); number++) {
      const chunks = Array.from({ length: random.below(4) }, () => this.content());
      this.send({
        write: [{ batch: ++this.batches, writes: [{ lease, number, chunks, state: this.state() }] }],
      });
    }
    const suspend: Verdict = {
      case: 'released',
      value: { suspension: { question: this.content(), state: this.state() } },
    };
    const verdicts: (Verdict | undefined)[] = [
      ...[suspend, suspend, suspend, undefined],
      { case: 'completed', value: { payload: Buffer.from('done') } },
      { case: 'released', value: { afterMs: HOUR_MS } },
      { case: 'failed', value: { error: 'later', retryable: true, retryAfterMs: 1 } },
      { case: 'failed', value: { error: 'never', stack: 'at handler' } },
    ];
    const verdict = verdicts[random.below(verdicts.length)];
    if (!verdict) return;
    this.send({ settle: [{ batch: ++this.batches, settlements: [{ lease, verdict }] }] });
    if (verdict !== suspend || random.chance(0.3)) return;
    const { state } = this.owner;
    const slot = [...state.tasks.slots()].find(
      (one) => state.streams.get(one) && fieldsOf(state, one).id === task!.id,
    );
    const input = create(SendInputRequestSchema, {
      questionNumber: slot === undefined ? 0 : state.streams.get(slot)!.waitNumber,
      mailbox: MAILBOX,
      taskId: task!.id,
      inputId: `input-${this.batches}`,
      content: this.content(),
    });
    this.broker.inputs.send(input, () => {});
    this.cluster.clock.advance(STEP_MS);
  }

  private state(): MessageInitShape<typeof ContentSchema> | undefined {
    return this.random.chance(0.3) ? this.content() : undefined;
  }

  private content(): MessageInitShape<typeof ContentSchema> {
    const { random } = this;
    const text = random.token(random.below(100)).repeat(this.repeats);
    if (random.chance(0.3)) return { value: { case: 'json', value: JSON.stringify({ text }) } };
    if (random.chance(0.5)) return { value: { case: 'text', value: text } };
    return { value: { case: 'data', value: Buffer.from(text, 'hex') }, contentType: 'image/png' };
  }

  private send(frame: Parameters<SimClient['send']>[0]): void {
    this.client.send(frame);
    this.cluster.clock.advance(STEP_MS);
  }
}
