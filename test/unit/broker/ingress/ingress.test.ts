import { describe, expect, test } from '@jest/globals';
import { ShardMap } from '../../../../src/core/placement/shard-map.ts';
import { DuplicateStatus } from '../../../../src/core/shard/recent-duplicates.ts';
import { Kind } from '../../../../src/core/shard/task-table.ts';
import { Ingress } from '../../../../src/broker/ingress/ingress.ts';
import type { PublishContext } from '../../../../src/broker/ingress/publish-context.ts';
import { RecentPartitions } from '../../../../src/broker/shards/recent-partitions.ts';
import { GroupCommitWindow } from '../../../../src/broker/base/group-commit.ts';
import { BatchAck } from '../../../../src/broker/ingress/batch-ack.ts';
import { Metrics } from '../../../../src/obs/metrics.ts';
import { HubError, limitReached } from '../../../../src/std/errors.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import { Entry, entryBody } from '../../../../src/wire/records/entry.ts';
import { readTaskFields } from '../../../../src/wire/native/tasks/task-scan.ts';
import { readTasks } from '../../../../src/wire/records/tasks-record.ts';
import { TextCache } from '../../../../src/wire/codec/text-cache.ts';
import type { Done } from '../../../../src/std/done.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { HeldLog } from '../../../support/fixtures/held-log.ts';
import { SeededRandom } from '../../../support/random.ts';
import { batchOf, taskBytes } from '../../../support/tasks.ts';

// With two shards, these mailboxes live in different ones.
const LOCAL_MAILBOX = 'planner';
const REMOTE_MAILBOX = 'coder';

class IngressHarness {
  readonly clock = new VirtualClock();
  readonly log = new HeldLog(2);
  readonly metrics = new Metrics({ clock: this.clock, taskTypes: 10 });
  full: HubError | undefined;
  /** The mailbox that is {@link full}; by default, all are. */
  fullMailbox: string | undefined;
  known = false;
  /** Whether queries for known ids stay pending in {@link queries}. */
  defersQueries = false;
  readonly queries: Done<readonly boolean[]>[] = [];
  /** The duplicate checks that were sent to owners. */
  readonly checks: { indexes: readonly number[]; answer: (statuses: DuplicateStatus[]) => void }[] = [];
  /** The indexes in `check_duplicates` of the next batches. */
  checked: number[] = [];
  closed: HubError | undefined;
  guard: PublishContext['guard'] = () => undefined;
  recipients = [0, 0];
  exact = [true, true];
  paceMs = 0;
  readonly ingress = new Ingress({
    groupCommit: new GroupCommitWindow({ clock: this.clock, tickMs: 2, paceMs: () => this.paceMs }),
    recentPartitions: new RecentPartitions(),
    log: this.log,
    shardMap: ShardMap.plain(2),
    clock: this.clock,
    random: new SeededRandom(1),
    metrics: this.metrics,
    textCache: new TextCache(64),
    taskBytes: 10_000,
    batchTasks: 3,
    namePartition: (_mailbox, id) => id,
    checkDuplicates: (_shard, { indexes }, answer) => this.checks.push({ indexes, answer }),
    capacity: {
      logFull: () => undefined,
      unreadFull: () => undefined,
      full: (_shard, mailbox) => (mailbox === (this.fullMailbox ?? mailbox) ? this.full : undefined),
      duplicateCheck: (_shard, hashes, answer) => {
        if (this.defersQueries) this.queries.push(answer);
        else
          answer(
            undefined,
            // A zero hash is never known.
            Array.from({ length: hashes.length / 4 }, (_, at) => this.known && hashes[4 * at] !== 0),
          );
      },
      closed: () => this.closed,
      recipients: (shard) => this.recipients[shard]!,
      isExact: (shard) => this.exact[shard]!,
    },
  });

  /** Publishes a batch. The returned outcome is filled in as it arrives. */
  publish(...tasks: readonly Partial<TaskFields>[]) {
    const known = this.receive(...tasks);
    this.clock.advance(0);
    return known;
  }

