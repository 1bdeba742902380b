import { expect, test } from '@jest/globals';
import type { Sample } from '../../../../../src/broker/queries/overview/messages.ts';
import { mergeSamples, SampleHistory } from '../../../../../src/broker/queries/overview/samples.ts';

const BUSY = { accepted: 2, queued: 3, running: 4 };
const sample = (at: number, more: Partial<Sample> = {}): Sample => ({ at, ...BUSY, ...more });

function timesAfter(...times: number[]): number[] {
  const history = new SampleHistory();
  for (const now of times) history.add(now, new Map());
  return history.of('').map(({ at }) => at);
}

test('a namespace gets its own samples, and zeros while it is idle', () => {
  const history = new SampleHistory();
  history.add(3001.5, new Map([['acme', BUSY]]));
  history.add(6002, new Map([['globex', BUSY]]));
  expect(history.of('acme')).toEqual([sample(3000), { at: 6000, accepted: 0, queued: 0, running: 0 }]);
});

test.each([
  ['a stall', [3000, 12_500], [3000, 6000, 9000, 12_000]],
  ['a clock that was set back', [3000, 6000, 9000, 6100], [3000, 6000]],
  ['a clock that was set far forward', [3000, 9_000_000], [9_000_000]],
])('samples stay evenly spaced after %s', (_what, times, expected) => {
  expect(timesAfter(...times)).toEqual(expected);
});

test('samples are kept for ten minutes', () => {
  const times = timesAfter(...Array.from({ length: 300 }, (_, index) => index * 3000));
  expect([times.length, times[0], times.at(-1)]).toEqual([200, 300_000, 897_000]);
});

test('merged samples have the sums of the brokers, and the latency of the slowest', () => {
  const a = [sample(3000), sample(6000, { completed: 1, p50: 5, p99: 90 })];
  const b = [sample(6000, { completed: 2, p50: 7, p99: 9 })];
  expect(mergeSamples([b, a, []])).toEqual([
    sample(3000),
    { at: 6000, accepted: 4, completed: 3, queued: 6, running: 8, p50: 7, p99: 90 },
  ]);
});

test.each([
  ['waits for a broker that is one sample behind', 57_000, 57_000],
  ['does not wait for a broker that is far behind', 30_000, 60_000],
])('the newest merged sample %s', (_what, behind, newest) => {
  expect(mergeSamples([[sample(57_000), sample(60_000)], [sample(behind)]]).at(-1)!.at).toBe(newest);
});
