import { describe, expect, test } from '@jest/globals';
import { DEFERRED_MS, LogWriter } from '../../../../../src/broker/owner/log/log-writer.ts';
import { GroupCommitWindow } from '../../../../../src/broker/base/group-commit.ts';
import type { HubError } from '../../../../../src/std/errors.ts';
import { silent } from '../../../../../src/std/logger.ts';
import { readOwnerHead } from '../../../../../src/wire/records/owner-record-reader.ts';
import { VirtualClock } from '../../../../support/clock.ts';
import { HeldLog, operations } from '../../../../support/fixtures/held-log.ts';
import { SeededRandom } from '../../../../support/random.ts';

const SESSION = '00000000000000a1';

class LogWriterFixture {
  readonly clock: VirtualClock;
  readonly groupCommit: GroupCommitWindow;
  readonly log = new HeldLog();
  readonly notified: string[] = [];
  readonly warnings: string[] = [];
  /** Slots whose leases have ended before they were written. */
  readonly ended = new Set<number>();
  fenced: HubError | undefined;
  applied = 0;
  paceMs = 0;
  readonly logWriter: LogWriter;

  /** `beside` is another shard of the same broker. */
  constructor(seed = 1, beside?: LogWriterFixture) {
    this.clock = beside?.clock ?? new VirtualClock();
    this.groupCommit =
      beside?.groupCommit ??
      new GroupCommitWindow({ clock: this.clock, tickMs: 3, paceMs: () => this.paceMs });
    this.logWriter = new LogWriter({
      log: this.log,
      clock: this.clock,
      random: new SeededRandom(seed),
      logger: { ...silent, warn: (fields) => this.warnings.push((fields as { error: string }).error) },
      shard: 1,
      groupCommit: this.groupCommit,
      leaseTag: ({ slot }) => (this.ended.has(slot) ? undefined : 70 + slot),
      applied: () => this.applied,
      fenced: (error) => (this.fenced = error),
    });
  }

  /** Creates a log writer whose epoch has begun. */
  static open(beside?: LogWriterFixture): LogWriterFixture {
    const fixture = new LogWriterFixture(1, beside);
    fixture.logWriter.open({ revision: 4, counter: 2 }, () => {});
    fixture.store();
    return fixture;
  }

  store(): void {
    this.applied = this.log.store();
  }

  /** Writes a `finish` transition. */
  finish(slot: number): void {
    this.logWriter.record.finish(slot, 7, slot, 1);
    this.logWriter.touch();
  }

  /** Commits a record with so many transitions that the owner counts as busy. */
  getBusy(): void {
    for (let slot = 1; slot <= 100; slot++) this.finish(slot);
    this.clock.advance(0);
    expect(this.written.at(-1)).toHaveLength(100);
    this.store();
  }

  waiter(name: string): () => void {
    return () => this.notified.push(name);
  }

  /** The operations of each record that was appended so far. */
  get written(): string[][] {
    return this.log.appends.map(({ append }) => operations(append.bytes));
  }
}

describe('epochs', () => {
  test('an epoch begins when its unconditional first record is stored', () => {
    const fixture = new LogWriterFixture();
    fixture.logWriter.open({ revision: 4, counter: 2 }, fixture.waiter('began'));
    expect(fixture.log.appends[0]).toMatchObject({ shard: 1, append: { subject: 'owner' } });
    expect(fixture.log.appends[0]!.append.expectedOwner).toBeUndefined();
    expect(readOwnerHead(fixture.log.appends[0]!.append.bytes)).toMatchObject({
      beginsEpoch: true,
      epoch: { revision: 4, counter: 2 },
    });
    expect(fixture.notified).toEqual([]);
    fixture.store();
    expect([fixture.notified, fixture.logWriter.idle]).toEqual([['began'], true]);
  });

  test('every later append is conditional on the previous owner record', () => {
    const fixture = LogWriterFixture.open();
    for (let slot = 1; slot <= 2; slot++) {
      fixture.finish(slot);
      fixture.clock.advance(10);
      fixture.store();
    }
    expect(fixture.log.appends.map(({ append }) => append.expectedOwner)).toEqual([undefined, 1, 2]);
  });
});