  /** Like {@link publish}, without ending the tick. */
  receive(...tasks: readonly Partial<TaskFields>[]) {
    const known: { refused?: string[]; ids: string[]; reached: number[]; duplicates?: boolean[] } = {
      ids: [],
      reached: [],
    };
    const { bytes, ranges } = batchOf(...tasks.map(taskBytes));
    const ack = new BatchAck(tasks.length, ({ refused }) => {
      known.refused = refused.map(
        ({ index, error }) => `${index} ${error.code} ${error.limit ?? error.field ?? ''}`,
      );
    });
    this.ingress.publish(bytes, ranges, {
      origin: '00000000000000a1',
      namespace: '',
      guard: this.guard,
      ack,
      assigned: (index, id) => (known.ids[index] = id),
      recipients: (index, count) => (known.reached[index] = count),
      duplicates: {
        isChecked: (index) => this.checked.includes(index),
        report: (index, isDuplicate) => ((known.duplicates ??= [])[index] = isDuplicate),
      },
    });
    return known;
  }

  /** The ids in each record that was appended, with its shard. */
  get appended(): string[] {
    return this.log.appends.map(({ shard, append: { bytes } }) => {
      const ids: string[] = [];
      readTasks(bytes, new Entry(), new TextCache(64), {
        begin() {},
        entry: ({ offset }) => ids.push(readTaskFields(entryBody(bytes, offset)).id),
      });
      return `${shard}: ${ids.join(' ')}`;
    });
  }
}

