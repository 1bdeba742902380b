import { expect, test } from '@jest/globals';
import { isRefused, largeBacklogs, TASK_BYTES } from '../../../../src/broker/ingress/large-backlogs.ts';
import { Mailboxes } from '../../../../src/core/shard/mailboxes.ts';
import type { StateView } from '../../../../src/core/shard/state-view.ts';
import fc from '../../../support/fast-check.ts';

const MIB = 2 ** 20;

/** A shard whose mailboxes have these numbers of queued and leased tasks, of 1 MiB each. */
function shard(
  number: number,
  tasks: Record<string, readonly number[]>,
  offloadedBytes = 0,
  retainedBytes = Infinity,
) {
  const mailboxes = new Mailboxes();
  for (const [name, [queued = 0, leased = 0]] of Object.entries(tasks)) {
    const id = mailboxes.acquire(name);
    mailboxes.queued[id] = queued;
    mailboxes.leased[id] = leased;
    mailboxes.bytes[id] = (queued + leased) * MIB;
  }
  return {
    shard: number,
    state: {
      mailboxes,
      offloaded: { bytes: offloadedBytes },
      batches: { retainedBytes },
    } as unknown as StateView,
    streams: { quota: { deadEvents: { bytes: { total: 0, byNamespace: new Map(), byMailbox: new Map() } } } },
  };
}

test.each([
  [
    'those above twelve times the free memory, largest first',
    [shard(0, { a: [11], b: [9], c: [30] })],
    ['c', 'a'],
  ],
  ['partitions together', [shard(0, { 'type:a~0': [6] }), shard(1, { 'type:a~1': [6] })], ['type:a']],
  ['not running tasks', [shard(0, { a: [1, 50] })], []],
  [
    'results and dead letters too',
    [shard(0, { 'reply:a': [50], 'dead:a': [40], 'dead:reply:a': [30] })],
    ['reply:a', 'dead:a', 'dead:reply:a'],
  ],
  ['the reply queues of an agent together', [shard(0, { 'reply:a': [6], 'reply:a#1': [6] })], ['reply:a']],
  ['not payloads that are offloaded', [shard(0, { a: [500], b: [20_000] }, 400 * MIB)], ['b']],
])('large backlogs are %s', (_, owners, expected) => {
  expect([...largeBacklogs(owners, { free: (10 * MIB) / 12, released: 0 }).keys()]).toEqual(expected);
});

test('an offloaded backlog is no larger than what its shard keeps in memory', () => {
  const owners = [shard(0, { a: [500_000] }, 400 * MIB, 64 * MIB)];
  expect(largeBacklogs(owners, { free: 0, released: 0 }).get('a')?.bytes).toBe(
    64 * MIB + 500_000 * TASK_BYTES,
  );
});

test.each([
  // backlog, free, released (MiB)
  [120, 11, 0, false],
  [120, 9, 0, true],
  [120, 71, 60, false],
  [120, 69, 60, true],
  [6, 9, 0, false],
  [6, 7, 60, false],
  [6, 5, 60, true],
  [1, 0, 60, false],
])(
  'a backlog of %d MiB, with %d MiB free of which %d were released, is refused: %s',
  (bytes, free, released, expected) => {
    expect(isRefused(bytes * MIB, { free: free * MIB, released: released * MIB })).toBe(expected);
  },
);

/** The size at which a growing backlog is first refused. */
function sizeWhen(refuses: (bytes: number) => boolean): number {
  let [accepted, refused] = [0, 2 ** 40];
  while (refused - accepted > 1) {
    const middle = Math.floor((accepted + refused) / 2);
    if (refuses(middle)) refused = middle;
    else accepted = middle;
  }
  return refused;
}

test('a lone backlog gets 90 % of the room that the watermark alone would give it, and leaves some free', () => {
  const broker = fc.record({
    // The watermark minus the memory of an empty process.
    room: fc
      .oneof(fc.integer({ min: 2, max: 300 }), fc.integer({ min: 300, max: 50_000 }))
      .map((mib) => mib * MIB),
    released: fc.integer({ min: 0, max: 64 * MIB }),
    // The real memory for each byte of the estimate.
    cost: fc.double({ min: 0.8, max: 1.5, noNaN: true }),
    // The reserve for a takeover in a pool of 1, 2, 3 or 16.
    takeover: fc.constantFrom(0, 1, 1 / 2, 1 / 15),
  });
  fc.assert(
    fc.property(broker, ({ room, released, cost, takeover }) => {
      const used = (bytes: number) => bytes * (cost + takeover);
      const free = (bytes: number) => room + released - used(bytes);
      // The rule of release 0.5.0, which never shrinks its heap.
      const oracle = sizeWhen((bytes) => used(bytes) > room);
      const size = sizeWhen((bytes) => free(bytes) < 0 || isRefused(bytes, { free: free(bytes), released }));
      expect(size).toBeGreaterThanOrEqual(0.9 * oracle);
      if (size > 2 * MIB) expect(free(size)).toBeGreaterThan(Math.min(size, size / 12 + released) - 10);
    }),
    { numRuns: 2000 },
  );
});
