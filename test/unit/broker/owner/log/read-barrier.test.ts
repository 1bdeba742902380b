import { expect, test } from '@jest/globals';
import { ReadBarrier } from '../../../../../src/broker/owner/log/read-barrier.ts';
import { HubError } from '../../../../../src/std/errors.ts';
import { HeldLog } from '../../../../support/fixtures/held-log.ts';

/** A barrier on a log whose last sequence number the test reports. */
function store() {
  const queries: ((error: HubError | undefined, sequence: number) => void)[] = [];
  const log = Object.assign(new HeldLog(), {
    last: (_shard: number, done: (typeof queries)[0]) => void queries.push(done),
  });
  const shard = { applied: 0 };
  const readBarrier = new ReadBarrier({ log, shard: 0, applied: () => shard.applied });
  const notified: string[] = [];
  return {
    asked: queries,
    told: notified,
    wait: (name: string): void =>
      readBarrier.waitForEnd((error) => notified.push(error ? `${name}: ${error.code}` : name)),
    apply(sequence: number): void {
      shard.applied = sequence;
      readBarrier.advanced();
    },
  };
}

test('a waiter is called when everything that was stored has been applied', () => {
  const { asked: queries, told: notified, wait, apply } = store();
  wait('a');
  queries[0]!(undefined, 3);
  apply(2);
  expect(notified).toEqual([]);
  apply(3);
  expect(notified).toEqual(['a']);
});

test('waiters that arrive during a query share one later query', () => {
  const { asked: queries, told: notified, wait } = store();
  for (const name of ['a', 'b', 'c']) wait(name);
  expect(queries).toHaveLength(1);
  queries[0]!(undefined, 0);
  expect(notified).toEqual(['a']);
  expect(queries).toHaveLength(2);
  queries[1]!(new HubError('unavailable', 'nobody leads'), 0);
  expect(notified).toEqual(['a', 'b: unavailable', 'c: unavailable']);
  expect(queries).toHaveLength(2);
});
