import { Replayer } from '../../../../src/broker/owner/log/replay.ts';
import type { StateListener } from '../../../../src/broker/owner/log/state-listener.ts';
import { NO_LISTENER } from '../../../../src/broker/owner/log/state-listener.ts';
import type { IdKey } from '../../../../src/std/hash/id-hash.ts';
import { idKey } from '../../../../src/std/hash/id-hash.ts';
import { ShardState } from '../../../../src/core/shard/state.ts';
import { NONE } from '../../../../src/core/shard/task-table.ts';
import type { BlobStore } from '../../../../src/log/blob-store.ts';
import type {
  Append,
  Extent,
  StoreUsage,
  Log,
  LogReader,
  ReadHandle,
  Subject,
} from '../../../../src/log/log.ts';
import { HubError } from '../../../../src/std/errors.ts';
import type { LeaseId } from '../../../../src/wire/native/frames/lease.ts';
import { TextCache } from '../../../../src/wire/codec/text-cache.ts';
import { InvariantViolation } from './ledger.ts';
import type { ProcessClock } from '../fakes/process-clock.ts';
import { difference, snapshot } from './snapshot.ts';

/** Returns the listener for the reference state of a shard, which sees each committed change once. */
export type ObserveShard = (shard: number, state: ShardState) => StateListener;

/** Notifies the listeners of all these observers, in order. */
export function observeAll(...observers: readonly (ObserveShard | undefined)[]): ObserveShard {
  return (shard, state) => {
    const listeners = observers.flatMap((observe) => observe?.(shard, state) ?? []);
    const notifiers = Object.keys(NO_LISTENER).map((event) => [
      event,
      (...args: unknown[]) => listeners.forEach((listener) => Reflect.get(listener, event)(...args)),
    ]);
    return Object.fromEntries(notifiers) as StateListener;
  };
}

interface Stored {
  readonly subject: Subject;
  readonly bytes: Uint8Array;
}

/** The reference state of a shard: as if its broker had never crashed and its log had never been truncated. */
class Shadow {
  readonly state: ShardState;
  readonly records = new Map<number, Stored>();
  private readonly shard: number;
  private readonly replayer: Replayer;

  constructor(
    shard: number,
    shards: number,
    dedupCapacity: number,
    texts: TextCache,
    key: IdKey,
    observe: ObserveShard,
  ) {
    this.shard = shard;
    this.state = new ShardState(shards, dedupCapacity);
    this.replayer = new Replayer(this.state, texts, key);
    this.replayer.goLive(observe(shard, this.state));
  }

  /** Call when a reader of the log has received this record. */
  record(sequence: number, subject: Subject, bytes: Uint8Array): void {
    const last = this.state.sequence;
    if (sequence > last + 1)
      throw new InvariantViolation(`shard ${this.shard} has lost the records ${last + 1} to ${sequence - 1}`);
    if (sequence <= last) {
      const known = this.records.get(sequence);
      const same = !known || (known.subject === subject && Buffer.compare(known.bytes, bytes) === 0);
      if (!same) throw new InvariantViolation(`record ${sequence} of shard ${this.shard} has changed`);
      return;
    }
    this.records.set(sequence, { subject, bytes });
    this.replayer.apply(sequence, subject, bytes);
  }
}

/** Checks that a broker's state matches its log, at any time and wherever the log begins. */
export class Shadows {
  private readonly shadows: Shadow[];
  private readonly shards: number;
  private readonly dedupCapacity: number;
  private readonly texts = new TextCache(1024);
  private readonly key: IdKey;
  private readonly observe: ObserveShard;

  /** @param generation that of the log, because some records name a task by an id that has to be hashed */
  constructor(
    shards: number,
    dedupCapacity: number,
    observe: ObserveShard = () => NO_LISTENER,
    generation = '',
  ) {
    this.key = idKey(generation);
    this.observe = observe;
    this.shards = shards;
    this.dedupCapacity = dedupCapacity;
    this.shadows = Array.from(
      { length: shards },
      (_, shard) => new Shadow(shard, shards, dedupCapacity, this.texts, this.key, observe),
    );
  }

  record(shard: number, sequence: number, subject: Subject, bytes: Uint8Array): void {
    this.shadows[shard]!.record(sequence, subject, bytes);
  }

