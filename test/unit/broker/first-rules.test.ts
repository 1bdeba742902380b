import { expect, test } from '@jest/globals';
import { DEFAULT_POOL } from '../../../src/core/placement/pools.ts';
import { SimBrokers } from '../../support/sim/fakes/sim-brokers.ts';

test('a broker that lacks the first placement rules finds the events of a task that they have placed', () => {
  const cluster = new SimBrokers(8);
  cluster.start('a', 'b');
  const late = cluster.ownerOf('type:ocr');
  const current = cluster.otherThan(late);
  late.store.connect(false);
  const rules = [{ pool: DEFAULT_POOL, taskTypes: 'ocr', spread: 4 }];
  current.broker.cluster.place({ version: 0, defaultPool: DEFAULT_POOL, rules }, () => {});
  cluster.clock.advance(50);
  const ids = Array.from({ length: 8 }, (_, index) => `${index}`);
  const tasks = ids.map((id) => ({ id, to: 'type:ocr' }));
  current.connect({ hello: {} }).send({ publish: [{ batch: 1n, tasks }] });
  cluster.clock.advance(50);

  const found: string[] = [];
  for (const id of ids)
    late.broker.events.read(
      { mailbox: 'type:ocr', id },
      { after: 0, wait: false },
      (_, read) => read && found.push(id),
    );
  cluster.clock.advance(200);
  expect(late.broker.shardMap.neverHadRules).toBe(true);
  expect(found.sort()).toEqual(ids);
});
