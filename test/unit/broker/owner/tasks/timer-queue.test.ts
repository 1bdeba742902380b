import { expect, test } from '@jest/globals';
import { TimerQueue } from '../../../../../src/broker/owner/tasks/timer-queue.ts';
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