describe('publishing', () => {
  test('a task is acknowledged only after the log has stored it', () => {
    const fixture = new IngressHarness();
    const known = fixture.publish({ id: 'a' }, { id: 'b' });
    expect([fixture.log.waiting, known.refused]).toEqual([1, undefined]);
    expect(fixture.ingress.waitingBytes).toBeGreaterThan(0);
    fixture.log.store();
    expect([known.refused, fixture.ingress.waitingBytes]).toEqual([[], 0]);
  });

  test('a batch is acknowledged only after all of its shards have stored their tasks', () => {
    const fixture = new IngressHarness();
    const both = fixture.publish({ id: 'a', to: LOCAL_MAILBOX }, { id: 'b', to: REMOTE_MAILBOX });
    expect(new Set(fixture.log.appends.map(({ shard }) => shard))).toEqual(new Set([0, 1]));
    fixture.log.store();
    expect(both.refused).toBeUndefined();
    fixture.log.store();
    expect(both.refused).toEqual([]);
  });

  test('while commits are paced, the tasks of all shards wait for the end of the window', () => {
    const fixture = new IngressHarness();
    fixture.paceMs = 80;
    fixture.publish({ id: 'a', to: LOCAL_MAILBOX });
    fixture.publish({ id: 'b', to: LOCAL_MAILBOX });
    fixture.log.store();
    fixture.publish({ id: 'c', to: LOCAL_MAILBOX }, { id: 'd', to: REMOTE_MAILBOX });
    fixture.clock.advance(70);
    expect(fixture.appended).toHaveLength(1);
    fixture.clock.advance(10);
    expect(fixture.appended.map((record) => record.slice(3))).toEqual(['a', 'b c', 'd']);
  });

  test('a task is appended at once if no append is in flight, and otherwise batched into the next record', () => {
    const fixture = new IngressHarness();
    for (const id of ['a', 'b', 'c']) fixture.publish({ id });
    expect(fixture.log.waiting).toBe(1);
    fixture.log.store();
    expect(fixture.appended).toEqual([expect.stringMatching(/: a$/), expect.stringMatching(/: b c$/)]);
  });

  test('a task without an id gets one, which is reported to the publisher and stored in the log', () => {
    const fixture = new IngressHarness();
    const { ids } = fixture.publish({}, { id: 'mine' }, {});
    expect(new Set([ids[0], ids[2]]).size).toBe(2);
    expect(ids[1]).toBeUndefined();
    expect(fixture.appended).toEqual([expect.stringMatching(new RegExp(`: ${ids[0]} mine ${ids[2]}$`))]);
  });

  test("a delay starts at arrival, regardless of the publisher's clock", () => {
    const fixture = new IngressHarness();
    const due: number[] = [];
    fixture.publish({ delayMs: 500 }, { delayMs: 500, notBeforeMs: 1 }, { notBeforeMs: 7 });
    readTasks(fixture.log.appends[0]!.append.bytes, new Entry(), new TextCache(64), {
      begin() {},
      entry: ({ notBefore }) => due.push(notBefore),
    });
    expect(due).toEqual([fixture.clock.now() + 500, fixture.clock.now() + 500, 7]);
  });

  test('a schedule is stored with its first due time, and an invalid one is refused', () => {
    const fixture = new IngressHarness();
    const repeat = { cron: '* * * * *', timeZone: '' };
    const refused = (fields: Partial<TaskFields>): string | undefined => fixture.publish(fields).refused?.[0];
    expect(refused({ repeat, to: '*' })).toBe('0 invalid task.repeat');
    expect(refused({ repeat, delayMs: 1 })).toBe('0 invalid task.delay_ms');
    expect(refused({ repeat, notBeforeMs: 1 })).toBe('0 invalid task.not_before_ms');
    expect(refused({ repeat, deadlineMs: 1 })).toBe('0 invalid task.deadline_ms');
    expect(refused({ repeat, id: 'x'.repeat(201) })).toBe('0 invalid task.id');
    expect(refused({ repeat: { cron: '0 0 30 2 *', timeZone: '' } })).toBe('0 invalid task.repeat.cron');
    expect(refused({ repeat: { ...repeat, timeZone: 'Mars' } })).toBe('0 invalid task.repeat.time_zone');
    expect(refused({ repeat })).toBeUndefined();

    const entries: { kind: number; notBefore: number; deadline: number }[] = [];
    readTasks(fixture.log.appends[0]!.append.bytes, new Entry(), new TextCache(64), {
      begin() {},
      entry: ({ kind, notBefore, deadline }) => entries.push({ kind, notBefore, deadline }),
    });
    const minute = 60_000 * Math.ceil(fixture.clock.now() / 60_000);
    expect(entries).toEqual([{ kind: Kind.schedule, notBefore: minute, deadline: 0 }]);
  });

  test("a time to live starts at arrival, regardless of the publisher's clock", () => {
    const fixture = new IngressHarness();
    const deadlines: number[] = [];
    fixture.publish({ ttlMs: 500, deadlineMs: 1 }, { deadlineMs: 7 }, { ttlMs: 8.64e15 });
    readTasks(fixture.log.appends[0]!.append.bytes, new Entry(), new TextCache(64), {
      begin() {},
      entry: ({ deadline }) => deadlines.push(deadline),
    });
    expect(deadlines).toEqual([fixture.clock.now() + 500, 7, 8.64e15]);
  });

  test('a delay and a time to live start at the same instant, although the clock advances', () => {
    const fixture = new IngressHarness();
    let now = fixture.clock.now();
    fixture.clock.now = () => ++now;
    const spans: number[] = [];
    fixture.publish({ delayMs: 200, ttlMs: 500 });
    readTasks(fixture.log.appends[0]!.append.bytes, new Entry(), new TextCache(64), {
      begin() {},
      entry: ({ deadline, notBefore }) => spans.push(deadline - notBefore),
    });
    expect(spans).toEqual([300]);
  });

  test('an invalid task is refused with its reason, and the rest of its batch is accepted', () => {
    const fixture = new IngressHarness();
    const known = fixture.publish(
      { id: 'a', to: '' },
      { id: 'b', payload: 'x'.repeat(10_000) },
      { id: 'c' },
      { id: 'd' },
    );
    fixture.log.store();
    expect(known.refused).toEqual([
      '0 invalid task.to',
      '1 exhausted limits.taskBytes',
      '3 exhausted limits.batchTasks',
    ]);
    expect(fixture.appended).toEqual([expect.stringMatching(/: c$/)]);
    expect(fixture.metrics.limits.of('limits.taskBytes').value).toBe(1);
  });

  test('a task for a full mailbox or a draining broker never reaches the log', () => {
    const fixture = new IngressHarness();
    fixture.full = limitReached('limits.mailboxDepth', 'the mailbox is full', 1000);
    expect(fixture.publish({ id: 'a' }).refused).toEqual(['0 exhausted limits.mailboxDepth']);
    fixture.closed = new HubError('unavailable', 'this broker is draining');
    expect(fixture.publish({ id: 'a' }, { id: 'b' }).refused).toEqual(['0 unavailable ', '1 unavailable ']);
    expect(fixture.log.appends).toEqual([]);
  });
});

