import { fromBinary } from '@bufbuild/protobuf';
import { silent } from '../../../../../src/std/logger.ts';
import { describe, expect, test } from '@jest/globals';
import { NO_JOURNAL } from '../../../../../src/core/shard/journal-summary.ts';
import { ShardMap } from '../../../../../src/core/placement/shard-map.ts';
import { Replayer } from '../../../../../src/broker/owner/log/replay.ts';
import { Transitions } from '../../../../../src/broker/owner/tasks/transitions.ts';
import { LeaseTable } from '../../../../../src/broker/owner/queues/lease-table.ts';
import { PendingTransition, Uncommitted } from '../../../../../src/broker/owner/log/uncommitted.ts';
import { LogWriter } from '../../../../../src/broker/owner/log/log-writer.ts';
import { OutboxWriter } from '../../../../../src/broker/owner/log/outbox-writer.ts';
import { TaskTimers } from '../../../../../src/broker/owner/queues/task-timers.ts';
import { WatchBuffer } from '../../../../../src/broker/owner/streams/watch-buffer.ts';
import { GroupCommitWindow } from '../../../../../src/broker/owner/log/group-commit.ts';
import { PoisonDetector } from '../../../../../src/broker/owner/queues/poison-detector.ts';
import { idKey } from '../../../../../src/std/hash/id-hash.ts';
import { KeyedQueues } from '../../../../support/fixtures/keyed-queues.ts';
import { Outcome, ShardState } from '../../../../../src/core/shard/state.ts';
import { Subscriptions } from '../../../../../src/core/shard/subscription.ts';
import { Flag, State } from '../../../../../src/core/shard/task-table.ts';
import { Metrics } from '../../../../../src/obs/metrics.ts';
import { entryBody, entryHash } from '../../../../../src/wire/records/entry.ts';
import { readFailure } from '../../../../../src/wire/records/failure-text.ts';
import { ResultSchema, type Result } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { OutboxMessageFields } from '../../../../../src/wire/records/owner-record.ts';
import type { TaskFields } from '../../../../../src/wire/native/tasks/task.ts';
import { TextCache } from '../../../../../src/wire/codec/text-cache.ts';
import { VirtualClock } from '../../../../support/clock.ts';
import { HeldLog, operations, outboxMessages } from '../../../../support/fixtures/held-log.ts';
import { SeededRandom } from '../../../../support/random.ts';
import {
  partitionRecord,
  resultRecord,
  sessionRecord,
  taskBytes,
  taskRecord,
} from '../../../../support/tasks.ts';
import type { EndedTasks } from '../../../../../src/broker/owner/tasks/ended-tasks.ts';
import type { EventWriter } from '../../../../../src/broker/owner/streams/event-writer.ts';

const NOW = 5000;
const SHARDS = 2;
const SESSION = '00000000000000a1';

function assert(holds, _slot, fault) {
  if (!holds) throw new Error(fault);
  return true;
}

