import { expect, test } from '@jest/globals';
import { SCHEDULE_FINGERPRINT } from '../../../../src/core/shard/chosen-ids.ts';
import { Dedup } from '../../../../src/core/shard/dedup.ts';

const START = 1_800_000_000_000;
const MINUTE = 60_000;

/** Accepts an id, and ends its task. */
function run(dedup: Dedup, id: number, fingerprint = 0): void {
  dedup.finish(dedup.admit(id, 0, 0, 0, fingerprint), 1);
}

const knows = (dedup: Dedup, id: number): boolean => dedup.find(id, 0, 0, 0) >= 0;

/** A window of 2 ids, in which the chosen ids 1 to 5 have just ended. */
function crowded(): Dedup {
  const dedup = new Dedup(2);
  dedup.advance(START);
  for (let id = 1; id <= 5; id++) run(dedup, id, 100 + id);
  return dedup;
}

test('a chosen id stays for ten minutes, however many others follow', () => {
  const dedup = crowded();
  dedup.advance(START + 10 * MINUTE);
  expect(dedup.fingerprint(dedup.find(1, 0, 0, 0))).toBe(101);
  expect(dedup.surplus).toBe(3);
  dedup.advance(START + 12 * MINUTE);
  expect([1, 2, 3, 4, 5].filter((id) => knows(dedup, id))).toEqual([4, 5]);
});

test('generated ids never push a chosen one out', () => {
  const dedup = crowded();
  dedup.advance(START + 600 * MINUTE);
  for (let id = 10; id < 1000; id++) run(dedup, id);
  expect([knows(dedup, 5), dedup.size]).toEqual([true, 4]);
});

test('the time counts from the end of the task', () => {
  const dedup = new Dedup(1);
  dedup.advance(START);
  const entry = dedup.adopt(1, 0, 0, 0, 7, 101);
  dedup.advance(START + 60 * MINUTE);
  dedup.finish(entry, 1);
  run(dedup, 2, 102);
  dedup.advance(START + 70 * MINUTE);
  expect(knows(dedup, 1)).toBe(true);
});

test('a clock that is set back neither releases ids nor keeps them longer', () => {
  const dedup = crowded();
  dedup.advance(START - 600 * MINUTE);
  expect(knows(dedup, 1)).toBe(true);
  dedup.advance(START - 588 * MINUTE);
  expect(knows(dedup, 1)).toBe(false);
});

test('an import continues with the remaining time of each id', () => {
  const [source, copy] = [crowded(), new Dedup(2)];
  source.advance(START + 9 * MINUTE);
  copy.importChosen(source.exportChosen());
  expect(copy.exportChosen()).toEqual(source.exportChosen());
  expect(copy.hasDueIds(START + 10 * MINUTE)).toBe(false);
  expect(copy.hasDueIds(START + 12 * MINUTE)).toBe(true);
});

test('the id of a schedule is free when the schedule ends', () => {
  const dedup = new Dedup(2);
  dedup.finish(dedup.adopt(1, 0, 0, 0, 7, SCHEDULE_FINGERPRINT), 3);
  expect(dedup.size).toBe(0);
});
