import { expect, test } from '@jest/globals';
import { Owner } from '../../../../src/broker/owner/owner.ts';
import { searchTasks, viewTask } from '../../../../src/broker/tasks/views.ts';
import { MemoryLog } from '../../../../src/log/memory.ts';
import { runSliced } from '../../../../src/std/slices.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { ownerOptions } from '../../../support/fixtures/owner.ts';
import { taskBytes, taskRecord } from '../../../support/tasks.ts';

/** More tasks than a search scans in one slice. */
const MANY = 24_000;

test('a task that ends during a search is not in its results', () => {
  const clock = new VirtualClock();
  const log = new MemoryLog({ clock, shards: 1 });
  const append = (...tasks: Buffer[]): void =>
    log.append(0, { subject: 'tasks', bytes: taskRecord(clock.now(), ...tasks), id: '' }, () => {});
  append(taskBytes({ id: 'wanted', to: 'ann' }));
  for (let from = 0; from < MANY; from += 4000)
    append(...Array.from({ length: 4000 }, (_, at) => taskBytes({ id: `${from + at}`, to: 'ann' })));
  const owner = new Owner(ownerOptions({ clock, log }));
  owner.follow(() => owner.begin(0, () => owner.deliver()));
  clock.advance(100);

  const search = new VirtualClock();
  const seen: unknown[] = [];
  runSliced(
    search,
    searchTasks([owner], { id: 'wanted', matches: () => true, limit: 100 }),
    (_error, found) => {
      for (const one of found!)
        seen.push(viewTask({ progress: { of: () => undefined } }, one, 'wanted', 'ann', 0, false).id);
      seen.push('done');
    },
  );
  owner.cancel(0, '', () => {});
  clock.advance(100);
  search.advance(100);
  expect(seen).toEqual(['done']);
});