class TransitionsFixture {
  readonly clock = new VirtualClock();
  readonly log = new HeldLog(SHARDS);
  readonly state = new ShardState(SHARDS);
  readonly uncommitted = new Uncommitted(this.state.tasks, assert);
  readonly metrics = new Metrics({ clock: this.clock, taskTypes: 10 });
  private readonly replayer = new Replayer(this.state, new TextCache(64), idKey(''));
  private readonly logWriter = new LogWriter({
    log: this.log,
    clock: this.clock,
    random: new SeededRandom(1),
    logger: silent,
    shard: 0,
    groupCommit: new GroupCommitWindow(this.clock, 1),
    leaseTag: () => undefined,
    applied: () => this.state.ownerSequence,
    fenced: (error) => {
      throw error;
    },
  });
  private readonly leaseTable = new LeaseTable({
    shard: 0,
    state: this.state,
    ready: new KeyedQueues(this.state).ready,
    timers: new TaskTimers(this.state, this.clock, () => {}),
    subscriptions: new Subscriptions('round-robin'),
    uncommitted: this.uncommitted,
    logWriter: this.logWriter,
    poisonDetector: new PoisonDetector(1000),
    assert,
    maxRunMs: 0,
    allowsReclaim: () => true,
    reclaimed: () => {},
    aborted: () => {},
    freed: () => {},
    ended: () => {},
  });
  readonly outbox = new OutboxWriter({
    isServed: () => false,
    shard: 0,
    shardMap: ShardMap.plain(SHARDS),
    state: this.state,
    logWriter: this.logWriter,
    textCache: new TextCache(64),
  });
  readonly transitions = new Transitions({
    state: this.state,
    logWriter: this.logWriter,
    outbox: this.outbox,
    events: { endHold() {}, markLastAttempt() {}, journalOf: () => NO_JOURNAL } as EventWriter,
    failures: { add() {} },
    lostWork: { add() {} },
    outages: { of() {} },
    endedTasks: { add() {} } as unknown as EndedTasks,
    trees: { end() {}, mayContinue: () => false, waitsForChildren: () => false },
    uncommitted: this.uncommitted,
    leaseTable: this.leaseTable,
    poisonDetector: new PoisonDetector(1000),
    watchBuffer: new WatchBuffer({ state: this.state, clock: this.clock, leaseTable: this.leaseTable }),
    shard: 0,
    delivery: { maxAttempts: 2, backoffInitialMs: 100, backoffMaxMs: 1000, maxRunMs: 0 },
    metrics: this.metrics,
    random: { float: () => 0, uint32: () => 7, token: () => '' },
  });
  private sequence = 0;

  constructor() {
    this.logWriter.open({ revision: 0, counter: 1 }, () => {});
    this.log.store();
  }

  task(fields: Partial<TaskFields> = {}): number {
    return this.apply(taskRecord(1000, taskBytes({ id: 'a', type: 'ocr', ...fields })));
  }

  taskIn(part: string, to: string): number {
    return this.apply(
      partitionRecord(part, 1000, taskBytes({ id: 'a', type: 'ocr', to, requester: 'asker' })),
    );
  }

  /** A task from `asker` that `session` has published. */
  taskFrom(session: string, flags: number): number {
    return this.apply(sessionRecord(session, flags, 1000, taskBytes({ id: 'a', requester: 'asker' })));
  }

  result(): number {
    return this.apply(resultRecord(1000, 'reply:asker', 1));
  }

  /** Applies an owner record. */
  replay(record: Uint8Array): void {
    this.replayer.apply(++this.sequence, 'owner', record);
  }

  private apply(record: Uint8Array): number {
    this.replayer.apply(++this.sequence, 'tasks', record);
    this.uncommitted.ensureCapacity(this.state.tasks.capacity);
    return [...this.state.tasks.slots()].at(-1)!;
  }

  /** Stores and returns the records that were written since the last call. */
  written(): Uint8Array[] {
    const before = this.log.appends.length;
    this.clock.run(() => {
      if (this.log.waiting > 0) this.log.store();
      return false;
    });
    return this.log.appends.slice(before).map(({ append }) => append.bytes);
  }

  /** The names of the operations in each of these records. */
  operationNames(): string[] {
    return this.written().map((record) =>
      operations(record)
        .map((one) => one.split(' ')[0])
        .join(' '),
    );
  }
}

/** The results in the outbox messages of these records. */
function outboxResults(records: readonly Uint8Array[]): { posting: OutboxMessageFields; result: Result }[] {
  return records
    .flatMap(outboxMessages)
    .map((posting) => ({ posting, result: fromBinary(ResultSchema, entryBody(posting.entry, 0)) }));
}

describe('delivery numbers', () => {
  test('a task is dead-lettered before its delivery number overflows', () => {
    const fixture = new TransitionsFixture();
    const slot = fixture.task({ requester: 'asker' });
    fixture.state.tasks.deliveries[slot] = 0xfffe;
    fixture.transitions.requeue(slot, NOW);
    expect(fixture.operationNames()).toEqual(['release']);
    fixture.uncommitted.clear(slot);
    fixture.state.tasks.deliveries[slot] = 0xffff;
    fixture.transitions.requeue(slot, NOW);
    const [posting] = outboxResults(fixture.written());
    expect(posting?.result).toMatchObject({
      outcome: Outcome.failed,
      error: expect.stringContaining('65535'),
    });
  });

  test('a result is deleted before its delivery number overflows', () => {
    const fixture = new TransitionsFixture();
    const slot = fixture.result();
    fixture.state.tasks.deliveries[slot] = 0xffff;
    fixture.transitions.retry(slot, '', 0, NOW);
    expect(fixture.operationNames()).toEqual(['finish']);
  });
});

