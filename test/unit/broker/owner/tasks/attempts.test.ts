import { describe, expect, test } from '@jest/globals';
import { PendingTransition } from '../../../../../src/broker/owner/log/uncommitted.ts';
import { Outcome } from '../../../../../src/core/shard/state.ts';
import { Flag, State } from '../../../../../src/core/shard/task-table.ts';
import { readFailure } from '../../../../../src/wire/records/failure-text.ts';
import { operations } from '../../../../support/fixtures/held-log.ts';
import { NOW, outboxResults, TransitionsFixture } from './transitions-fixture.ts';

describe('failed attempts', () => {
  test('a failed task is retried after an exponential back-off, or after the delay that its worker requested', () => {
    const fixture = new TransitionsFixture();
    const slot = fixture.task({ maxAttempts: 9 });
    const release = (attempts: number, retryAfterMs: number): string => {
      fixture.state.tasks.attempts[slot] = attempts;
      fixture.uncommitted.clear(slot);
      fixture.attempts.retry(slot, 'it broke', retryAfterMs, NOW);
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
    fixture.attempts.retry(slot, 'it broke', 0, NOW);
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
    fixture.attempts.retry(slot, 'it broke', 0, NOW);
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
      fixture.attempts.retry(slot, 'it broke', retryAfterMs, NOW);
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

describe('lost workers', () => {
  /** Loses the worker of a task with this history. Returns the task's resulting flags and attempts. */
  function lose(maxAttempts: number, attempts: number, flags: number, counts: boolean): string {
    const fixture = new TransitionsFixture();
    const slot = fixture.task({ maxAttempts });
    fixture.state.tasks.attempts[slot] = attempts;
    fixture.state.tasks.flags[slot] = flags;
    fixture.uncommitted.begin(slot, PendingTransition.leasing);
    const order = fixture.state.tasks.order[slot]!;
    fixture.attempts.workerLost(slot, { shard: 0, order: counts ? order : order + 1 }, NOW);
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
