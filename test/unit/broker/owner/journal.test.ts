import { describe, expect, test } from '@jest/globals';
import { Journal } from '../../../../src/broker/owner/journal.ts';
import { GroupCommitWindow } from '../../../../src/broker/owner/group-commit.ts';
import type { HubError } from '../../../../src/std/errors.ts';
import { silent } from '../../../../src/std/logger.ts';
import { readOwnerHead } from '../../../../src/wire/records/owner-record.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { HeldLog, operations } from '../../../support/held-log.ts';
import { SeededRandom } from '../../../support/random.ts';

const SESSION = '00000000000000a1';

class Desk {
  readonly clock: VirtualClock;
  readonly tick: GroupCommitWindow;
  readonly log = new HeldLog();
  readonly told: string[] = [];
  readonly warnings: string[] = [];
  /** Slots whose leases have ended before they were written. */
  readonly ended = new Set<number>();
  fenced: HubError | undefined;
  applied = 0;
  readonly journal: Journal;

  /** `beside` is another shard of the same broker. */
  constructor(seed = 1, beside?: Desk) {
    this.clock = beside?.clock ?? new VirtualClock();
    this.tick = beside?.tick ?? new GroupCommitWindow(this.clock, 3);
    this.journal = new Journal({
      log: this.log,
      clock: this.clock,
      random: new SeededRandom(seed),
      logger: { ...silent, warn: (fields) => this.warnings.push((fields as { error: string }).error) },
      shard: 1,
      tick: this.tick,
      leaseTag: ({ slot }) => (this.ended.has(slot) ? undefined : 70 + slot),
      applied: () => this.applied,
      fenced: (error) => (this.fenced = error),
    });
  }

  /** Creates a journal whose epoch has begun. */
  static open(beside?: Desk): Desk {
    const desk = new Desk(1, beside);
    desk.journal.open({ revision: 4, counter: 2 }, () => {});
    desk.store();
    return desk;
  }

  store(): void {
    this.applied = this.log.store();
  }

  /** Writes a `finish` transition. */
  finish(slot: number): void {
    this.journal.record.finish(slot, 7, slot, 1);
    this.journal.touch();
  }

  /** Commits a record with so many transitions that the owner counts as busy. */
  getBusy(): void {
    for (let slot = 1; slot <= 100; slot++) this.finish(slot);
    this.clock.advance(0);
    expect(this.written.at(-1)).toHaveLength(100);
    this.store();
  }

  waiter(name: string): () => void {
    return () => this.told.push(name);
  }

  /** The operations of each record that was appended so far. */
  get written(): string[][] {
    return this.log.appends.map(({ append }) => operations(append.bytes));
  }
}

describe('epochs', () => {
  test('an epoch begins when its unconditional first record is stored', () => {
    const desk = new Desk();
    desk.journal.open({ revision: 4, counter: 2 }, desk.waiter('began'));
    expect(desk.log.appends[0]).toMatchObject({ shard: 1, append: { subject: 'owner' } });
    expect(desk.log.appends[0]!.append.expectedOwner).toBeUndefined();
    expect(readOwnerHead(desk.log.appends[0]!.append.bytes)).toMatchObject({
      beginsEpoch: true,
      epoch: { revision: 4, counter: 2 },
    });
    expect(desk.told).toEqual([]);
    desk.store();
    expect([desk.told, desk.journal.idle]).toEqual([['began'], true]);
  });

  test('every later append is conditional on the previous owner record', () => {
    const desk = Desk.open();
    for (let slot = 1; slot <= 2; slot++) {
      desk.finish(slot);
      desk.clock.advance(10);
      desk.store();
    }
    expect(desk.log.appends.map(({ append }) => append.expectedOwner)).toEqual([undefined, 1, 2]);
  });
});