describe('completion', () => {
  test('a completion and its result are written in one record', () => {
    const fixture = new TransitionsFixture();
    const slot = fixture.task({ requester: 'asker', contextId: 'talk' });
    const payload = {
      bytes: Buffer.from('done!'),
      payloadStart: 0,
      payloadEnd: 4,
      contentTypeStart: 0,
      contentTypeEnd: 0,
    };
    fixture.transitions.succeed(slot, 'worker', { ...payload, headers: undefined }, NOW);
    expect(fixture.uncommitted.transition[slot]).toBe(PendingTransition.ending);
    const records = fixture.written();
    expect(records.map((record) => operations(record).map((one) => one.split(' ')[0]))).toEqual([
      ['post', 'finish'],
    ]);
    const [{ posting, result }] = outboxResults(records) as [ReturnType<typeof outboxResults>[0]];
    expect(posting).toMatchObject({ mailbox: 'reply:asker', type: 'ocr' });
    expect(result).toMatchObject({
      taskId: 'a',
      to: 'planner',
      requester: 'asker',
      outcome: Outcome.succeeded,
      executor: 'worker',
      attempts: 1,
      finishedAtMs: BigInt(NOW),
      contextId: 'talk',
    });
    expect(Buffer.from(result.payload).toString()).toBe('done');
  });

  test('the result of a task that is cancelled before its first delivery shows no attempts', () => {
    const fixture = new TransitionsFixture();
    fixture.transitions.cancel(fixture.task({ requester: 'asker' }), '', NOW);
    expect(outboxResults(fixture.written())[0]!.result).toMatchObject({
      outcome: Outcome.cancelled,
      attempts: 0,
    });
  });

  test('a keep_result task stores its result, or fails if the result is too large for one record', () => {
    const succeed = (length: number): { said: string[]; result: Result | undefined } => {
      const fixture = new TransitionsFixture();
      const slot = fixture.task({ requester: 'asker', keepResult: true });
      const range = { payloadStart: 0, payloadEnd: length, contentTypeStart: 0, contentTypeEnd: 0 };
      fixture.transitions.succeed(
        slot,
        '',
        { bytes: Buffer.alloc(length), ...range, headers: undefined },
        NOW,
      );
      const records = fixture.written();
      expect(Math.max(...records.map((record) => record.length))).toBeLessThan(7 * 1024 * 1024);
      const said = records.flatMap(operations).map((one) => one.split(' ')[0]!);
      return { said, result: outboxResults(records)[0]?.result };
    };
    expect(succeed(3_000_000)).toMatchObject({
      said: ['post', 'finish', 'copy'],
      result: { outcome: Outcome.succeeded },
    });
    const { said, result } = succeed(6_000_000);
    expect(said).toEqual(['post', 'deadLetter']);
    expect(result).toMatchObject({
      outcome: Outcome.failed,
      error: expect.stringMatching(/^its result has 6000000 bytes, and at most 3145728 can be kept/),
    });
    expect(result?.payload.length).toBe(6_000_000);
  });

  test('results for different shards have different ids, because migration may bring them together', () => {
    const fixture = new TransitionsFixture();
    const shardMap = ShardMap.plain(SHARDS);
    const requesterIn = (shard: number): string =>
      Array.from({ length: 100 }, (_, index) => `asker-${index}`).find(
        (name) => shardMap.shardOf(`reply:${name}`) === shard,
      )!;
    for (const shard of [0, 1]) {
      fixture.transitions.succeed(
        fixture.task({ id: `to ${shard}`, requester: requesterIn(shard) }),
        'worker',
        undefined,
        NOW,
      );
    }
    const results = outboxResults(fixture.written()).map(({ posting }) => posting);
    expect(results.map(({ destination }) => destination)).toEqual([0, 1]);
    expect(results[0]!.number).toBe(results[1]!.number);
    const [one, other] = results.map(({ entry }) => entryHash(entry, 0).join(' '));
    expect(one).not.toBe(other);
  });

  test('a result names the capability, not the partition, even before this broker knows of the split', () => {
    const fixture = new TransitionsFixture();
    fixture.transitions.succeed(fixture.taskIn('type:ocr~1', 'type:ocr'), 'worker', undefined, NOW);
    expect(outboxResults(fixture.written())[0]?.result.to).toBe('type:ocr');
  });

  test('a task without a requester ends without a result', () => {
    const fixture = new TransitionsFixture();
    fixture.transitions.succeed(fixture.task(), 'worker', undefined, NOW);
    expect(fixture.operationNames()).toEqual(['finish']);
  });

  test('outbox numbers continue from the last one, including uncommitted messages', () => {
    const fixture = new TransitionsFixture();
    const known = (NOW + 5000) * 1000;
    fixture.state.outbox.forwarded(0, known);
    fixture.state.outbox.forwarded(1, known);
    for (const id of ['a', 'b'])
      fixture.transitions.cancel(fixture.task({ id, requester: 'asker' }), 'why', NOW);
    expect(
      outboxResults(fixture.written()).map(({ posting, result }) => [
        posting.number,
        result.taskId,
        result.error,
      ]),
    ).toEqual([
      [known + 1, 'a', 'why'],
      [known + 2, 'b', 'why'],
    ]);
  });

  test('outbox numbers restart from the clock after a pause, so that no other owner has used them', () => {
    const fixture = new TransitionsFixture();
    const numberAt = (id: string, now: number): number => {
      fixture.transitions.cancel(fixture.task({ id, requester: 'asker' }), 'why', now);
      return outboxResults(fixture.written()).at(-1)!.posting.number;
    };
    expect(numberAt('a', NOW)).toBe(NOW * 1000 + 1);
    expect(numberAt('b', NOW + 900)).toBe(NOW * 1000 + 2);
    // The process may have been suspended while another one owned the shard.
    expect(numberAt('c', NOW + 1900)).toBe((NOW + 1900) * 1000 + 1);
    // The clock is set back.
    expect(numberAt('d', NOW)).toBe((NOW + 1900) * 1000 + 2);
  });
});

