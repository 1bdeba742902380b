import { expect, test } from '@jest/globals';
import type { Cluster, Member } from '../../../../src/cluster/cluster.ts';
import { TASK_BYTES } from '../../../../src/broker/ingress/large-backlogs.ts';
import { MemoryWatermark } from '../../../../src/broker/ingress/memory-watermark.ts';
import type { Owner } from '../../../../src/broker/owner/owner.ts';
import { Mailboxes } from '../../../../src/core/shard/mailboxes.ts';
import { VirtualClock } from '../../../support/clock.ts';

const MARK = 1000;
const MIB = 2 ** 20;

function markOf(memory: () => number, held: number, members: readonly Partial<Member>[], more = {}) {
  const clock = new VirtualClock();
  let collected = 0;
  const state = {
    batches: { retainedBytes: held },
    tasks: { count: 0 },
    mailboxes: { end: 0 },
    offloadableBytes: 0,
    streams: { offloadableBytes: 0 },
    ...more,
  };
  const mark = new MemoryWatermark({
    clock,
    cluster: { self: 'a', members: () => members } as unknown as Cluster,
    owners: () => [{ state } as unknown as Owner],
    memory,
    collect: () => collected++,
    mark: () => MARK,
  });
  return { clock, mark, collected: () => collected };
}

test('a broker refuses tasks while its memory is above the watermark, and accepts them again below it', () => {
  let memory = MARK;
  const { clock, mark, collected } = markOf(() => memory, 0, [{ id: 'a', pool: 'p' }]);
  mark.check();
  expect(mark.exceeded()).toBeUndefined();
  memory++;
  clock.advance(100);
  mark.check();
  expect(mark.exceeded()).toMatchObject({
    code: 'exhausted',
    limit: 'limits.memoryHighWaterBytes',
    retryAfterMs: 1000,
    message:
      'the broker needs more than 1000 bytes of memory; add workers, read the results that wait, or add memory (limits.memoryHighWaterBytes)',
  });
  expect(collected()).toBe(1);
  memory--;
  clock.advance(100);
  mark.check();
  expect(mark.exceeded()).toBeUndefined();
});

test('garbage alone refuses no task', () => {
  let collections = () => 0;
  const { mark, collected } = markOf(() => (collections() === 0 ? 2 * MARK : MARK), 0, [{ id: 'a' }]);
  collections = collected;
  mark.check();
  expect([collected(), mark.exceeded()]).toEqual([1, undefined]);
});

test('a backlog is refused only near the watermark, after a collection that does not delay the one above it', () => {
  const mailboxes = new Mailboxes();
  const id = mailboxes.acquire('a');
  mailboxes.queued[id] = 100_000;
  let memory = 0;
  const { clock, mark, collected } = markOf(() => memory, 0, [], { mailboxes, offloaded: { bytes: 0 } });
  const after = (share: number) => {
    memory = share * MARK;
    clock.advance(100);
    mark.check();
    return [[...mark.refusedBacklogs.keys()], collected()];
  };
  expect([0.8, 0.81, 0.9, 1.1, 0.8].map(after)).toEqual([
    [[], 0],
    [['a'], 1],
    [['a'], 1],
    [['a'], 2],
    [[], 2],
  ]);
});

/** A broker with a watermark of 400 MiB. Shrinking leaves 50 MiB of its heap. All sizes are in MiB. */
function smallBroker(backlog: number, heap: number) {
  const mailboxes = new Mailboxes();
  const id = mailboxes.acquire('a');
  mailboxes.queued[id] = Math.round((backlog * MIB) / TASK_BYTES);
  const state = { mailboxes, offloaded: { bytes: 0 }, batches: { retainedBytes: 0 } };
  const clock = new VirtualClock();
  const process = { heap, other: 0, garbage: 0, shrunk: 0 };
  const mark = new MemoryWatermark({
    clock,
    cluster: { members: () => [] } as unknown as Cluster,
    owners: () => [{ state } as unknown as Owner],
    memory: () => (process.heap + process.other + process.garbage) * MIB,
    collect: () => (process.garbage = 0),
    heap: {
      bytes: () => process.heap * MIB,
      shrink: () => Object.assign(process, { heap: 50, shrunk: process.shrunk + 1 }),
    },
    mark: () => 400 * MIB,
  });
  const refused = (change: Partial<typeof process>) => {
    Object.assign(process, change);
    clock.advance(100);
    mark.check();
    return mark.exceeded() ? 'all' : mark.refusedBacklogs.size > 0 ? 'backlog' : 'none';
  };
  return { process, refused };
}

