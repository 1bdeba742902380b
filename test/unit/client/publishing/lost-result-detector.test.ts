import { setImmediate } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { LostResultDetector } from '../../../../src/client/publishing/lost-result-detector.ts';
import { VirtualClock } from '../../../support/clock.ts';

test.each([
  ['missing missing', 31],
  ['succeeded succeeded', 31],
  ['missing succeeded succeeded', 61],
  ['missing running missing missing', 121],
])('after the lookups "%s", a result is lost at second %i', async (lookups, seconds) => {
  const clock = new VirtualClock({ start: 0 });
  const tasks = lookups.split(' ').map((state) => (state === 'missing' ? undefined : { state }));
  const lostAt: number[] = [];
  const lookUp = () => Promise.resolve(tasks.shift());
  new LostResultDetector(clock, false, lookUp, () => lostAt.push(clock.now() / 1000)).begin();
  while (clock.step()) await setImmediate();
  expect(lostAt).toEqual([seconds]);
});
