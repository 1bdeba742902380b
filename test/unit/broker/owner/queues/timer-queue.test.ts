import { expect, test } from '@jest/globals';
import { TimerQueue } from '../../../../../src/broker/owner/queues/timer-queue.ts';
import { VirtualClock } from '../../../../support/clock.ts';

test('many timers with the same time fire in batches, with the event loop running in between', () => {
  const clock = new VirtualClock();
  const events: (number | string)[] = [];
  const queue = new TimerQueue(clock, (slots) => {
    events.push([...slots].length);
    clock.soon(() => events.push('others'));
  });
  for (let slot = 0; slot < 2500; slot++) queue.set(slot, clock.now() + 100);
  queue.open();
  clock.advance(99);
  expect(events).toEqual([]);
  clock.advance(1);
  expect(events).toEqual([1000, 'others', 1000, 'others', 500, 'others']);
});

test('a slot does not fire before the time that the callback has read', () => {
  const clock = new VirtualClock();
  const start = clock.now();
  let pauseMs = 0;
  const now = (): number => clock.now() + pauseMs;
  const fired: [slot: number, at: number][] = [];
  const queue = new TimerQueue({ now, after: (ms, run) => clock.after(ms, run) }, (slots) => {
    const at = now() - start;
    pauseMs = 1;
    for (const slot of slots) fired.push([slot, at]);
  });
  queue.open();
  queue.after(1, 10);
  queue.after(2, 11);
  clock.advance(20);
  expect(fired).toEqual([
    [1, 10],
    [2, 11],
  ]);
});
