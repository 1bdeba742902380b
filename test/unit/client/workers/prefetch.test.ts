import { expect, test } from '@jest/globals';
import { Prefetch } from '../../../../src/client/workers/prefetch.ts';

test('setting the clock back does not widen the window of slow handlers', () => {
  let now = 3_600_000;
  const clock = { now: () => now, elapsed: () => now, after: () => ({ cancel() {} }), soon() {}, next() {} };
  const prefetch = new Prefetch(10, clock);
  now = 0;
  for (let task = 0; task < 10; task++) prefetch.finishedOne(4096);
  expect(prefetch.window).toBe(10);
});