describe.each([
  ['the reply queue of the publishing session', 0, `asker#${SESSION}`],
  ['any session of the requester, because the publishing one reads no results', Flag.shared, 'asker'],
])('the recipient of a result is %s', (_, flags, recipient) => {
  test('the result of a leased task is addressed to that recipient', () => {
    const fixture = new TransitionsFixture();
    fixture.transitions.succeed(fixture.taskFrom(SESSION, flags), 'worker', undefined, NOW);
    expect(outboxResults(fixture.written()).map(({ posting }) => posting.mailbox)).toEqual([
      `reply:${recipient}`,
    ]);
  });

  test('the pending reply of a task that only listeners received has that recipient', () => {
    const fixture = new TransitionsFixture();
    fixture.transitions.delivered(fixture.taskFrom(SESSION, flags), NOW);
    expect(fixture.transitions.pendingReply('a')?.requester).toBe(recipient);
  });
});

describe('failed attempts', () => {
  test('a failed task is retried after an exponential back-off, or after the delay that its worker requested', () => {
    const fixture = new TransitionsFixture();
    const slot = fixture.task({ maxAttempts: 9 });
    const release = (attempts: number, retryAfterMs: number): string => {
      fixture.state.tasks.attempts[slot] = attempts;
      fixture.uncommitted.clear(slot);
      fixture.transitions.retry(slot, 'it broke', retryAfterMs, NOW);
      return operations(fixture.written()[0]!)[0]!;
    };
    const { order } = fixture.state.tasks;
    expect(release(0, 0)).toBe(`release ${order[slot]} 7 ${slot} 0 ${NOW + 100} 0`);
    expect(release(1, 0)).toContain(` ${NOW + 200}`);
    expect(release(7, 0)).toContain(` ${NOW + 1000}`);
    expect(release(0, 77)).toContain(` ${NOW + 77}`);
    expect(fixture.uncommitted.transition[slot]).toBe(PendingTransition.requeuing);
  });

  test('the last failed attempt writes the dead letter and the result in one record', () => {
    const fixture = new TransitionsFixture();
    const slot = fixture.task({ requester: 'asker' });
    fixture.state.tasks.attempts[slot] = 1;
    fixture.transitions.retry(slot, 'it broke', 0, NOW);
    const records = fixture.written();
    expect(operations(records[0]!)[1]).toContain('attempts it broke');
    expect(records).toHaveLength(1);
    expect(outboxResults(records)[0]!.result).toMatchObject({
      outcome: Outcome.failed,
      error: 'it broke',
      attempts: 2,
    });
    expect([
      fixture.metrics.dead.of('attempts').value,
      fixture.metrics.taskTypes.of('ocr').failed.value,
    ]).toEqual([1, 1]);
  });

  test('the payload of a failure is stored in the dead letter if it is text', () => {
    const deadLetter = (payload: Buffer, type = ''): string | undefined => {
      const fixture = new TransitionsFixture();
      const bytes = Buffer.concat([payload, Buffer.from(type)]);
      const [payloadEnd, contentTypeEnd] = [payload.length, bytes.length];
      const range = { payloadStart: 0, payloadEnd, contentTypeStart: payloadEnd, contentTypeEnd };
      const by = { executor: 'worker', payload: { bytes, ...range, headers: undefined } };
      const slot = fixture.task();
      fixture.transitions.deadLetter(slot, 'rejected', 'it broke', NOW, by);
      for (const record of fixture.written()) fixture.replay(record);
      return readFailure(fixture.state.deadLetters.get(slot)!.error).error;
    };
    expect(deadLetter(Buffer.from('on page 7'))).toBe('it broke\non page 7');
    expect(deadLetter(Buffer.from('{"page":7}'), 'application/json')).toBe('it broke\n{"page":7}');
    expect(deadLetter(Buffer.alloc(10_000, 'é'), 'text/plain')).toBe(`it broke\n${'é'.repeat(4087)}…`);
    expect(deadLetter(Buffer.from([0xff, 0xd8]))).toBe('it broke');
    expect(deadLetter(Buffer.from('GIF89a'), 'image/gif')).toBe('it broke');
    expect(deadLetter(Buffer.alloc(0))).toBe('it broke');
  });

  test('a failed copy of a broadcast is neither retried nor dead-lettered', () => {
    const fixture = new TransitionsFixture();
    const slot = fixture.task({ maxAttempts: 9, requester: 'asker' });
    fixture.state.tasks.flags[slot] = fixture.state.tasks.flags[slot]! | Flag.once;
    fixture.transitions.retry(slot, 'it broke', 0, NOW);
    expect(fixture.operationNames()).toEqual(['post finish']);
  });

  test.each([
    [0, 100],
    [77, 77],
  ])(
    'a failed result is always retried, after the requested delay (%d) or the default',
    (retryAfterMs, pause) => {
      const fixture = new TransitionsFixture();
      const slot = fixture.result();
      fixture.state.tasks.attempts[slot] = 200;
      fixture.transitions.retry(slot, 'it broke', retryAfterMs, NOW);
      expect(operations(fixture.written()[0]!)[0]).toContain(` ${NOW + pause}`);
    },
  );

  test('a requeue counts a delivery whose lease is not committed yet', () => {
    const fixture = new TransitionsFixture();
    const slot = fixture.task();
    fixture.uncommitted.begin(slot, PendingTransition.leasing);
    fixture.transitions.requeue(slot, NOW);
    expect(operations(fixture.written()[0]!)[0]).toBe(
      `release ${fixture.state.tasks.order[slot]} 7 ${slot} 1 ${NOW} 0`,
    );
  });
});