describe('operations that nothing waits for', () => {
  const withForwarded = (): LogWriterFixture => {
    const fixture = LogWriterFixture.open();
    fixture.logWriter.record.forwarded(2, 1);
    fixture.logWriter.touchLater();
    fixture.clock.advance(5);
    return fixture;
  };
  const recordSizes = ({ written }: LogWriterFixture): number[] =>
    written.slice(1).map(({ length }) => length);

  test.each<[string, (fixture: LogWriterFixture) => void, number[]]>([
    ['is not written at once', () => {}, []],
    ['joins the record of the next transition', (fixture) => fixture.finish(1), [2]],
    ['is written after 20 ms', ({ clock }) => clock.advance(15), [1]],
    ['is written before a handover', ({ logWriter }) => logWriter.flushAll(() => {}), [1]],
  ])('an operation that nothing waits for %s', (_title, act, expected) => {
    const fixture = withForwarded();
    act(fixture);
    fixture.clock.advance(0);
    expect(recordSizes(fixture)).toEqual(expected);
  });
});

describe('deferred operations', () => {
  const deferring = (fixture = LogWriterFixture.open()): LogWriterFixture => {
    fixture.logWriter.defer().finish(9, 7, 9, 1);
    fixture.logWriter.after(fixture.waiter('committed'), undefined, true);
    return fixture;
  };
  const lease = ({ logWriter, clock }: LogWriterFixture): void => {
    logWriter.lease(1, 1, 1, SESSION, clock.now());
    clock.advance(20);
  };

  test.each<[string, (fixture: LogWriterFixture) => void, number[]]>([
    ['waits', ({ clock }) => clock.advance(DEFERRED_MS - 1), []],
    ['is written when its time is up', ({ clock }) => clock.advance(DEFERRED_MS), [1]],
    ['joins the next transition', (fixture) => fixture.finish(1), [2]],
    ['joins a lease, and does not delay it', lease, [2]],
    ['is not written for a lease that has ended', (fixture) => (fixture.ended.add(1), lease(fixture)), []],
    ['is written for a waiter that must not wait', ({ logWriter }) => logWriter.after(() => {}), [1]],
    ['is written on request', ({ logWriter }) => logWriter.flushDeferred(), [1]],
    ['is written before a handover', ({ logWriter }) => logWriter.flushAll(() => {}), [1]],
  ])('a deferred operation %s', (_title, act, expected) => {
    const fixture = deferring();
    act(fixture);
    fixture.clock.advance(0);
    expect(fixture.written.slice(1).map(({ length }) => length)).toEqual(expected);
    expect(fixture.notified).toEqual([]);
  });

  test('it keeps waiting after the record in flight, and its waiter is called at its own commit', () => {
    const fixture = LogWriterFixture.open();
    fixture.finish(1);
    fixture.clock.advance(0);
    deferring(fixture).store();
    fixture.clock.advance(DEFERRED_MS - 1);
    expect([fixture.log.waiting, fixture.notified]).toEqual([0, []]);
    fixture.clock.advance(1);
    fixture.store();
    expect([fixture.notified, fixture.logWriter.idle]).toEqual([['committed'], true]);
  });

  test('it does not delay an earlier transition', () => {
    const fixture = LogWriterFixture.open();
    fixture.finish(1);
    fixture.clock.advance(0);
    fixture.finish(2);
    deferring(fixture).store();
    expect(fixture.written.at(-1)).toEqual(['finish 2 7 2 1', 'finish 9 7 9 1']);
  });
});

