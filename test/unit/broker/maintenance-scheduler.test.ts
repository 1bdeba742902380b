import { expect, test } from '@jest/globals';
import type { ShardManager } from '../../../src/broker/shard-manager.ts';
import { MaintenanceScheduler } from '../../../src/broker/maintenance-scheduler.ts';
import { MemoryLog } from '../../../src/log/memory.ts';
import { VirtualClock } from '../../support/clock.ts';

const RETENTION = { taskMs: 1, resultMs: 1, deadLetterMs: 1, deadPerMailbox: 1, resultsPerMailbox: 1 };

function upkeepsOf(clock: VirtualClock, turned: () => void): MaintenanceScheduler {
  return new MaintenanceScheduler({
    log: new MemoryLog({ clock, shards: 4 }),
    clock,
    shards: { count: 4, owner: () => undefined } as unknown as ShardManager,
    retention: RETENTION,
    thrift: undefined,
    everyMs: 1000,
    turned,
  });
}

test('each shard gets one maintenance step per interval', () => {
  const clock = new VirtualClock();
  let turns = 0;
  upkeepsOf(clock, () => turns++).start();
  clock.advance(3000);
  expect(turns).toBe(3 * 4);
});

test('no further step is scheduled after a stop in the middle of a step', () => {
  const clock = new VirtualClock();
  const upkeeps = upkeepsOf(clock, () => upkeeps.stop());
  upkeeps.start();
  clock.advance(3000);
  expect(clock.pending).toBe(0);
});