describe('transitions', () => {
  test('transitions are batched into one record while another record is in flight', () => {
    const desk = Desk.open();
    desk.finish(1);
    desk.clock.advance(10);
    desk.finish(2);
    desk.finish(3);
    desk.clock.advance(1000);
    expect(desk.log.waiting).toBe(1);
    desk.store();
    desk.clock.advance(10);
    expect(desk.written).toEqual([[], ['finish 1 7 1 1'], ['finish 2 7 2 1', 'finish 3 7 3 1']]);
  });

  test('after a busy record, the next write lingers exactly for the group commit window', () => {
    const desk = Desk.open();
    desk.getBusy();
    desk.finish(101);
    desk.clock.advance(2);
    expect(desk.log.waiting).toBe(0);
    desk.clock.advance(1);
    expect(desk.log.waiting).toBe(1);
  });

  test('a record with few transitions causes no lingering, however large its results are', () => {
    const desk = Desk.open();
    const entry = Buffer.alloc(1000);
    entry.writeUInt32LE(entry.length);
    for (let number = 1; number <= 8; number++) {
      desk.journal.record.post({ destination: 0, number, mailbox: 'reply:a', type: '', entry });
      desk.finish(number);
    }
    desk.clock.advance(0);
    desk.store();
    desk.finish(9);
    desk.clock.advance(0);
    expect(desk.log.waiting).toBe(1);
  });

  test('the busy shards of a broker write together, and a quiet shard writes at once', () => {
    const first = Desk.open();
    const [second, quiet] = [Desk.open(first), Desk.open(first)];
    const waiting = (): number[] => [first, second, quiet].map(({ log }) => log.waiting);
    first.getBusy();
    first.clock.advance(2);
    second.getBusy();
    for (const desk of [first, second, quiet]) desk.finish(101);
    first.clock.advance(0);
    expect(waiting()).toEqual([0, 0, 1]);
    first.clock.advance(1);
    expect(waiting()).toEqual([1, 1, 1]);
  });

  test('a transition is never split over two records', () => {
    const desk = Desk.open();
    const entry = Buffer.alloc(150_000);
    entry.writeUInt32LE(entry.length);
    for (let number = 1; number <= 5; number++) {
      desk.journal.record.finish(number, 7, number, 1);
      desk.journal.record.post({ destination: 0, number, mailbox: 'reply:a', type: '', entry });
      desk.journal.touch();
    }
    desk.clock.run(() => {
      while (desk.log.waiting > 0) desk.store();
      return desk.journal.idle;
    });
    const records = desk.written.slice(1);
    expect(records.length).toBeGreaterThan(1);
    expect(records.flat()).toEqual(
      [1, 2, 3, 4, 5].flatMap((n) => [`finish ${n} 7 ${n} 1`, `post 0 ${n} reply:a`]),
    );
    for (const record of records) {
      expect(record.filter((one) => one.startsWith('post'))).toHaveLength(record.length / 2);
    }
  });

  test('waiters are called in order, and only when their record is stored', () => {
    const desk = Desk.open();
    desk.finish(1);
    desk.journal.after(desk.waiter('first'));
    desk.clock.advance(10);
    desk.finish(2);
    desk.journal.after(desk.waiter('second'));
    expect(desk.told).toEqual([]);
    desk.store();
    expect(desk.told).toEqual(['first']);
    desk.clock.advance(10);
    desk.store();
    expect(desk.told).toEqual(['first', 'second']);
  });

  test('a waiter is called without a new record if nothing is uncommitted', () => {
    const desk = Desk.open();
    desk.journal.after(desk.waiter('nothing'));
    desk.clock.advance(10);
    expect([desk.told, desk.log.waiting, desk.journal.idle]).toEqual([['nothing'], 0, true]);
  });
});

describe('broadcast copies', () => {
  test('broadcast copies start a new record when the count or size limit is reached', () => {
    const desk = Desk.open();
    const { journal } = desk;
    const small = Buffer.alloc(100);
    const large = Buffer.alloc(250_000);
    for (const entry of [small, large]) entry.writeUInt32LE(entry.length);
    for (const [copies, entry] of [
      [5000, small],
      [4000, large],
      [1, small],
    ] as const) {
      journal.reserve(copies);
      journal.record.fanout(['a'], '', entry);
    }
    journal.touch();
    for (; !journal.idle; desk.clock.advance(3)) while (desk.log.waiting > 0) desk.store();
    expect(desk.written.slice(1).map((record) => record.length)).toEqual([1, 1, 1]);
  });
});

