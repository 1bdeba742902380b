import { expect, test } from '@jest/globals';
import type { Owner } from '../../../src/broker/owner/owner.ts';
import { ShardManager } from '../../../src/broker/shard-manager.ts';
import type { Claim, Cluster } from '../../../src/cluster/cluster.ts';
import type { HubError } from '../../../src/std/errors.ts';
import { VirtualClock } from '../../support/clock.ts';

test('an owner stops when another broker claims its shard in a later epoch, and not in an earlier one', () => {
  let claim: Claim | undefined;
  const stops: (string | undefined)[] = [];
  const owner = {
    shard: 0,
    serving: true,
    currentEpoch: { revision: 3, counter: 7 },
    follow: (caughtUp: () => void) => caughtUp(),
    begin: (_revision: number, serving: () => void) => serving(),
    stop: (error?: HubError) => stops.push(error?.code),
  };
  const cluster = {
    self: 'a',
    assigned: () => ({ broker: 'a', revision: 3 }),
    claim: () => claim,
    acquire: (_shard: number, granted: (revision: number) => void) => {
      granted(3);
      return { cancel() {} };
    },
    serve() {},
  };
  const shards = new ShardManager({
    cluster: cluster as unknown as Cluster,
    clock: new VirtualClock(),
    count: () => 1,
    createOwner: () => owner as unknown as Owner,
    onShardServed() {},
    onShardReleased() {},
    failed() {},
  });
  shards.sync();
  for (const [revision, counter] of [
    [2, 9],
    [3, 7],
  ] as const) {
    claim = { broker: 'b', epoch: { revision, counter } };
    shards.stopIfFenced(0);
  }
  expect(stops).toEqual([]);
  claim = { broker: 'b', epoch: { revision: 3, counter: 8 } };
  shards.stopIfFenced(0);
  expect(stops).toEqual(['aborted']);
});
