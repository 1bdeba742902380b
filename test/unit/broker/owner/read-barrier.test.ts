import { expect, test } from '@jest/globals';
import { ReadBarrier } from '../../../../src/broker/owner/read-barrier.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { HeldLog } from '../../../support/held-log.ts';

/** A barrier on a log whose last sequence number the test reports. */
function store() {
  const asked: ((error: HubError | undefined, sequence: number) => void)[] = [];
  const log = Object.assign(new HeldLog(), {
    last: (_shard: number, done: (typeof asked)[0]) => void asked.push(done),
  });
  const shard = { applied: 0 };
  const catchUp = new ReadBarrier({ log, shard: 0, applied: () => shard.applied });
  const told: string[] = [];
  return {
    asked,
    told,
    wait: (name: string): void =>
      catchUp.toEnd((error) => told.push(error ? `${name}: ${error.code}` : name)),
    apply(sequence: number): void {
      shard.applied = sequence;
      catchUp.moved();
    },
  };
}

test('a waiter is called when everything that was stored has been applied', () => {
  const { asked, told, wait, apply } = store();
  wait('a');
  asked[0]!(undefined, 3);
  apply(2);
  expect(told).toEqual([]);
  apply(3);
  expect(told).toEqual(['a']);
});

test('waiters that arrive during a query share one later query', () => {
  const { asked, told, wait } = store();
  for (const name of ['a', 'b', 'c']) wait(name);
  expect(asked).toHaveLength(1);
  asked[0]!(undefined, 0);
  expect(told).toEqual(['a']);
  expect(asked).toHaveLength(2);
  asked[1]!(new HubError('unavailable', 'nobody leads'), 0);
  expect(told).toEqual(['a', 'b: unavailable', 'c: unavailable']);
  expect(asked).toHaveLength(2);
});
