import { expect, jest, test } from '@jest/globals';
import { Owner } from '../../../../../src/broker/owner/owner.ts';
import { MemoryLog } from '../../../../../src/log/memory.ts';
import { VirtualClock } from '../../../../support/clock.ts';
import { ownerOptions } from '../../../../support/fixtures/owner.ts';

test('a stopped owner leaves no timer for the grace period of an aborted lease', () => {
  const clock = new VirtualClock();
  const owner = new Owner(ownerOptions({ clock, log: new MemoryLog({ clock, shards: 1 }) }));
  const stopped = jest.fn();
  owner.queues.abortedLeases.whenStopped(
    { shard: 0, order: 1, tag: 1, delivery: 1, epoch: 1, slot: 0 },
    true,
    stopped,
  );
  owner.stop();
  expect(clock.pending).toBe(0);
  expect(stopped).not.toHaveBeenCalled();
});