describe('leases', () => {
  test('a lease is written when it is 20 ms old', () => {
    const desk = Desk.open();
    desk.journal.lease(5, 41, 1, SESSION, desk.clock.now());
    expect(desk.journal.pendingLeases(SESSION)).toEqual([5]);
    desk.clock.advance(19);
    expect(desk.log.waiting).toBe(0);
    desk.clock.advance(1);
    expect(desk.written.at(-1)).toEqual([`lease ${SESSION} 41 75 5`]);
    expect(desk.journal.pendingLeases(SESSION)).toEqual([5]);
    expect(desk.journal.pendingLeases('another')).toEqual([]);
  });

  test('a lease is written in time even if the clock was set back', () => {
    const desk = Desk.open();
    desk.journal.lease(5, 41, 1, SESSION, desk.clock.now());
    desk.clock.set(-3_600_000);
    desk.journal.lease(6, 42, 1, SESSION, desk.clock.now());
    desk.clock.advance(20);
    desk.store();
    expect(desk.written.flat()).toHaveLength(2);
    expect(desk.journal.idle).toBe(true);
  });

  test('a lease that has ended within 20 ms is not written', () => {
    const desk = Desk.open();
    desk.journal.lease(5, 41, 1, SESSION, desk.clock.now());
    desk.journal.lease(6, 42, 1, SESSION, desk.clock.now());
    desk.ended.add(5);
    desk.clock.advance(100);
    expect(desk.written.at(-1)).toEqual([`lease ${SESSION} 42 76 6`]);
    desk.journal.lease(7, 43, 1, SESSION, desk.clock.now());
    desk.ended.add(7);
    desk.store();
    desk.clock.run();
    expect([desk.log.waiting, desk.journal.idle]).toEqual([0, true]);
  });

  test('an ended lease leaves no timer behind, and a valid one is still written', () => {
    const desk = Desk.open();
    const work = (...slots: number[]): void => {
      for (const slot of slots) desk.journal.lease(slot, 40 + slot, 1, SESSION, desk.clock.now());
      desk.ended.add(slots[0]!);
      desk.finish(slots[0]!);
      desk.clock.advance(1);
      desk.store();
    };
    work(1);
    expect([desk.clock.pending, desk.journal.idle]).toEqual([0, true]);
    work(2, 3);
    expect(desk.journal.pendingLeases(SESSION)).toEqual([3]);
    desk.clock.advance(19);
    expect(desk.written.at(-1)).toEqual([`lease ${SESSION} 43 73 3`]);
  });
});

describe('prologues', () => {
  test('a prologue precedes all transitions in its record, and waits until the state has caught up with the log', () => {
    const desk = Desk.open();
    desk.finish(1);
    desk.clock.advance(10);
    desk.log.store();
    desk.finish(2);
    desk.journal.prologue((record) => record.forwarded(1, 9), desk.waiter('prologue'));
    desk.clock.advance(10);
    expect(desk.written.at(-1)).toEqual(['finish 2 7 2 1']);
    desk.finish(3);
    desk.store();
    desk.journal.caughtUp();
    desk.clock.advance(10);
    expect(desk.written.at(-1)).toEqual(['forwarded 1 9', 'finish 3 7 3 1']);
    expect(desk.told).toEqual([]);
    desk.store();
    expect(desk.told).toEqual(['prologue']);
  });

  test('a waiting prologue does not poll', () => {
    const desk = Desk.open();
    desk.finish(1);
    desk.clock.advance(10);
    desk.log.store();
    desk.journal.prologue((record) => record.forwarded(1, 9), desk.waiter('prologue'));
    let turns = 0;
    while (turns < 100 && desk.clock.step()) turns++;
    expect(turns).toBeLessThan(10);
    desk.applied = 2;
    desk.journal.caughtUp();
    desk.clock.advance(10);
    expect(desk.written.at(-1)).toEqual(['forwarded 1 9']);
  });
});

describe('record size', () => {
  const MIB = 2 ** 20;
  const large = Buffer.alloc(5 * MIB);
  large.writeUInt32LE(large.length);

  /** Stores all appends, and returns the lengths of the records. */
  function lengths(desk: Desk): number[] {
    desk.clock.run(() => {
      while (desk.log.waiting > 0) desk.store();
      return desk.journal.idle;
    });
    return desk.log.appends.slice(1).map(({ append }) => append.bytes.length);
  }

  test("a large prologue and a large result go into separate records below the log's limit", () => {
    const desk = Desk.open();
    const posting = { number: 1, mailbox: 'reply:a', type: '', entry: large };
    desk.journal.prologue((record) => record.post({ ...posting, destination: 0 }), desk.waiter('prologue'));
    desk.journal.record.post({ ...posting, destination: 1 });
    desk.journal.after(desk.waiter('posted'));
    const sizes = lengths(desk);
    expect(sizes).toHaveLength(2);
    expect(Math.max(...sizes)).toBeLessThan(8 * MIB);
    expect(desk.told).toEqual(['prologue', 'posted']);
  });

  test("a backlog of leases is split into records below the log's limit", () => {
    const desk = Desk.open();
    for (let order = 1; order <= 600_000; order++) desk.journal.lease(5, order, 1, SESSION, desk.clock.now());
    const sizes = lengths(desk);
    expect(Math.max(...sizes)).toBeLessThan(MIB);
    expect(sizes.reduce((sum, size) => sum + size)).toBeGreaterThan(9 * MIB);
  });
});

