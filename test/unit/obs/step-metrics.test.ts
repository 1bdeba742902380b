import { expect, test } from '@jest/globals';
import { StepMetrics } from '../../../src/obs/step-metrics.ts';
import type { Clock } from '../../../src/std/clock.ts';

const HOUR_MS = 3_600_000;

function metricsOf(max: number, elapsed = () => 0): StepMetrics {
  return new StepMetrics(['type:*'], max, { elapsed } as Clock);
}

/** Uses each of 200 names in three tasks. */
function flood(metrics: StepMetrics, namespace: string, mailbox: string): void {
  for (let task = 0; task < 600; task++) metrics.of(namespace, mailbox, `user-${task % 200}`, task);
}

function countsBy(metrics: StepMetrics, label: 'namespace' | 'mailbox' | 'step'): Record<string, number> {
  const groups = Map.groupBy(metrics.current(), ({ labels }) => labels[label]);
  return Object.fromEntries(Array.from(groups, ([value, { length }]) => [value, length]));
}

test('names with ids share one series, also if they are retried, and leave room for a name that recurs', () => {
  const metrics = metricsOf(300);
  for (let task = 0; task < 5000; task++)
    for (let tries = 0; tries < 3; tries++) metrics.of('a', 'type:x', `fetch-${task}`, task).cost.add();
  expect(countsBy(metrics, 'mailbox')).toEqual({ 'type:x': 21, other: 1 });
  expect(metrics.current().reduce((sum, { cost }) => sum + cost.value, 0)).toBe(15_000);
  const steps = [1, 2, 3].map((task) => metrics.of('a', 'type:x', 'pay', task).labels.step);
  expect(steps).toEqual(['other', 'other', 'pay']);
});

test('namespaces and their mailboxes get equal shares, and then keep their series', () => {
  const metrics = metricsOf(60);
  const floodAll = () => {
    for (const mailbox of ['type:x', 'type:y', 'type:z']) flood(metrics, 'a', mailbox);
    flood(metrics, 'b', 'type:b');
  };
  floodAll();
  expect(countsBy(metrics, 'mailbox')).toEqual({
    'type:x': 10,
    'type:y': 10,
    'type:z': 10,
    'type:b': 30,
    other: 1,
  });
  const before = new Set(metrics.current());
  floodAll();
  expect(metrics.current().filter((series) => !before.has(series))).toEqual([]);
});

test('a namespace with very many mailboxes leaves room for another one', () => {
  const metrics = metricsOf(10);
  for (let task = 0; task < 100; task++) metrics.of('a', `type:${task}`, 'pay', task);
  for (const name of ['plan', 'pay']) metrics.of('b', 'type:b', name, 1);
  expect(countsBy(metrics, 'namespace')).toEqual({ a: 8, b: 2, other: 1 });
});

test('a mailbox gives up the name that it has not used for the longest time, and any name after a day', () => {
  let now = 0;
  const metrics = metricsOf(2, () => now);
  for (const name of ['busy', 'old', 'busy']) metrics.of('a', 'type:x', name, (now += HOUR_MS));
  metrics.of('a', 'type:y', 'new', (now += HOUR_MS));
  expect(countsBy(metrics, 'step')).toEqual({ busy: 1, new: 1, other: 1 });
  now += 24 * HOUR_MS;
  expect(countsBy(metrics, 'step')).toEqual({ new: 1, other: 1 });
});

test.each([
  [0, 'type:x'],
  [10, 'unlisted'],
])('with the limit %d, a step in %s has no name', (max, mailbox) => {
  const { labels } = metricsOf(max).of('a', mailbox, 'pay', 1);
  expect(labels).toEqual({ namespace: 'other', mailbox: 'other', step: 'other' });
});