test('a task that the guard refuses never reaches the log, even if its id is known', () => {
  const fixture = new IngressHarness();
  const checked: string[] = [];
  fixture.known = true;
  fixture.recipients = [1, 1];
  fixture.guard = (mailbox, type, requester) => {
    checked.push(`${mailbox} ${type} ${requester}`);
    return mailbox === LOCAL_MAILBOX ? undefined : new HubError('permission', 'not allowed');
  };
  const outcome = fixture.publish(
    { id: 'forbidden', to: REMOTE_MAILBOX, type: 'ocr', requester: 'asker' },
    { id: 'allowed', to: LOCAL_MAILBOX, type: 'sum', requester: 'asker' },
    { id: 'broadcast', to: '*', type: 'news', requester: 'boss' },
  );
  expect(checked).toEqual([`${REMOTE_MAILBOX} ocr asker`, `${LOCAL_MAILBOX} sum asker`, '* news boss']);
  expect(fixture.appended).toEqual([expect.stringMatching(/: allowed$/)]);
  fixture.log.store();
  expect(outcome.refused).toEqual(['0 permission ', '2 permission ']);
});

test('a full mailbox refuses its tasks of a batch, and other mailboxes accept theirs', () => {
  const fixture = new IngressHarness();
  fixture.full = limitReached('limits.mailboxDepth', 'the mailbox is full');
  fixture.fullMailbox = LOCAL_MAILBOX;
  const known = fixture.publish(
    { id: 'a', to: REMOTE_MAILBOX },
    { id: 'b', to: LOCAL_MAILBOX },
    { id: 'c', to: REMOTE_MAILBOX },
  );
  fixture.log.store();
  expect(known.refused).toEqual(['1 exhausted limits.mailboxDepth']);
  expect(fixture.appended).toEqual([expect.stringContaining('a c')]);
});