describe('expiry', () => {
  test('an expired task is dead-lettered, and its result shows no attempts', () => {
    const fixture = new TransitionsFixture();
    fixture.transitions.deadLetter(fixture.task({ requester: 'asker' }), 'deadline', 'too late', NOW);
    const [{ result }] = outboxResults(fixture.written()) as [ReturnType<typeof outboxResults>[0]];
    expect(result).toMatchObject({ outcome: Outcome.expired, attempts: 0, error: 'too late' });
    expect(fixture.metrics.taskTypes.of('ocr').expired.value).toBe(1);
  });

  test('the error of an expired task includes its last failure', () => {
    const fixture = new TransitionsFixture();
    const slot = fixture.task({ requester: 'asker' });
    fixture.transitions.retry(slot, 'the model was busy', 0, NOW);
    fixture.written();
    fixture.uncommitted.clear(slot);
    fixture.transitions.overdue(slot, true, NOW);
    expect(outboxResults(fixture.written()).map(({ result }) => result.error)).toEqual([
      'the deadline passed after an attempt that failed: the model was busy',
    ]);
  });

  test('an expired result is deleted without a notification', () => {
    const fixture = new TransitionsFixture();
    fixture.transitions.deadLetter(fixture.result(), 'retention', '', NOW);
    expect(fixture.operationNames()).toEqual(['finish']);
  });
});