describe('failed appends', () => {
  test('an append that lacks permission is retried and logged until it succeeds', () => {
    const desk = Desk.open();
    desk.finish(1);
    desk.clock.advance(10);
    for (let attempt = 0; attempt < 3; attempt++) {
      desk.log.refuse('permission');
      desk.clock.advance(1000);
    }
    expect([desk.fenced, desk.warnings]).toEqual([undefined, ['the log says permission']]);
    desk.store();
    expect(desk.journal.idle).toBe(true);
  });

  test.each(['invalid', 'corrupt', 'precondition', 'internal'] as const)(
    'a permanent error of the log (%s) closes the journal and stops its owner',
    (code) => {
      const desk = Desk.open();
      desk.finish(1);
      desk.journal.after(desk.waiter('never'));
      desk.clock.advance(10);
      desk.log.refuse(code);
      desk.clock.run();
      expect([desk.fenced?.code, desk.told, desk.log.waiting]).toEqual([code, [], 0]);
    },
  );

  test('an append is retried with the same bytes and id while the log is unavailable or full', () => {
    const desk = Desk.open();
    desk.finish(1);
    desk.journal.after(desk.waiter('stored'));
    desk.clock.advance(10);
    for (const code of ['unavailable', 'exhausted', 'unavailable'] as const) {
      desk.log.refuse(code);
      desk.clock.advance(1000);
    }
    const tries = desk.log.appends.slice(1).map(({ append }) => append);
    expect(tries).toHaveLength(4);
    expect(tries.every((one) => one.id === tries[0]!.id && one.bytes === tries[0]!.bytes)).toBe(true);
    expect([desk.told, desk.journal.idle]).toEqual([[], false]);
    desk.store();
    expect(desk.told).toEqual(['stored']);
    desk.finish(2);
    desk.clock.advance(10);
    expect(desk.log.appends.at(-1)!.append.id).not.toBe(tries[0]!.id);
  });

  test('the unacknowledged time of an append counts from its first attempt', () => {
    const desk = Desk.open();
    desk.finish(1);
    desk.clock.advance(0);
    desk.clock.advance(400);
    desk.log.refuse('unavailable');
    desk.clock.advance(400);
    expect(desk.journal.unanswered(desk.clock.now())).toBe(800);
    desk.store();
    expect(desk.journal.unanswered(desk.clock.now())).toBe(0);
  });

  test('a fenced journal reports the error, and neither writes nor calls waiters any more', () => {
    const desk = Desk.open();
    desk.finish(1);
    desk.journal.after(desk.waiter('never'));
    desk.clock.advance(10);
    desk.log.refuse('aborted');
    expect(desk.fenced?.code).toBe('aborted');
    desk.finish(2);
    desk.journal.after(desk.waiter('never'));
    desk.clock.run();
    expect([desk.told, desk.log.waiting]).toEqual([[], 0]);
  });

  test('an acknowledgement after the journal was closed calls no waiter', () => {
    const desk = Desk.open();
    desk.finish(1);
    desk.journal.after(desk.waiter('never'));
    desk.clock.advance(10);
    desk.journal.close();
    desk.store();
    desk.clock.run();
    expect(desk.told).toEqual([]);
  });
});

test('two owners that begin the same epoch use different append ids, so that the log does not deduplicate them', () => {
  const ids = [1, 2].map((seed) => {
    const desk = new Desk(seed);
    desk.journal.open({ revision: 4, counter: 2 }, () => {});
    return desk.log.appends[0]!.append.id;
  });
  expect(ids[0]).not.toBe(ids[1]);
});