describe('failed appends and full mailboxes', () => {
  test('an append with an unknown outcome is retried with the same bytes and id, and blocks later appends', () => {
    const fixture = new IngressHarness();
    const known = fixture.publish({ id: 'a' });
    fixture.publish({ id: 'b' });
    fixture.log.refuse('unavailable');
    fixture.clock.advance(1000);
    const [first, again] = fixture.log.appends.map(({ append }) => append);
    expect([fixture.log.appends.length, again]).toEqual([2, first]);
    expect(known.refused).toBeUndefined();
    fixture.log.store();
    expect(known.refused).toEqual([]);
    expect(fixture.log.appends.at(-1)!.append.id).not.toBe(first!.id);
  });

  test.each([0, -3_600_000])(
    'an append fails after its retry timeout, and later appends continue (clock set by %d ms)',
    (ms) => {
      const fixture = new IngressHarness();
      const known = fixture.publish({ id: 'a' });
      const next = fixture.publish({ id: 'b' });
      fixture.clock.set(ms);
      for (let second = 0; second < 20 && !known.refused; second++) {
        fixture.log.refuse('unavailable');
        fixture.clock.advance(1000);
      }
      expect(known.refused).toEqual(['0 unavailable ']);
      fixture.log.store();
      expect(next.refused).toEqual([]);
    },
  );

  test('an append that queued behind a timed-out one does not get a retry timeout of its own', () => {
    const fixture = new IngressHarness();
    const known = fixture.publish({ id: 'a' });
    fixture.clock.advance(1000);
    const next = fixture.publish({ id: 'b' });
    while (!known.refused) {
      fixture.log.refuse('unavailable');
      fixture.clock.advance(1000);
    }
    expect(next.refused).toBeUndefined();
    fixture.log.refuse('unavailable');
    expect(next.refused).toEqual(['0 unavailable ']);
  });

  test('a republished task is acknowledged even if the log or mailbox is full', () => {
    const fixture = new IngressHarness();
    fixture.known = true;
    const again = fixture.publish({ id: 'a' });
    fixture.log.refuse('exhausted');
    expect(again.refused).toEqual([]);
    fixture.full = limitReached('limits.mailboxDepth', 'the mailbox is full', 1000);
    expect(fixture.publish({ id: 'a' }).refused).toEqual([]);
  });

  test('a republished schedule is refused if the log or mailbox is full, because it may have changed', () => {
    const fixture = new IngressHarness();
    fixture.known = true;
    const task = { id: 'a', repeat: { cron: '0 7 * * *', timeZone: '' } };
    const again = fixture.publish(task);
    fixture.log.refuse('exhausted');
    expect(again.refused).toEqual(['0 exhausted ']);
    fixture.full = limitReached('limits.mailboxDepth', 'the mailbox is full', 1000);
    expect(fixture.publish(task).refused).toEqual(['0 exhausted limits.mailboxDepth']);
  });

  test('a task that is republished while the first copy is in flight is not refused before that is stored', () => {
    const fixture = new IngressHarness();
    fixture.publish({ id: 'a' });
    fixture.publish({ id: 'b' });
    fixture.full = limitReached('limits.mailboxDepth', 'the mailbox is full', 1000);
    const again = fixture.publish({ id: 'b' });
    fixture.log.store();
    expect(again.refused).toBeUndefined();
    fixture.known = true;
    fixture.log.store();
    expect(again.refused).toEqual([]);
  });

  test('a task for a full mailbox has no outcome until the owner has reported whether its id is known', () => {
    const fixture = new IngressHarness();
    fixture.full = limitReached('limits.mailboxDepth', 'the mailbox is full', 1000);
    fixture.defersQueries = true;
    const published = fixture.publish({ id: 'a' }, { id: 'b' }, { id: 'c' });
    expect(published.refused).toBeUndefined();
    const [a, b, c] = fixture.queries;
    a!(undefined, [true]);
    b!(undefined, [false]);
    c!(new HubError('unavailable', 'the owner is silent'), undefined);
    expect(published.refused).toEqual(['1 exhausted limits.mailboxDepth', '2 unavailable ']);
  });

  test('the tasks of an append are refused at once if the log is full', () => {
    const fixture = new IngressHarness();
    const known = fixture.publish({ id: 'a' }, { id: 'b' });
    fixture.log.refuse('exhausted');
    expect(known.refused).toEqual(['0 exhausted ', '1 exhausted ']);
  });
});

describe('broadcasts', () => {
  test('a broadcast is appended under one id to each shard with recipients, and acknowledged when all have stored it', () => {
    const fixture = new IngressHarness();
    fixture.recipients = [2, 3];
    const known = fixture.publish({ to: '*' });
    expect([known.reached, fixture.appended]).toEqual([[5], [`0: ${known.ids[0]}`, `1: ${known.ids[0]}`]]);
    fixture.log.store();
    expect(known.refused).toBeUndefined();
    fixture.log.store();
    expect(known.refused).toEqual([]);
  });

  test('a broadcast is also appended to shards whose recipient count is not exact', () => {
    const fixture = new IngressHarness();
    fixture.exact = [true, false];
    const known = fixture.publish({ to: '*' });
    expect([known.reached, fixture.appended]).toEqual([[0], [`1: ${known.ids[0]}`]]);
  });

  test('a broadcast that one shard can not store is refused, and counted once', () => {
    const fixture = new IngressHarness();
    fixture.recipients = [2, 3];
    const known = fixture.publish({ id: 'news', to: '*' });
    fixture.log.refuse('exhausted');
    fixture.log.store();
    expect(known.refused).toEqual(['0 exhausted ']);
    expect(fixture.metrics.refused.of('exhausted').value).toBe(1);
  });

  test('a republished broadcast is acknowledged despite a limit only if all shards know it', () => {
    const fixture = new IngressHarness();
    fixture.recipients = [2, 3];
    fixture.closed = limitReached('limits.memoryHighWaterBytes', 'there is no memory', 1000);
    const refused = ['0 exhausted limits.memoryHighWaterBytes'];
    expect(fixture.publish({ id: 'news', to: '*' })).toMatchObject({ refused, reached: [] });
    expect(fixture.metrics.refused.of('exhausted').value).toBe(1);
    fixture.known = true;
    expect(fixture.publish({ id: 'news', to: '*' })).toMatchObject({ refused: [], reached: [5] });
    fixture.defersQueries = true;
    const partly = fixture.publish({ id: 'news', to: '*' });
    fixture.queries[0]!(undefined, [true]);
    fixture.queries[1]!(undefined, [false]);
    expect(partly).toMatchObject({ refused, reached: [] });
    expect(fixture.log.appends).toEqual([]);
  });

  test('a broadcast without recipients is acknowledged with a count of 0', () => {
    const known = new IngressHarness().publish({ to: '*' });
    expect([known.reached, known.refused]).toEqual([[0], []]);
  });
});

