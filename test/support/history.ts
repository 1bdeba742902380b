import { Replayer } from '../../src/broker/owner/log/replay.ts';
import { NO_LISTENER } from '../../src/broker/owner/log/state-machine.ts';
import { writeCheckpoint } from '../../src/broker/owner/log/checkpoint.ts';
import { copySlot } from '../../src/broker/owner/log/compactor.ts';
import { idKey } from '../../src/std/hash/id-hash.ts';
import { type Epoch, ShardState } from '../../src/core/shard/state.ts';
import { Flag, Kind, NONE, State } from '../../src/core/shard/task-table.ts';
import type { Subject } from '../../src/log/log.ts';
import { encodeEntry, type EntryHead } from '../../src/wire/records/entry.ts';
import { taskHash } from '../../src/wire/native/task-scan.ts';
import type { CheckpointPart } from '../../src/wire/records/owner-record.ts';
import { OwnerRecordWriter } from '../../src/wire/records/owner-record.ts';
import { TasksRecordWriter } from '../../src/wire/records/tasks-record.ts';
import { TextCache } from '../../src/wire/codec/text-cache.ts';
import { SeededRandom } from './random.ts';

export const SHARDS = 2;
const KEY = idKey('history');
const MAILBOXES = ['planner', 'coder', 'type:ocr'];
const SESSIONS = ['00000000000000a1', '00000000000000b2'];
/** The flags of requeued tasks: none, or those for one and for two lost workers. */
const REQUEUE_FLAGS = [0, Flag.lost, Flag.lost | Flag.suspect];
const OUTCOMES = [1, 2, 3, 4, 5];

interface Stored {
  readonly sequence: number;
  readonly subject: Subject;
  readonly bytes: Uint8Array;
}

/** A state, and the replayer that builds it from a shard's log. */
interface Replica {
  readonly state: ShardState;
  readonly replayer: Replayer;
}

/**
 * A shard's log with a random history. Gateways and other shards append to it. Its owners succeed one another; each
 * makes random valid transitions, copies tasks forward, writes checkpoints and truncates the log.
 */
export class History {
  /** The records that have not been truncated. */
  retained: Stored[] = [];
  /** The state after applying every record since the beginning. */
  readonly reference: Replica;
  private owner: Replica;
  private epoch: Epoch = { revision: 0, counter: 1 };
  private duplicates: { order: number; tag: number }[] = [];
  private readonly random: SeededRandom;
  private readonly textCache = new TextCache(64);
  private readonly lastNumbers = Array.from({ length: SHARDS }, () => 0);
  /** The parts of the current checkpoint that are not written yet. */
  private parts: CheckpointPart[] = [];
  private sequence = 0;
  private now = 1_000_000;
  private readonly dedupCapacity: number;

  constructor(seed: number) {
    this.random = new SeededRandom(seed);
    this.dedupCapacity = 1 << this.random.below(8);
    this.reference = this.reader();
    this.reference.replayer.goLive(NO_LISTENER);
    this.owner = this.reference;
    this.takeOver();
  }

  /** Performs one random step. */
  step(): void {
    const { random } = this;
    this.now += random.below(1000);
    const what = random.below(20);
    if (what < 8) this.tasks();
    else if (what < 18) this.appendOwnerRecord();
    else if (what === 18) this.truncate();
    else this.takeOver();
  }

  /** Replays the retained records into a new state. */
  replay(): ShardState {
    return this.read().state;
  }

  private reader(): Replica {
    const state = new ShardState(SHARDS, this.dedupCapacity);
    return { state, replayer: new Replayer(state, this.textCache, KEY) };
  }

  private read(): Replica {
    const reader = this.reader();
    for (const { sequence, subject, bytes } of this.retained) reader.replayer.apply(sequence, subject, bytes);
    return reader;
  }

