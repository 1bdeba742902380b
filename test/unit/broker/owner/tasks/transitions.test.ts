import { describe, expect, test } from '@jest/globals';
import { PendingTransition } from '../../../../../src/broker/owner/log/uncommitted.ts';
import { ShardMap } from '../../../../../src/core/placement/shard-map.ts';
import { Outcome } from '../../../../../src/core/shard/state.ts';
import { Flag } from '../../../../../src/core/shard/task-table.ts';
import { type Result } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { entryHash } from '../../../../../src/wire/records/entry.ts';
import { operations } from '../../../../support/fixtures/held-log.ts';
import { NOW, outboxResults, SESSION, SHARDS, TransitionsFixture } from './transitions-fixture.ts';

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
    fixture.attempts.retry(slot, '', 0, NOW);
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
    fixture.replies.delivered(fixture.taskFrom(SESSION, flags), NOW);
    expect(fixture.replies.pendingReply('a')?.requester).toBe(recipient);
  });
});
