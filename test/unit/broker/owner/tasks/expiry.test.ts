import { describe, expect, test } from '@jest/globals';
import { Outcome } from '../../../../../src/core/shard/state.ts';
import { NOW, outboxResults, TransitionsFixture } from './transitions-fixture.ts';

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
    fixture.attempts.retry(slot, 'the model was busy', 0, NOW);
    fixture.written();
    fixture.uncommitted.clear(slot);
    fixture.expiry.overdue(slot, true, NOW);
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