  private append(subject: Subject, bytes: Uint8Array): void {
    const sequence = ++this.sequence;
    this.retained.push({ sequence, subject, bytes });
    this.reference.replayer.apply(sequence, subject, bytes);
    if (this.owner !== this.reference) this.owner.replayer.apply(sequence, subject, bytes);
  }

  private tasks(): void {
    const { random } = this;
    const writer = new TasksRecordWriter();
    for (let left = 1 + random.below(4); left > 0; left--) {
      if (random.chance(0.2)) this.forward(writer);
      else {
        const mailbox = random.chance(0.1) ? '*' : this.pick(MAILBOXES);
        writer.add(mailbox, this.pick(['', 'ocr']), this.head(mailbox), Buffer.from(`task ${left}`), 0, 6);
      }
    }
    this.append('tasks', writer.finish(random.uint32(), this.now));
  }

  /** Adds an outbox message from another shard, sometimes a duplicate of its last one. */
  private forward(writer: TasksRecordWriter): void {
    const source = this.random.below(SHARDS);
    const again = this.lastNumbers[source]! > 0 && this.random.chance(0.3);
    const number = again ? this.lastNumbers[source]! : ++this.lastNumbers[source]!;
    const hash = Uint32Array.of(number, source, 0, 99);
    const entry = encodeEntry(
      { ...this.head('planner'), kind: Kind.result, hash },
      Buffer.from(`result ${number}`),
    );
    writer.forward(source, number, [{ mailbox: 'reply:planner', type: '', entry }]);
  }

  private head(mailbox: string): EntryHead {
    const { random } = this;
    const hash = new Uint32Array(4);
    taskHash(KEY, mailbox, `id ${random.below(60)}`, hash);
    return {
      kind: mailbox === '*' ? Kind.broadcast : Kind.task,
      priority: random.below(5),
      flags: random.chance(0.5) ? Flag.wantsResult : 0,
      maxAttempts: 0,
      hash,
      originHigh: 0,
      originLow: 0,
      deadline: random.chance(0.2) ? this.now + 500 : 0,
      notBefore: random.chance(0.2) ? this.now + 100 : 0,
    };
  }

  /** Appends an owner record, which at random begins with a prologue: a checkpoint part or copies. */
  private appendOwnerRecord(): void {
    const { random } = this;
    const { state } = this.owner;
    const record = new OwnerRecordWriter();
    if (this.parts.length === 0 && random.chance(0.2)) this.parts = this.checkpoint();
    const part = this.parts.shift();
    if (part) record.checkpoint(...part);
    if (random.chance(0.2)) this.copyOldest(record);
    this.dropDuplicates(record);
    for (const slot of state.tasks.slots()) if (random.chance(0.3)) this.writeTransition(slot, record);
    const destination = random.below(SHARDS);
    if (random.chance(0.3)) this.post(destination, record);
    if (random.chance(0.3)) record.forwarded(destination, state.outbox.issued(destination));
    if (random.chance(0.2)) record.expect(`id ${random.below(60)}`, this.pick(MAILBOXES), 'ocr', 'planner');
    if (random.chance(0.2))
      record.resolved(`id ${random.below(60)}`, this.pick(MAILBOXES), this.pick(OUTCOMES));
    this.append('owner', record.finishRecord(random.uint32(), this.epoch, this.now, false));
  }

  /** Makes a checkpoint in up to three parts. Records that others append before it is written are not in it. */
  private checkpoint(): CheckpointPart[] {
    const checkpoint = writeCheckpoint(this.owner.state);
    for (let left = this.random.below(3); left > 0; left--) this.tasks();
    const size = Math.ceil(checkpoint.length / (1 + this.random.below(3)));
    const count = Math.ceil(checkpoint.length / size);
    return Array.from({ length: count }, (_, number) => {
      const bytes = checkpoint.subarray(number * size, (number + 1) * size);
      return [bytes, number, count] as const;
    });
  }

