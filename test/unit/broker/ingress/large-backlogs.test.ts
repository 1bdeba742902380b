import { expect, test } from '@jest/globals';
import { largeBacklogs } from '../../../../src/broker/ingress/large-backlogs.ts';
import { Mailboxes } from '../../../../src/core/shard/mailboxes.ts';
import type { StateView } from '../../../../src/core/shard/state-view.ts';

const MIB = 2 ** 20;

/** A shard whose mailboxes have these numbers of queued and leased tasks, of 1 MiB each. */
function shard(number: number, tasks: Record<string, readonly number[]>, offloadedBytes = 0) {
  const mailboxes = new Mailboxes();
  for (const [name, [queued = 0, leased = 0]] of Object.entries(tasks)) {
    const id = mailboxes.acquire(name);
    mailboxes.queued[id] = queued;
    mailboxes.leased[id] = leased;
    mailboxes.bytes[id] = (queued + leased) * MIB;
  }
  return {
    shard: number,
    state: { mailboxes, offloaded: { bytes: offloadedBytes } } as unknown as StateView,
  };
}

test.each([
  ['those above the free memory, largest first', [shard(0, { a: [11], b: [9], c: [30] })], ['c', 'a']],
  ['partitions together', [shard(0, { 'type:a~0': [6] }), shard(1, { 'type:a~1': [6] })], ['type:a']],
  ['not running tasks', [shard(0, { a: [1, 50] })], []],
  ['not results or dead letters', [shard(0, { 'reply:a': [50], 'dead:a': [50] })], []],
  ['not payloads that are offloaded', [shard(0, { a: [500], b: [20_000] }, 400 * MIB)], ['b']],
])('large backlogs are %s', (_, owners, expected) => {
  expect([...largeBacklogs(owners, 10 * MIB).keys()]).toEqual(expected);
});