describe('transitions', () => {
  test('while commits are paced, a quiet shard and its leases wait for the window too', () => {
    const first = LogWriterFixture.open();
    const [second, third] = [LogWriterFixture.open(first), LogWriterFixture.open(first)];
    first.paceMs = 80;
    first.finish(1);
    first.clock.advance(0);
    second.finish(1);
    third.logWriter.lease(1, 1, 1, SESSION, first.clock.now());
    first.clock.advance(79);
    expect([second.log.waiting, third.log.waiting]).toEqual([0, 0]);
    first.clock.advance(1);
    expect([second.log.waiting, third.log.waiting]).toEqual([1, 1]);
  });

  test('transitions are batched into one record while another record is in flight', () => {
    const fixture = LogWriterFixture.open();
    fixture.finish(1);
    fixture.clock.advance(10);
    fixture.finish(2);
    fixture.finish(3);
    fixture.clock.advance(1000);
    expect(fixture.log.waiting).toBe(1);
    fixture.store();
    fixture.clock.advance(10);
    expect(fixture.written).toEqual([[], ['finish 1 7 1 1'], ['finish 2 7 2 1', 'finish 3 7 3 1']]);
  });

  test('after a busy record, the next write lingers exactly for the group commit window', () => {
    const fixture = LogWriterFixture.open();
    fixture.getBusy();
    fixture.finish(101);
    fixture.clock.advance(2);
    expect(fixture.log.waiting).toBe(0);
    fixture.clock.advance(1);
    expect(fixture.log.waiting).toBe(1);
  });

  test('a record with few transitions causes no lingering, however large its results are', () => {
    const fixture = LogWriterFixture.open();
    const entry = Buffer.alloc(1000);
    entry.writeUInt32LE(entry.length);
    for (let number = 1; number <= 8; number++) {
      fixture.logWriter.record.post({ destination: 0, number, mailbox: 'reply:a', type: '', entry });
      fixture.finish(number);
    }
    fixture.clock.advance(0);
    fixture.store();
    fixture.finish(9);
    fixture.clock.advance(0);
    expect(fixture.log.waiting).toBe(1);
  });

  test('the busy shards of a broker write together, and a quiet shard writes at once', () => {
    const first = LogWriterFixture.open();
    const [second, quiet] = [LogWriterFixture.open(first), LogWriterFixture.open(first)];
    const waiting = (): number[] => [first, second, quiet].map(({ log }) => log.waiting);
    first.getBusy();
    first.clock.advance(2);
    second.getBusy();
    for (const fixture of [first, second, quiet]) fixture.finish(101);
    first.clock.advance(0);
    expect(waiting()).toEqual([0, 0, 1]);
    first.clock.advance(1);
    expect(waiting()).toEqual([1, 1, 1]);
  });

  test('a transition is never split over two records', () => {
    const fixture = LogWriterFixture.open();
    const entry = Buffer.alloc(150_000);
    entry.writeUInt32LE(entry.length);
    for (let number = 1; number <= 5; number++) {
      fixture.logWriter.record.finish(number, 7, number, 1);
      fixture.logWriter.record.post({ destination: 0, number, mailbox: 'reply:a', type: '', entry });
      fixture.logWriter.touch();
    }
    fixture.clock.run(() => {
      while (fixture.log.waiting > 0) fixture.store();
      return fixture.logWriter.idle;
    });
    const records = fixture.written.slice(1);
    expect(records.length).toBeGreaterThan(1);
    expect(records.flat()).toEqual(
      [1, 2, 3, 4, 5].flatMap((n) => [`finish ${n} 7 ${n} 1`, `post 0 ${n} reply:a`]),
    );
    for (const record of records) {
      expect(record.filter((one) => one.startsWith('post'))).toHaveLength(record.length / 2);
    }
  });

  test('waiters are called in order, and only when their record is stored', () => {
    const fixture = LogWriterFixture.open();
    fixture.finish(1);
    fixture.logWriter.after(fixture.waiter('first'));
    fixture.clock.advance(10);
    fixture.finish(2);
    fixture.logWriter.after(fixture.waiter('second'));
    expect(fixture.notified).toEqual([]);
    fixture.store();
    expect(fixture.notified).toEqual(['first']);
    fixture.clock.advance(10);
    fixture.store();
    expect(fixture.notified).toEqual(['first', 'second']);
  });

  test('a waiter is called without a new record if nothing is uncommitted', () => {
    const fixture = LogWriterFixture.open();
    fixture.logWriter.after(fixture.waiter('nothing'));
    fixture.clock.advance(10);
    expect([fixture.notified, fixture.log.waiting, fixture.logWriter.idle]).toEqual([['nothing'], 0, true]);
  });
});

describe('broadcast copies', () => {
  test('broadcast copies start a new record when the count or size limit is reached', () => {
    const fixture = LogWriterFixture.open();
    const { logWriter } = fixture;
    const small = Buffer.alloc(100);
    const large = Buffer.alloc(250_000);
    for (const entry of [small, large]) entry.writeUInt32LE(entry.length);
    for (const [copies, entry] of [
      [5000, small],
      [4000, large],
      [1, small],
    ] as const) {
      logWriter.reserve(copies);
      logWriter.record.fanout(['a'], '', entry);
    }
    logWriter.touch();
    for (; !logWriter.idle; fixture.clock.advance(3)) while (fixture.log.waiting > 0) fixture.store();
    expect(fixture.written.slice(1).map((record) => record.length)).toEqual([1, 1, 1]);
  });
});

