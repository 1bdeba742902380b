import { expect, test } from '@jest/globals';
import { axisOf } from '../../../console/src/screens/task/axis.ts';

const at = (seconds) => new Date(seconds * 1000).toISOString();
const span = (accepted, started, ended) => ({
  accepted: accepted * 1000,
  started: started * 1000,
  ended: ended * 1000,
});
const step = (from, to, kind = 'step') => ({ kind, startedAt: at(from), endedAt: to && at(to) });

test.each([
  ['time in the queue', [span(0, 98, 100)], [step(98, 99)], '0-98'],
  ['an open question', [span(0, 100, 100)], [step(0, 1), step(1, undefined, 'ask')], '1-100'],
  ['a sleep in a run', [span(0, 0, 100)], [step(1, 99, 'sleep')], '1-99'],
  ['a step beside a sleep', [span(0, 99, 100)], [step(0, 99, 'sleep'), step(40, 41)], '0-40,41-99'],
  ['a step that still runs', [span(0, 0, 100)], [step(0, 1)], ''],
  ['a slow sub-task', [span(0, 99, 100), span(1, 1, 99)], [step(0, 1)], ''],
  ['a short wait', [span(0, 5, 100)], [], ''],
  ['no work', [span(0, 100, 100)], [], ''],
])('the gaps of an axis with %s', (_, spans, steps, expected) => {
  const { gaps, share } = axisOf(spans, steps, 100_000);
  expect(gaps.map(([from, to]) => `${from / 1000}-${to / 1000}`).join()).toBe(expected);
  expect([share(0), share(100_000)]).toEqual([0, 1]);
});

test.each([1, 200])('between %d long waits, equal steps have equal widths, and most of the axis', (count) => {
  const starts = Array.from({ length: count }, (_, index) => index * 3600);
  const end = count * 3600;
  const { share } = axisOf(
    [span(0, end, end)],
    starts.map((from) => step(from, from + 1)),
    end * 1000,
  );
  expect(share(1000) * count).toBeGreaterThan(0.6);
  for (const from of starts)
    expect(share(from * 1000 + 1000) - share(from * 1000)).toBeCloseTo(share(1000), 6);
});
