import { type CompactionPolicy, Compactor } from '../../src/broker/owner/log/compactor.ts';
import { Owner } from '../../src/broker/owner/owner.ts';
import { type Retention, RetentionSweeper } from '../../src/broker/owner/tasks/retention.ts';
import { fieldsOf } from '../../src/broker/owner/tasks/task-fields.ts';
import { MemoryLog } from '../../src/log/memory.ts';
import { Metrics } from '../../src/obs/metrics.ts';
import type { TaskFields } from '../../src/wire/native/task.ts';
import { VirtualClock } from './clock.ts';
import { ownerOptions } from './owner.ts';
import { resultRecord, taskBytes, taskRecord } from './tasks.ts';

export const DAY = 86_400_000;
export const RETENTION: Retention = {
  taskMs: 7 * DAY,
  resultMs: DAY,
  deadLetterMs: 14 * DAY,
  deadPerMailbox: 2,
  resultsPerMailbox: 2,
};
/** Every checkpoint and copy is worth writing. */
export const EAGER: Partial<CompactionPolicy> = { checkpointBytes: 1, checkpointShare: 0, garbageBytes: 1 };
/** No checkpoint or copy is worth writing. */
export const NEVER: Partial<CompactionPolicy> = { checkpointBytes: Infinity, garbageBytes: Infinity };

/** The owner of one shard, with its retention and compaction. */
export class MaintenanceFixture {
  readonly clock = new VirtualClock();
  readonly log = new MemoryLog({ clock: this.clock, shards: 2 });
  private readonly metrics = new Metrics({ clock: this.clock, taskTypes: 1 });
  /** Callbacks that complete the pending forwards to the other shard. */
  readonly forwarding: (() => void)[] = [];
  private readonly compaction: Partial<CompactionPolicy>;
  private readonly number: number;
  owner: Owner;
  compactor: Compactor;
  private sweeper: RetentionSweeper;
  private results = 0;

  constructor(compaction: Partial<CompactionPolicy>, number = 0) {
    this.compaction = compaction;
    this.number = number;
    this.owner = this.start();
    this.compactor = new Compactor(this.owner, this.log, this.clock, compaction);
    this.sweeper = new RetentionSweeper(this.owner, this.clock, RETENTION);
  }

  private start(): Owner {
    const { clock } = this;
    const owner = new Owner(
      ownerOptions({
        clock,
        shard: this.number,
        log: this.log,
        metrics: this.metrics,
        forward: (_destination, _source, _messages, done) => this.forwarding.push(() => done(undefined)),
        isAway: () => false,
        streamLimits: { chunkBytes: 1000, streamBytes: 1000, shardStreamBytes: 1000, inputsPerTask: 1 },
      }),
    );
    owner.follow(() => owner.begin(0, () => owner.deliver()));
    clock.advance(100);
    return owner;
  }

  /** Starts a new owner from the retained log. */
  restart(): void {
    this.owner.stop();
    this.owner = this.start();
    this.compactor = new Compactor(this.owner, this.log, this.clock, this.compaction);
    this.sweeper = new RetentionSweeper(this.owner, this.clock, RETENTION);
  }

  private append(bytes: Uint8Array): void {
    this.log.append(this.number, { subject: 'tasks', bytes, id: '' }, () => {});
    this.clock.advance(100);
  }

  publish(...tasks: readonly Partial<TaskFields>[]): void {
    this.append(taskRecord(this.clock.now(), ...tasks.map(taskBytes)));
  }

  result(mailbox: string): void {
    this.append(resultRecord(this.clock.now(), mailbox, ++this.results));
  }

  /** Runs maintenance `count` times, a second apart. */
  maintain(count = 1): void {
    for (let turn = 0; turn < count; turn++) {
      this.sweeper.sweep();
      this.compactor.run();
      this.clock.advance(1000);
    }
  }

  /** Slots by task id, in the order of acceptance. */
  get tasks(): Map<string, number> {
    const { tasks } = this.owner.state;
    const slots = [...tasks.slots()].sort((a, b) => tasks.order[a]! - tasks.order[b]!);
    return new Map(slots.map((slot) => [fieldsOf(this.owner.state, slot).id, slot]));
  }

  cancel(...ids: readonly string[]): void {
    for (const id of ids) this.owner.cancel(this.tasks.get(id)!, '', () => {});
    this.clock.advance(100);
  }

  deadLetter(id: string, error = 'too late'): void {
    this.owner.transitions.expire(this.tasks.get(id)!, 'deadline', error, this.clock.now());
    this.clock.advance(100);
  }

  /** The orders of the entries in the mailbox. */
  orders(mailbox: string): number[] {
    const { tasks, mailboxes } = this.owner.state;
    const slots = [...tasks.slots()].filter((slot) => mailboxes.name(tasks.mailbox[slot]!) === mailbox);
    return slots.map((slot) => tasks.order[slot]!).sort((a, b) => a - b);
  }

  /** The `discarded` metric, by retention setting. */
  get discarded(): object {
    const counts = [...this.metrics.discarded.entries()].map(([key, { value }]) => [key, value] as const);
    return Object.fromEntries(counts.filter(([, count]) => count > 0));
  }

  get first(): number {
    return this.log.extent(this.number).first;
  }
}
