import { expect, test } from '@jest/globals';
import { RelayedLeases } from '../../../../src/broker/remote/relayed-leases.ts';

const lease = { shard: 1, order: 7, tag: 5, epoch: 1, slot: 0 };

test('ending an earlier delivery of a task keeps the lease of the later one', () => {
  const leases = new RelayedLeases({ count: 0 });
  leases.add({ ...lease, delivery: 3 }, undefined);
  expect(leases.end({ ...lease, delivery: 2 })).toBe(false);
  expect(leases.inShard(1)).toMatchObject([{ delivery: 3 }]);
  expect(leases.end({ ...lease, delivery: 3 })).toBe(true);
  expect(leases.inShard(1)).toEqual([]);
});
