import { describe, test } from '@jest/globals';
import { FileLog, type FileLogOptions } from '../../../../src/log/file/file-log.ts';
import type { Subject } from '../../../../src/log/log.ts';
import { silent } from '../../../../src/std/logger.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { Recorder, type Seen } from '../../../support/fixtures/log-reader.ts';
import { SeededRandom } from '../../../support/random.ts';
import { SimStorage } from '../../../support/sim/fakes/sim-storage.ts';

const SEEDS = Number(process.env['SEEDS'] ?? 200);
const FIRST_SEED = Number(process.env['PROPERTY_SEED'] ?? 1);
const SHARDS = 3;
const STEPS = 120;
const SYNCS = ['always', 'interval', 'none'] as const;

interface Sent {
  readonly subject: Subject;
  readonly text: string;
  readonly expectedOwner: number | undefined;
}

/** What a shard may and must hold. */
class ShardModel {
  /** Acknowledged records by sequence. */
  acked = new Map<number, Sent>();
  /** Appends without an outcome. */
  open = new Set<Sent>();
  /** The highest requested truncation point. */
  before = 1;
  watchBuffer = new Recorder();
}

/** Successive processes of a log on one disk. */
class World {
  readonly random: SeededRandom;
  readonly clock: VirtualClock;
  readonly disk: SimStorage;
  readonly options: FileLogOptions;
  readonly shards = Array.from({ length: SHARDS }, () => new ShardModel());
  log: FileLog;
  #texts = 0;

  constructor(seed: number) {
    const random = new SeededRandom(seed);
    this.random = random;
    this.clock = new VirtualClock({ random: () => random.float() });
    const slow = random.below(4);
    this.disk = new SimStorage(this.clock, random, { delayMs: () => (slow === 0 ? 0 : random.below(slow)) });
    this.options = {
      storage: this.disk,
      clock: this.clock,
      logger: silent,
      shards: SHARDS,
      generation: random.token(16),
      sync: SYNCS[random.below(SYNCS.length)] as FileLogOptions['sync'],
      syncIntervalMs: 7,
      segmentBytes: 1024 << random.below(5),
    };
    this.log = this.#open();
  }

  run(): void {
    for (let step = 0; step < STEPS; step++) this.#step();
    this.#restart('kill');
    this.#scrubToEnd();
    const closed = this.log.close();
    void closed;
    this.clock.run();
    this.log = this.#open();
    this.#check('kept');
  }

