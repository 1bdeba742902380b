import { expect, test } from '@jest/globals';
import type { Sink } from '../../../../../src/broker/owner/queues/consumer.ts';
import { Consumer } from '../../../../../src/broker/owner/queues/consumer.ts';

const HOUR = 3_600_000;

/** A worker with an adaptive window. */
function adaptive(attachedAt: number): Consumer {
  const none = new Set<string>();
  return new Consumer(1, 1, {
    sink: { id: '000000000000000a' } as Sink,
    ...{ number: 1, agent: 'ann', listener: false, types: none, taskIds: none },
    ...{ window: 0, maxWindow: 1000, attachedAt },
  });
}

test('an adaptive window still follows its worker after the clock was set back', () => {
  const consumer = adaptive(HOUR);
  expect(consumer.window).toBe(10);
  // The worker completes one task per millisecond, each after 100 ms.
  for (let now = 0; now < 10_000; now++) consumer.settledOne(100, now);
  expect(consumer.window).toBeGreaterThan(100);
  expect(consumer.window).toBeLessThan(120);
});

test('an adaptive window is not inflated when the clock is set forward', () => {
  const consumer = adaptive(0);
  for (let now = 1; now < 10_000; now++) consumer.settledOne(100, now);
  // The tasks that were in flight seem to have taken an hour.
  const windows = [consumer.window];
  for (let now = 10_000; now < 11_000; now++) {
    consumer.settledOne(now < 10_100 ? HOUR + 100 : 100, HOUR + now);
    windows.push(consumer.window);
  }
  expect(Math.max(...windows)).toBeLessThan(150);
  expect(Math.min(...windows)).toBeGreaterThan(50);
});