test('outbox messages from another shard are batched with tasks, and acknowledged when stored', () => {
  const fixture = new IngressHarness();
  const errors: unknown[] = [];
  fixture.publish({ id: 'a', to: LOCAL_MAILBOX });
  const { shard } = fixture.log.appends[0]!;
  const entry = Buffer.alloc(36);
  entry.writeUInt32LE(36);
  const message = { number: 4, mailbox: 'reply:a', type: '', entry, sequence: 1 };
  fixture.ingress.forward(shard, 1 - shard, [message], (error) => errors.push(error));
  fixture.log.store();
  expect(errors).toEqual([]);
  fixture.log.store();
  expect(errors).toEqual([undefined]);
});

test('an imported entry is refused if it is much larger than the task size limit', () => {
  const fixture = new IngressHarness();
  const refused: unknown[] = [];
  const importEntry = (bytes: number): void => {
    const ack = new BatchAck(1, (outcome) =>
      refused.push(...outcome.refused.map(({ error }) => error.limit)),
    );
    fixture.ingress.import({ mailbox: LOCAL_MAILBOX, type: '', entry: Buffer.alloc(bytes) }, 0, ack);
  };
  importEntry(10_000 + 10_000);
  importEntry(10_000 + 100_000);
  expect(refused).toEqual(['limits.taskBytes']);
});

describe('duplicate checks', () => {
  test('only a batch with checked tasks waits for the owner, and it gets the status of each', () => {
    const fixture = new IngressHarness();
    const unchecked = fixture.receive({ id: 'generated' });
    fixture.checked = [0, 1, 2];
    const checked = fixture.publish({ id: 'a' }, { id: 'b' }, { id: 'c' });
    fixture.log.store();
    expect([unchecked.refused, checked.refused]).toEqual([[], undefined]);
    expect(fixture.checks.map(({ indexes }) => indexes)).toEqual([[1, 2, 3]]);
    fixture.checks[0]!.answer([DuplicateStatus.duplicate, DuplicateStatus.unknown, DuplicateStatus.created]);
    expect(checked).toMatchObject({ refused: [], duplicates: [true, undefined, false] });
  });

  test('a record without checked tasks causes no duplicate check', () => {
    const fixture = new IngressHarness();
    fixture.publish({ id: 'a' });
    fixture.log.store();
    expect(fixture.checks).toEqual([]);
  });

  test('the status is unknown after a repeated append, which may have stored the record twice', () => {
    const fixture = new IngressHarness();
    fixture.checked = [0];
    const known = fixture.publish({ id: 'a' });
    fixture.log.refuse('unavailable');
    fixture.clock.advance(5000);
    fixture.log.store();
    expect([known.refused, known.duplicates, fixture.checks]).toEqual([[], undefined, []]);
  });

  test('a known task for a full mailbox is acknowledged as a duplicate', () => {
    const fixture = new IngressHarness();
    fixture.checked = [0];
    fixture.full = limitReached('limits.mailboxDepth', 'the mailbox is full');
    fixture.known = true;
    expect(fixture.publish({ id: 'a' })).toMatchObject({ refused: [], duplicates: [true] });
  });
});