  #step(): void {
    const { random } = this;
    const shard = random.below(SHARDS);
    const choice = random.float();
    if (choice < 0.55)
      for (let count = random.below(8); count >= 0; count--) this.#append(random.below(SHARDS));
    else if (choice < 0.72) this.#truncate(shard);
    else if (choice < 0.75) this.#scrub(shard);
    else if (choice < 0.93) this.clock.advance(random.below(12));
    else if (choice < 0.95) this.disk.failNext(random.chance(0.7) ? 'write' : 'create', 'ENOSPC');
    else if (choice < 0.96) this.disk.failNext(random.chance(0.5) ? 'write' : 'sync', 'EIO');
    else this.#restart(random.chance(0.5) ? 'kill' : 'crash');
    for (let calls = random.below(30); calls > 0; calls--) this.clock.tick();
    this.#matches();
  }

  #append(shard: number): void {
    const { random, log } = this;
    const model = this.shards[shard] as ShardModel;
    if (random.chance(0.02)) this.#readAgain(model, shard);
    const subject = random.chance(0.3) ? 'owner' : 'tasks';
    const owners = model.watchBuffer.seen.filter((seen) => seen.subject === 'owner');
    const expectedOwner =
      subject === 'owner' && random.chance(0.6) ? (owners.at(-1)?.sequence ?? random.below(3)) : undefined;
    const certain =
      expectedOwner !== undefined &&
      expectedOwner === owners.at(-1)?.sequence &&
      ![...model.open].some((open) => open.subject === 'owner');
    const size = random.chance(0.05) ? random.below(6000) : random.below(200);
    const sent: Sent = { subject, text: `<${++this.#texts}>${'x'.repeat(size)}`, expectedOwner };
    const append = { subject, bytes: Buffer.from(sent.text), id: `${this.#texts}` } as const;
    model.open.add(sent);
    const conditional = expectedOwner === undefined ? append : { ...append, expectedOwner };
    log.append(shard, conditional, (error, sequence) => {
      if (log !== this.log) throw new Error('the dead answered');
      if (error?.code === 'unavailable') return;
      if (!model.open.delete(sent)) throw new Error('answered twice');
      if (error === undefined) model.acked.set(sequence, sent);
      else if (error.code === 'aborted') must(!certain, 'the only owner goes on');
      else must(error.code === 'exhausted', 'no other reason to refuse');
    });
  }

  /** A second reader, which must get the same records as the first. */
  #readAgain(model: ShardModel, shard: number): void {
    const { log } = this;
    const { watchBuffer } = model;
    const second = new Recorder();
    second.afterRecord = (sequence) => {
      const first = watchBuffer.seen.find((seen) => seen.sequence === sequence);
      must(first === undefined || first.text === second.seen.at(-1)?.text, 'all readers see the same');
    };
    second.failed = ({ code }) => must(code === 'unavailable', 'a log fails only as unavailable');
    log.read(shard, 1, second);
  }

  #truncate(shard: number): void {
    const model = this.shards[shard] as ShardModel;
    const { first, last } = this.log.extent(shard);
    const before = first + this.random.below(last - first + 2);
    this.log.truncate(shard, before);
    model.before = Math.max(model.before, before);
  }

  /** After a scrub, the disk has no record of the shard that was truncated before it. */
  #scrub(shard: number, done = (_error) => {}): void {
    const { first } = this.log.extent(shard);
    const truncated = [...this.shards[shard]!.acked]
      .filter(([sequence]) => sequence < first)
      .map(([, { text }]) => /<\d+>/.exec(text)![0]);
    this.log.scrub(shard, first, (error) => {
      if (error === undefined) {
        const stored = new Set(this.disk.allBytes().toString('latin1').match(/<\d+>/g));
        must(!truncated.some((text) => stored.has(text)), 'scrubbed is gone');
      } else must(error.code === 'exhausted' || error.code === 'unavailable', 'only faults fail a scrub');
      done(error);
    });
  }

  #scrubToEnd(): void {
    let isDone = false;
    this.#scrub(0, (error) => {
      must(error === undefined, 'a scrub succeeds after any interrupted one');
      isDone = true;
    });
    this.clock.run(() => isDone);
    must(isDone, 'a scrub ends');
  }

  #restart(how: 'kill' | 'crash'): void {
    this.disk[how]();
    this.clock.clear();
    this.log = this.#open();
    const lossy = how === 'crash' && this.options.sync !== 'always';
    this.#check(lossy ? 'lost' : 'kept');
  }

  #open(): FileLog {
    let opened: FileLog | undefined;
    FileLog.recover(this.options, (error, log) => {
      if (error !== undefined) throw error;
      opened = log;
    });
    this.clock.run(() => opened !== undefined);
    const log = opened as FileLog;
    for (const [shard, model] of this.shards.entries()) {
      model.watchBuffer = new Recorder();
      log.read(shard, 1, model.watchBuffer);
    }
    this.clock.run(() => this.shards.every(({ watchBuffer }) => watchBuffer.caughtUpAt !== undefined));
    return log;
  }

  /** After a restart, the log holds all acknowledged records, and perhaps some that were in flight. */
  #check(promise: 'kept' | 'lost'): void {
    for (const model of this.shards) {
      const { seen } = model.watchBuffer;
      const read = new Map(seen.map((record) => [record.sequence, record]));
      const last = seen.at(-1)?.sequence ?? 0;
      seen.forEach(({ sequence }, index) =>
        must(sequence === last - seen.length + 1 + index, 'without gaps'),
      );
      if (promise === 'kept') {
        const owner = Math.max(
          0,
          ...[...model.acked].map(([at, { subject }]) => (subject === 'owner' ? at : 0)),
        );
        for (const sequence of model.acked.keys()) {
          if (sequence >= model.before || sequence === owner)
            must(read.has(sequence), 'acknowledged is kept');
        }
      }
      for (const [sequence, { text, subject }] of read) {
        const sent = model.acked.get(sequence) ?? [...model.open].find((open) => open.text === text);
        if (sent === undefined) throw new Error('a record that nobody has sent');
        must(sent.text === text && sent.subject === subject, 'records stay as they were');
        model.acked.set(sequence, sent);
      }
      for (const sequence of model.acked.keys()) if (sequence > last) model.acked.delete(sequence);
      model.before = Math.min(model.before, last + 1);
      model.open.clear();
      checkFencing(model, seen);
    }
  }

  /** A live reader has seen what was acknowledged, in order. */
  #matches(): void {
    for (const [shard, { acked, watchBuffer }] of this.shards.entries()) {
      if (watchBuffer.error !== undefined) {
        must(watchBuffer.error.code === 'unavailable', 'a log fails only as unavailable');
        this.#restart(this.random.chance(0.5) ? 'kill' : 'crash');
        return;
      }
      const { first, last } = this.log.extent(shard);
      must(last === (watchBuffer.seen.at(-1)?.sequence ?? first - 1), 'readers are up to date');
      for (const { sequence, text } of watchBuffer.seen.slice(-5)) {
        must(acked.get(sequence)?.text === text, 'readers see what was acknowledged');
      }
    }
  }
}

/** A cheap `expect`, because it is called a million times. */
function must(holds: boolean, promise: string): void {
  if (!holds) throw new Error(`broken: ${promise}`);
}

/** Each conditional record follows the owner record it expected. */
function checkFencing({ acked }: ShardModel, seen: readonly Seen[]): void {
  let lastOwner: number | undefined;
  for (const { sequence, subject } of seen) {
    if (subject !== 'owner') continue;
    const expected = acked.get(sequence)?.expectedOwner;
    if (expected !== undefined && lastOwner !== undefined) must(expected === lastOwner, 'fenced');
    lastOwner = sequence;
  }
}

describe('a file log with random crashes', () => {
  test(`the log keeps every acknowledged record and invents none, and a scrub leaves no truncated one (${SEEDS} seeds)`, () => {
    const only = process.env['SEED'];
    const from = only === undefined ? FIRST_SEED : Number(only);
    const to = only === undefined ? from + SEEDS - 1 : from;
    for (let seed = from; seed <= to; seed++) {
      try {
        new World(seed).run();
      } catch (error) {
        throw new Error(`seed ${seed} (run it alone with SEED=${seed})`, { cause: error });
      }
    }
  });
});
