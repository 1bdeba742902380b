import { Replayer } from '../../../src/broker/owner/replay.ts';
import { IGNORED } from '../../../src/broker/owner/state-machine.ts';
import { idKey } from '../../../src/std/hash/id-hash.ts';
import { ShardState } from '../../../src/core/shard/state.ts';
import { NONE } from '../../../src/core/shard/task-table.ts';
import type { Append, Extent, Fill, Log, LogReader, Reading, Subject } from '../../../src/log/log.ts';
import { HubError } from '../../../src/std/errors.ts';
import type { LeaseName } from '../../../src/wire/native/lease.ts';
import { TextCache } from '../../../src/wire/codec/text-cache.ts';
import { Broken } from './ledger.ts';
import type { Life } from './life.ts';
import { difference, snapshot } from './snapshot.ts';

/** Any key will do, as only the broker uses the hashes of ids. */
const KEY = idKey('');

interface Stored {
  readonly subject: Subject;
  readonly bytes: Uint8Array;
}

/** The reference state of a shard: as if its broker had never crashed and its log had never been truncated. */
class Shadow {
  readonly state: ShardState;
  readonly records = new Map<number, Stored>();
  private readonly shard: number;
  private readonly applier: Replayer;

  constructor(shard: number, shards: number, knownIds: number, texts: TextCache) {
    this.shard = shard;
    this.state = new ShardState(shards, knownIds);
    this.applier = new Replayer(this.state, texts, KEY);
    this.applier.live(IGNORED);
  }

  /** Call when a reader of the log has received this record. */
  record(sequence: number, subject: Subject, bytes: Uint8Array): void {
    const last = this.state.sequence;
    if (sequence > last + 1)
      throw new Broken(`shard ${this.shard} has lost the records ${last + 1} to ${sequence - 1}`);
    if (sequence <= last) {
      const known = this.records.get(sequence);
      const same = !known || (known.subject === subject && Buffer.compare(known.bytes, bytes) === 0);
      if (!same) throw new Broken(`record ${sequence} of shard ${this.shard} has changed`);
      return;
    }
    this.records.set(sequence, { subject, bytes });
    this.applier.apply(sequence, subject, bytes);
  }
}

/** Checks that a broker's state matches its log, at any time and wherever the log begins. */
export class Shadows {
  private readonly shadows: Shadow[];
  private readonly shards: number;
  private readonly knownIds: number;
  private readonly texts = new TextCache(1024);

  constructor(shards: number, knownIds: number) {
    this.shards = shards;
    this.knownIds = knownIds;
    this.shadows = Array.from(
      { length: shards },
      (_, shard) => new Shadow(shard, shards, knownIds, this.texts),
    );
  }

  record(shard: number, sequence: number, subject: Subject, bytes: Uint8Array): void {
    this.shadows[shard]!.record(sequence, subject, bytes);
  }

  /** The log has lost all records after `last`. */
  lose(shard: number, last: number): void {
    const { records } = this.shadows[shard]!;
    const shadow = (this.shadows[shard] = new Shadow(shard, this.shards, this.knownIds, this.texts));
    for (const [sequence, { subject, bytes }] of records)
      if (sequence <= last) shadow.record(sequence, subject, bytes);
  }

  /** How often the task was delivered, according to the log; `undefined` if it has ended. */
  deliveries(shard: number, { order, tag }: LeaseName): number | undefined {
    const { state } = this.shadows[shard]!;
    const slot = state.find(order, tag);
    // A kept result has the name of its task.
    return slot === NONE || state.isKept(slot) ? undefined : state.tasks.deliveries[slot]!;
  }

  /**
   * Checks that a broker's state is the same as if it had seen every record. If `first` is given, a replay of the log
   * from there must lead to the same state.
   */
  check(shard: number, state: ShardState, first = Infinity): void {
    const { state: shadow } = this.shadows[shard]!;
    const { sequence } = state;
    // The broker does not know yet that the log has lost these records.
    if (sequence > shadow.sequence) return;
    const has = snapshot(state);
    if (sequence === shadow.sequence) {
      const wrong = difference(snapshot(shadow), has);
      if (wrong !== undefined)
        throw new Broken(
          `shard ${shard} at ${sequence}: - the reference state, + the broker's state\n${wrong}`,
        );
    }
    if (first > sequence + 1) return;
    const replayed = this.replay(shard, first, sequence);
    if (replayed.sequence !== sequence) return;
    const wrong = difference(has, snapshot(replayed));
    if (wrong !== undefined)
      throw new Broken(
        `shard ${shard} from ${first} to ${sequence}: - the broker's state, + after a replay\n${wrong}`,
      );
  }

  private replay(shard: number, first: number, last: number): ShardState {
    const { records } = this.shadows[shard]!;
    const state = new ShardState(this.shards, this.knownIds);
    const applier = new Replayer(state, this.texts, KEY);
    for (let sequence = first; sequence <= last; sequence++) {
      const record = records.get(sequence);
      if (!record) throw new Broken(`record ${sequence} of shard ${shard} should be there`);
      applier.apply(sequence, record.subject, record.bytes);
    }
    return state;
  }
}

/** Observes what a broker reads from its log. */
export interface Tap {
  /** The broker is about to get this record. */
  record(shard: number, sequence: number, subject: Subject, bytes: Uint8Array): void;
  /** The broker has applied a record. */
  applied(shard: number): void;
  /** The broker has applied all records that existed when it began to read. */
  caughtUp(shard: number): void;
  /** The latency of the next append, in milliseconds, and whether it gets lost. */
  way(): { readonly ms: number; readonly lost: boolean };
}

/** One process's view of a log that outlives it. */
export class TappedLog implements Log {
  readonly generation: string;
  readonly durability: Log['durability'];
  readonly shards: number;
  readonly truncateEveryMs: number | undefined;
  private readonly log: Log;
  private readonly life: Life;
  private readonly tap: Tap;

  constructor(log: Log, life: Life, tap: Tap) {
    this.log = log;
    this.life = life;
    this.tap = tap;
    this.durability = log.durability;
    this.shards = log.shards;
    this.truncateEveryMs = log.truncateEveryMs;
    this.generation = log.generation;
  }

  append(shard: number, append: Append, done: (error: HubError | undefined, sequence: number) => void): void {
    const { log, life } = this;
    if (life.over) return;
    const { ms, lost } = this.tap.way();
    const go = (): void => {
      if (lost) return done(new HubError('unavailable', 'the append was lost on its way'), 0);
      log.append(shard, append, (error, sequence) => {
        if (!life.over) done(error, sequence);
      });
    };
    if (ms > 0 || lost) life.after(ms, go);
    else go();
  }

  read(shard: number, from: number, reader: LogReader): Reading {
    const { life, tap } = this;
    return this.log.read(shard, from, {
      record(sequence, subject, bytes) {
        if (life.over) return;
        tap.record(shard, sequence, subject, bytes);
        reader.record(sequence, subject, bytes);
        tap.applied(shard);
      },
      caughtUp() {
        if (life.over) return;
        tap.caughtUp(shard);
        reader.caughtUp();
      },
      failed(error) {
        if (!life.over) reader.failed(error);
      },
    });
  }

  truncate(shard: number, before: number): void {
    if (!this.life.over) this.log.truncate(shard, before);
  }

  extent(shard: number): Extent {
    return this.log.extent(shard);
  }

  room(): number {
    return this.log.room();
  }

  fill(shard: number): Fill {
    return this.log.fill(shard);
  }

  get shared(): boolean {
    return this.log.shared;
  }

  close(): Promise<void> {
    return this.log.close();
  }
}