  private writeTransition(slot: number, record: OwnerRecordWriter): void {
    const { random } = this;
    const { tasks, types } = this.owner.state;
    const name = [tasks.order[slot]!, tasks.tag[slot]!, slot] as const;
    const deliveries = tasks.deliveries[slot]!;
    const what = random.below(5);
    if (tasks.kind[slot] === Kind.broadcast) {
      record.fanout(MAILBOXES.slice(random.below(2)), types.text(tasks.type[slot]!), this.copyOf(slot));
      record.finish(...name, 5);
    } else if (tasks.state[slot] === State.dead) {
      if (what < 2) record.redrive(...name);
      else if (what === 2) record.finish(...name, 3);
    } else if (what === 0) record.lease(this.pick(SESSIONS), ...name, random.chance(0.3));
    else if (what === 1)
      record.release(...name, deliveries, this.now, random.chance(0.5), this.pick(REQUEUE_FLAGS));
    else if (what === 2 && tasks.kind[slot] === Kind.task && !(tasks.flags[slot]! & Flag.once)) {
      record.deadLetter(...name, deliveries, 'attempts', `error ${slot}`, random.chance(0.5));
    } else record.finish(...name, this.pick(OUTCOMES));
  }

  /** The entry for the copies of a broadcast, which are not retried. */
  private copyOf(slot: number): Uint8Array {
    const { tasks, batches } = this.owner.state;
    const offset = tasks.offset[slot]!;
    const entry = Uint8Array.from(
      batches.bytes(tasks.batch[slot]!).subarray(offset, offset + tasks.length[slot]!),
    );
    entry[10] = entry[10]! | Flag.once;
    return entry;
  }

  private post(destination: number, record: OwnerRecordWriter): void {
    const number = this.owner.state.outbox.issued(destination) + 1;
    const entry = encodeEntry(
      { ...this.head('planner'), kind: Kind.result },
      Buffer.from(`parcel ${number}`),
    );
    record.post({ destination, number, mailbox: 'reply:coder', type: '', entry });
  }

  private copyOldest(record: OwnerRecordWriter): void {
    const { state } = this.owner;
    const oldest = state.batches.oldest();
    if (oldest === NONE) return;
    for (const slot of state.tasks.slots())
      if (state.tasks.batch[slot] === oldest) copySlot(state, slot, record);
  }

  private dropDuplicates(record: OwnerRecordWriter): void {
    for (const { order, tag } of this.duplicates.splice(0)) record.drop(order, tag, NONE);
  }

  /** Truncates the log as far as the state allows, after one more owner record. */
  private truncate(): void {
    const point = this.owner.state.truncationPoint();
    this.appendOwnerRecord();
    this.retained = this.retained.filter(({ sequence }) => sequence >= point);
  }

  /** A new owner replays the retained log and continues. The former owner may still append a record, which is void. */
  private takeOver(): void {
    const { revision, counter } = this.epoch;
    this.duplicates = [];
    this.owner = this.read();
    const former = this.epoch;
    this.epoch = { revision, counter: counter + 1 };
    this.parts = [];
    this.append(
      'owner',
      new OwnerRecordWriter().finishRecord(this.random.uint32(), this.epoch, this.now, true),
    );
    this.owner.replayer.goLive({
      ...NO_LISTENER,
      duplicate: (order, tag) => this.duplicates.push({ order, tag }),
    });
    if (this.random.chance(0.5)) this.appendStaleRecord(former);
  }

  private appendStaleRecord(epoch: Epoch): void {
    const record = new OwnerRecordWriter();
    const { tasks } = this.owner.state;
    for (const slot of tasks.slots()) record.finish(tasks.order[slot]!, tasks.tag[slot]!, slot, 1);
    this.append('owner', record.finishRecord(this.random.uint32(), epoch, this.now, false));
  }

  private pick<T>(of: readonly T[]): T {
    return of[this.random.below(of.length)]!;
  }
}