  /** The log has lost all records after `last`. */
  lose(shard: number, last: number): void {
    const { records } = this.shadows[shard]!;
    const shadow = (this.shadows[shard] = new Shadow(
      shard,
      this.shards,
      this.dedupCapacity,
      this.texts,
      this.key,
      this.observe,
    ));
    for (const [sequence, { subject, bytes }] of records)
      if (sequence <= last) shadow.record(sequence, subject, bytes);
  }

  /** How often the task was delivered, according to the log; `undefined` if it has ended. */
  deliveries(shard: number, { order, tag }: LeaseId): number | undefined {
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
    const actual = snapshot(state);
    if (sequence === shadow.sequence) {
      const wrong = difference(snapshot(shadow), actual);
      if (wrong !== undefined)
        throw new InvariantViolation(
          `shard ${shard} at ${sequence}: - the reference state, + the broker's state\n${wrong}`,
        );
    }
    if (first > sequence + 1) return;
    const replayed = this.replay(shard, first, sequence);
    if (replayed.sequence !== sequence) return;
    const wrong = difference(actual, snapshot(replayed));
    if (wrong !== undefined)
      throw new InvariantViolation(
        `shard ${shard} from ${first} to ${sequence}: - the broker's state, + after a replay\n${wrong}`,
      );
  }

  private replay(shard: number, first: number, last: number): ShardState {
    const { records } = this.shadows[shard]!;
    const state = new ShardState(this.shards, this.dedupCapacity);
    const replayer = new Replayer(state, this.texts, this.key);
    for (let sequence = first; sequence <= last; sequence++) {
      const record = records.get(sequence);
      if (!record) throw new InvariantViolation(`record ${sequence} of shard ${shard} should be there`);
      replayer.apply(sequence, record.subject, record.bytes);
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
  appendFault(): { readonly ms: number; readonly lost: boolean };
}

/** One process's view of a log that outlives it. */
export class TappedLog implements Log {
  readonly generation: string;
  readonly durability: Log['durability'];
  readonly shards: number;
  readonly truncateEveryMs: number | undefined;
  readonly blobs: BlobStore | undefined;
  private readonly log: Log;
  private readonly processClock: ProcessClock;
  private readonly tap: Tap;

  constructor(log: Log, processClock: ProcessClock, tap: Tap, blobs?: BlobStore) {
    this.blobs = blobs;
    this.log = log;
    this.processClock = processClock;
    this.tap = tap;
    this.durability = log.durability;
    this.shards = log.shards;
    this.truncateEveryMs = log.truncateEveryMs;
    this.generation = log.generation;
  }

  append(shard: number, append: Append, done: (error: HubError | undefined, sequence: number) => void): void {
    const { log, processClock } = this;
    if (processClock.isDead) return;
    const { ms, lost } = this.tap.appendFault();
    const go = (): void => {
      if (lost) return done(new HubError('unavailable', 'the append was lost on its way'), 0);
      log.append(shard, append, (error, sequence) => {
        if (!processClock.isDead) done(error, sequence);
      });
    };
    if (ms > 0 || lost) processClock.after(ms, go);
    else go();
  }

  read(shard: number, from: number, reader: LogReader): ReadHandle {
    const { processClock, tap } = this;
    return this.log.read(shard, from, {
      onRecord(sequence, subject, bytes) {
        if (processClock.isDead) return;
        tap.record(shard, sequence, subject, bytes);
        reader.onRecord(sequence, subject, bytes);
        tap.applied(shard);
      },
      caughtUp() {
        if (processClock.isDead) return;
        tap.caughtUp(shard);
        reader.caughtUp();
      },
      failed(error) {
        if (!processClock.isDead) reader.failed(error);
      },
    });
  }

  truncate(shard: number, before: number): void {
    if (!this.processClock.isDead) this.log.truncate(shard, before);
  }

  scrub(...[shard, before, done]: Parameters<Log['scrub']>): void {
    if (this.processClock.isDead) return;
    this.log.scrub(shard, before, (...outcome) => {
      if (!this.processClock.isDead) done(...outcome);
    });
  }

  extent(shard: number): Extent {
    return this.log.extent(shard);
  }

  freeBytes(): number {
    return this.log.freeBytes();
  }

  usage(shard: number): StoreUsage {
    return this.log.usage(shard);
  }

  get shared(): boolean {
    return this.log.shared;
  }

  close(): Promise<void> {
    return this.log.close();
  }
}