test('beside a refused backlog, neither garbage nor a growing heap refuses a small mailbox', () => {
  const { refused } = smallBroker(120, 110);
  expect(refused({ other: 285 })).toBe('backlog');
  for (let round = 0; round < 3; round++)
    expect([refused({ garbage: 70 }), refused({ heap: 120 })]).toEqual(['backlog', 'backlog']);
});

test('a backlog neither gains nor loses room when the heap is shrunk', () => {
  const { refused, process } = smallBroker(120, 110);
  expect([refused({ other: 279, garbage: 20 }), process.shrunk]).toEqual(['none', 1]);
  expect([refused({ other: 281 }), refused({ heap: 80 }), refused({ other: 279 })]).toEqual([
    'backlog',
    'backlog',
    'none',
  ]);
  // The released memory is forgotten once the broker is far from the watermark.
  expect([refused({ heap: 50, other: 200 }), refused({ other: 339 })]).toEqual(['none', 'none']);
});

test('at most 64 MiB of released memory are kept from a backlog', () => {
  const { refused } = smallBroker(120, 150);
  expect([255, 275, 277].map((other) => refused({ other }))).toEqual(['none', 'none', 'backlog']);
});

test.each([
  [168, 181, 183],
  [300, 9, 11],
])('a backlog leaves room for the garbage of a heap of %d MiB', (heap, fitting, tooMuch) => {
  const { refused, process } = smallBroker(120, heap);
  expect([fitting, tooMuch].map((other) => refused({ other }))).toEqual(['none', 'backlog']);
  expect(refused({ garbage: 20, heap: heap + 20 })).toBe('backlog');
  expect(process.shrunk).toBe(0);
});

test.each([
  ['without a backlog', 0, 110, 0],
  ['if it is large', 120, 300, 0],
  ['at every check of a broker that stays full', 120, 110, 1],
])('the heap is not shrunk %s', (_, backlog, heap, shrunk) => {
  const { refused, process } = smallBroker(backlog, heap);
  expect([refused({ other: 360 }), refused({}), process.shrunk]).toEqual(['all', 'all', shrunk]);
});

test('memory is still checked after the clock was set back', () => {
  let memory = 2 * MARK;
  const { clock, mark, collected } = markOf(() => memory, 0, [{ id: 'a', pool: 'p' }]);
  mark.check();
  clock.set(-3_600_000);
  mark.check();
  expect(collected()).toBe(1);
  memory = 0;
  clock.advance(100);
  mark.check();
  expect(mark.exceeded()).toBeUndefined();
});

test('garbage collection is forced periodically above the watermark, and never below it', () => {
  let memory = 2 * MARK;
  const { clock, mark, collected } = markOf(() => memory, 0, [{ id: 'a', pool: 'p' }]);
  for (let time = 0; time < 100; time++) {
    clock.advance(100);
    mark.check();
  }
  expect(collected()).toBe(2);
  memory = MARK;
  for (let time = 0; time < 100; time++) {
    clock.advance(100);
    mark.check();
  }
  expect(collected()).toBe(2);
});

test.each([
  [1, 0],
  [2, 601],
  [3, 301],
  [4, 201],
])(
  "each of %d brokers in a pool reserves its share of another broker's memory, in whole bytes",
  (count, reserve) => {
    const members = Array.from({ length: count }, (_, index) => ({ id: 'abcd'[index]!, pool: 'p' }));
    const { mark } = markOf(() => 600, 601, [...members, { id: 'x', pool: 'q' }]);
    mark.check();
    expect(mark.needed).toBe(600 + reserve);
  },
);

test('the reserve covers the index, and the payloads and events that are not offloaded', () => {
  const state = {
    tasks: { count: 2 },
    bytes: 1e9,
    offloadableBytes: 3000,
    streams: { offloadableBytes: 50 },
  };
  const { mark } = markOf(() => 0, 3100, [{ id: 'a' }, { id: 'b' }], state);
  mark.check();
  expect(mark.needed).toBe(3100 + 2 * 200 + 50);
});

test.each([
  { live: 300, second: 'none' },
  { live: 330, second: 'all' },
])('beside $live MiB of live data, garbage that returns at once refuses $second', ({ live, second }) => {
  const { refused } = smallBroker(0, 50);
  expect([refused({ other: live, garbage: 100 }), refused({ garbage: 100 })]).toEqual(['none', second]);
});