describe('tasks that only listeners received', () => {
  test('a task that only listeners received is finished, and its reply stays pending until the final result', () => {
    const fixture = new TransitionsFixture();
    fixture.transitions.delivered(fixture.task({ requester: 'asker' }), NOW);
    const awaited = { mailbox: 'planner', type: 'ocr', requester: 'asker' };
    expect(fixture.transitions.pendingReply('a')).toMatchObject(awaited);
    expect(fixture.transitions.pendingReply('a', 'coder')).toBeUndefined();
    fixture.transitions.resolve('a', awaited, 0, Buffer.alloc(0), NOW);
    expect(fixture.transitions.pendingReply('a', 'planner')).toMatchObject(awaited);
    fixture.transitions.resolve('a', awaited, Outcome.succeeded, Buffer.alloc(0), NOW);
    expect(fixture.transitions.pendingReply('a')).toBeUndefined();
    expect(fixture.operationNames()).toEqual(['expect finish post resolved post']);
  });

  test('a task without a requester leaves no pending reply', () => {
    const fixture = new TransitionsFixture();
    fixture.transitions.delivered(fixture.task(), NOW);
    expect([fixture.transitions.pendingReply('a'), fixture.operationNames()]).toEqual([
      undefined,
      ['finish'],
    ]);
  });
});

describe('lost workers', () => {
  /** Loses the worker of a task with this history. Returns the task's resulting flags and attempts. */
  function lose(maxAttempts: number, attempts: number, flags: number, counts: boolean): string {
    const fixture = new TransitionsFixture();
    const slot = fixture.task({ maxAttempts });
    fixture.state.tasks.attempts[slot] = attempts;
    fixture.state.tasks.flags[slot] = flags;
    fixture.uncommitted.begin(slot, PendingTransition.leasing);
    const order = fixture.state.tasks.order[slot]!;
    fixture.transitions.workerLost(slot, { shard: 0, order: counts ? order : order + 1 }, NOW);
    const [written] = fixture.written();
    fixture.replay(written!);
    const { tasks } = fixture.state;
    if (tasks.state[slot] === State.dead) return 'dead';
    const marks = { [Flag.lost]: 'lost', [Flag.lost | Flag.suspect]: 'suspect' }[tasks.flags[slot]!];
    return `${marks} after ${tasks.attempts[slot]}`;
  }

  test('a task becomes a suspect after two lost workers, or when only one attempt is left', () => {
    expect(lose(5, 0, 0, true)).toBe('lost after 1');
    expect(lose(5, 1, Flag.lost, true)).toBe('suspect after 2');
    expect(lose(5, 3, 0, true)).toBe('suspect after 4');
    expect(lose(2, 0, 0, true)).toBe('suspect after 1');
    expect(lose(5, 4, Flag.lost | Flag.suspect, true)).toBe('dead');
  });

  test('a task loses no attempt if another task is the culprit, but max_attempts 1 still prevents redelivery', () => {
    expect(lose(5, 0, 0, false)).toBe('lost after 0');
    expect(lose(5, 0, Flag.lost, false)).toBe('suspect after 0');
    expect(lose(5, 4, Flag.lost, false)).toBe('suspect after 4');
    expect(lose(1, 0, 0, false)).toBe('dead');
  });
});