describe('leases', () => {
  test('a lease is written when it is 20 ms old', () => {
    const fixture = LogWriterFixture.open();
    fixture.logWriter.lease(5, 41, 1, SESSION, fixture.clock.now());
    expect(fixture.logWriter.pendingLeases(SESSION)).toEqual([5]);
    fixture.clock.advance(19);
    expect(fixture.log.waiting).toBe(0);
    fixture.clock.advance(1);
    expect(fixture.written.at(-1)).toEqual([`lease ${SESSION} 41 75 5`]);
    expect(fixture.logWriter.pendingLeases(SESSION)).toEqual([5]);
    expect(fixture.logWriter.pendingLeases('another')).toEqual([]);
  });

  test('a lease is written in time even if the clock was set back', () => {
    const fixture = LogWriterFixture.open();
    fixture.logWriter.lease(5, 41, 1, SESSION, fixture.clock.now());
    fixture.clock.set(-3_600_000);
    fixture.logWriter.lease(6, 42, 1, SESSION, fixture.clock.now());
    fixture.clock.advance(20);
    fixture.store();
    expect(fixture.written.flat()).toHaveLength(2);
    expect(fixture.logWriter.idle).toBe(true);
  });

  test('a lease that has ended within 20 ms is not written', () => {
    const fixture = LogWriterFixture.open();
    fixture.logWriter.lease(5, 41, 1, SESSION, fixture.clock.now());
    fixture.logWriter.lease(6, 42, 1, SESSION, fixture.clock.now());
    fixture.ended.add(5);
    fixture.clock.advance(100);
    expect(fixture.written.at(-1)).toEqual([`lease ${SESSION} 42 76 6`]);
    fixture.logWriter.lease(7, 43, 1, SESSION, fixture.clock.now());
    fixture.ended.add(7);
    fixture.store();
    fixture.clock.run();
    expect([fixture.log.waiting, fixture.logWriter.idle]).toEqual([0, true]);
  });

  test('an ended lease leaves no timer behind, and a valid one is still written', () => {
    const fixture = LogWriterFixture.open();
    const work = (...slots: number[]): void => {
      for (const slot of slots) fixture.logWriter.lease(slot, 40 + slot, 1, SESSION, fixture.clock.now());
      fixture.ended.add(slots[0]!);
      fixture.finish(slots[0]!);
      fixture.clock.advance(1);
      fixture.store();
    };
    work(1);
    expect([fixture.clock.pending, fixture.logWriter.idle]).toEqual([0, true]);
    work(2, 3);
    expect(fixture.logWriter.pendingLeases(SESSION)).toEqual([3]);
    fixture.clock.advance(19);
    expect(fixture.written.at(-1)).toEqual([`lease ${SESSION} 43 73 3`]);
  });
});

describe('prologues', () => {
  test('a prologue precedes all transitions in its record, and waits until the state has caught up with the log', () => {
    const fixture = LogWriterFixture.open();
    fixture.finish(1);
    fixture.clock.advance(10);
    fixture.log.store();
    fixture.finish(2);
    fixture.logWriter.prologue((record) => record.forwarded(1, 9), fixture.waiter('prologue'));
    fixture.clock.advance(10);
    expect(fixture.written.at(-1)).toEqual(['finish 2 7 2 1']);
    fixture.finish(3);
    fixture.store();
    fixture.logWriter.caughtUp();
    fixture.clock.advance(10);
    expect(fixture.written.at(-1)).toEqual(['forwarded 1 9', 'finish 3 7 3 1']);
    expect(fixture.notified).toEqual([]);
    fixture.store();
    expect(fixture.notified).toEqual(['prologue']);
  });

  test('a waiting prologue does not poll', () => {
    const fixture = LogWriterFixture.open();
    fixture.finish(1);
    fixture.clock.advance(10);
    fixture.log.store();
    fixture.logWriter.prologue((record) => record.forwarded(1, 9), fixture.waiter('prologue'));
    let scheduler = 0;
    while (scheduler < 100 && fixture.clock.step()) scheduler++;
    expect(scheduler).toBeLessThan(10);
    fixture.applied = 2;
    fixture.logWriter.caughtUp();
    fixture.clock.advance(10);
    expect(fixture.written.at(-1)).toEqual(['forwarded 1 9']);
  });
});

describe('record size', () => {
  const MIB = 2 ** 20;
  const large = Buffer.alloc(5 * MIB);
  large.writeUInt32LE(large.length);

  /** Stores all appends, and returns the lengths of the records. */
  function lengths(fixture: LogWriterFixture): number[] {
    fixture.clock.run(() => {
      while (fixture.log.waiting > 0) fixture.store();
      return fixture.logWriter.idle;
    });
    return fixture.log.appends.slice(1).map(({ append }) => append.bytes.length);
  }

  test("a large prologue and a large result go into separate records below the log's limit", () => {
    const fixture = LogWriterFixture.open();
    const message = { number: 1, mailbox: 'reply:a', type: '', entry: large };
    fixture.logWriter.prologue(
      (record) => record.post({ ...message, destination: 0 }),
      fixture.waiter('prologue'),
    );
    fixture.logWriter.record.post({ ...message, destination: 1 });
    fixture.logWriter.after(fixture.waiter('posted'));
    const sizes = lengths(fixture);
    expect(sizes).toHaveLength(2);
    expect(Math.max(...sizes)).toBeLessThan(8 * MIB);
    expect(fixture.notified).toEqual(['prologue', 'posted']);
  });

  test("a backlog of leases is split into records below the log's limit", () => {
    const fixture = LogWriterFixture.open();
    for (let order = 1; order <= 600_000; order++)
      fixture.logWriter.lease(5, order, 1, SESSION, fixture.clock.now());
    const sizes = lengths(fixture);
    expect(Math.max(...sizes)).toBeLessThan(MIB);
    expect(sizes.reduce((sum, size) => sum + size)).toBeGreaterThan(9 * MIB);
  });
});

