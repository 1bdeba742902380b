import { expect, test } from '@jest/globals';
import { ReadBarrier } from '../../../../src/broker/owner/read-barrier.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { HeldLog } from '../../../support/held-log.ts';

/** A store that answers when the test says so, and who waits for what. */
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

test('who wants all that is stored waits until that has been applied', () => {
  const { asked, told, wait, apply } = store();
  wait('a');
  asked[0]!(undefined, 3);
  apply(2);
  expect(told).toEqual([]);
  apply(3);
  expect(told).toEqual(['a']);
});

test('the store is asked once for all who come while it has not answered: what it says is too old for them', () => {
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
