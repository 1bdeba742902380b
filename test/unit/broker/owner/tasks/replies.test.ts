import { describe, expect, test } from '@jest/globals';
import { Outcome } from '../../../../../src/core/shard/state.ts';
import { NOW, TransitionsFixture } from './transitions-fixture.ts';

describe('tasks that only listeners received', () => {
  test('a task that only listeners received is finished, and its reply stays pending until the final result', () => {
    const fixture = new TransitionsFixture();
    fixture.replies.delivered(fixture.task({ requester: 'asker' }), NOW);
    const awaited = { mailbox: 'planner', type: 'ocr', requester: 'asker' };
    expect(fixture.replies.pendingReply('a')).toMatchObject(awaited);
    expect(fixture.replies.pendingReply('a', 'coder')).toBeUndefined();
    fixture.replies.resolve('a', awaited, 0, Buffer.alloc(0), NOW);
    expect(fixture.replies.pendingReply('a', 'planner')).toMatchObject(awaited);
    fixture.replies.resolve('a', awaited, Outcome.succeeded, Buffer.alloc(0), NOW);
    expect(fixture.replies.pendingReply('a')).toBeUndefined();
    expect(fixture.operationNames()).toEqual(['expect finish post resolved post']);
  });

  test('a task without a requester leaves no pending reply', () => {
    const fixture = new TransitionsFixture();
    fixture.replies.delivered(fixture.task(), NOW);
    expect([fixture.replies.pendingReply('a'), fixture.operationNames()]).toEqual([undefined, ['finish']]);
  });
});