describe('failed appends', () => {
  test('an append that lacks permission is retried and logged until it succeeds', () => {
    const fixture = LogWriterFixture.open();
    fixture.finish(1);
    fixture.clock.advance(10);
    for (let attempt = 0; attempt < 3; attempt++) {
      fixture.log.refuse('permission');
      fixture.clock.advance(1000);
    }
    expect([fixture.fenced, fixture.warnings]).toEqual([undefined, ['the log says permission']]);
    fixture.store();
    expect(fixture.logWriter.idle).toBe(true);
  });

  test.each(['invalid', 'corrupt', 'precondition', 'internal'] as const)(
    'a permanent error of the log (%s) closes the log writer and stops its owner',
    (code) => {
      const fixture = LogWriterFixture.open();
      fixture.finish(1);
      fixture.logWriter.after(fixture.waiter('never'));
      fixture.clock.advance(10);
      fixture.log.refuse(code);
      fixture.clock.run();
      expect([fixture.fenced?.code, fixture.notified, fixture.log.waiting]).toEqual([code, [], 0]);
    },
  );

  test('an append is retried with the same bytes and id while the log is unavailable or full', () => {
    const fixture = LogWriterFixture.open();
    fixture.finish(1);
    fixture.logWriter.after(fixture.waiter('stored'));
    fixture.clock.advance(10);
    for (const code of ['unavailable', 'exhausted', 'unavailable'] as const) {
      fixture.log.refuse(code);
      fixture.clock.advance(1000);
    }
    const tries = fixture.log.appends.slice(1).map(({ append }) => append);
    expect(tries).toHaveLength(4);
    expect(tries.every((one) => one.id === tries[0]!.id && one.bytes === tries[0]!.bytes)).toBe(true);
    expect([fixture.notified, fixture.logWriter.idle]).toEqual([[], false]);
    fixture.store();
    expect(fixture.notified).toEqual(['stored']);
    fixture.finish(2);
    fixture.clock.advance(10);
    expect(fixture.log.appends.at(-1)!.append.id).not.toBe(tries[0]!.id);
  });

  test('the unacknowledged time of an append counts from its first attempt', () => {
    const fixture = LogWriterFixture.open();
    fixture.finish(1);
    fixture.clock.advance(0);
    fixture.clock.advance(400);
    fixture.log.refuse('unavailable');
    fixture.clock.advance(400);
    expect(fixture.logWriter.unackedMs(fixture.clock.now())).toBe(800);
    fixture.store();
    expect(fixture.logWriter.unackedMs(fixture.clock.now())).toBe(0);
  });

  test('a fenced logWriter reports the error, and neither writes nor calls waiters any more', () => {
    const fixture = LogWriterFixture.open();
    fixture.finish(1);
    fixture.logWriter.after(fixture.waiter('never'));
    fixture.clock.advance(10);
    fixture.log.refuse('aborted');
    expect(fixture.fenced?.code).toBe('aborted');
    fixture.finish(2);
    fixture.logWriter.after(fixture.waiter('never'));
    fixture.clock.run();
    expect([fixture.notified, fixture.log.waiting]).toEqual([[], 0]);
  });

  test('an acknowledgement after the log writer was closed calls no waiter', () => {
    const fixture = LogWriterFixture.open();
    fixture.finish(1);
    fixture.logWriter.after(fixture.waiter('never'));
    fixture.clock.advance(10);
    fixture.logWriter.close();
    fixture.store();
    fixture.clock.run();
    expect(fixture.notified).toEqual([]);
  });
});

test('two owners that begin the same epoch use different append ids, so that the log does not deduplicate them', () => {
  const ids = [1, 2].map((seed) => {
    const fixture = new LogWriterFixture(seed);
    fixture.logWriter.open({ revision: 4, counter: 2 }, () => {});
    return fixture.log.appends[0]!.append.id;
  });
  expect(ids[0]).not.toBe(ids[1]);
});
