import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { qualified } from '../../../src/core/namespace.ts';
import type { BufferedIndexOptions } from '../../../src/history/buffered-index.ts';
import { BufferedIndex } from '../../../src/history/buffered-index.ts';
import type { IndexUpdate } from '../../../src/history/sqlite/store.ts';
import { HubError } from '../../../src/std/errors.ts';
import { silent } from '../../../src/std/logger.ts';
import {
  SearchTasksRequestSchema,
  SearchTasksResponseSchema,
} from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { VirtualClock } from '../../support/clock.ts';
import { summary } from '../../support/fixtures/summaries.ts';

const batch = (number: number) => Uint8Array.of(number);

/** An index on a database that records its updates, and whose `find` reports how many batches it has. */
function setUp(options: Partial<BufferedIndexOptions> = {}) {
  const clock = new VirtualClock();
  const database = {
    updates: [] as IndexUpdate[],
    failing: false,
    async append(update: IndexUpdate) {
      if (this.failing) throw new HubError('unavailable', 'the disk is full');
      this.updates.push(update);
      return { cpuMs: 50 };
    },
    find: async () => summary({ id: String(written().length) }),
    search: async () => create(SearchTasksResponseSchema),
  };
  const written = () => database.updates.flatMap(({ batches }) => batches.map(([number]) => number));
  const index = new BufferedIndex({
    database,
    clock,
    logger: silent,
    lifetime: 'durable',
    cpuShare: 1 / 4,
    ...options,
  });
  const advance = async (ms: number) => {
    clock.advance(ms);
    await new Promise(setImmediate);
  };
  return { clock, database, index, written, advance };
}

test('batches and gaps that arrive close together are written in one transaction', async () => {
  const { index, database, advance } = setUp();
  index.add(batch(1), 1);
  await advance(900);
  index.add(batch(2), 1);
  index.skip(1, 10, 20);
  index.skip(1, 20, 30);
  await advance(100);
  expect(database.updates).toMatchObject([
    { batches: [batch(1), batch(2)], gaps: [{ sinceMs: 10, untilMs: 30 }] },
  ]);
});

test('a backlog is written in several transactions, with pauses that keep the CPU share', async () => {
  const { index, written, advance } = setUp();
  for (const number of [1, 2]) index.add(batch(number), 5000);
  await advance(0);
  await advance(199);
  expect(written()).toEqual([1]);
  await advance(1);
  expect(written()).toEqual([1, 2]);
});

test.each([
  ['summaries', batch(1), 40_000],
  ['bytes', new Uint8Array(16 * 2 ** 20), 1],
])('while too many %s are buffered, each namespace may add only a few more', async (_, bytes, count) => {
  const { index, advance } = setUp();
  const admitted = (namespace: string) =>
    Array.from({ length: 100 }, () => index.admit(qualified(namespace, 'mailbox'), 2 ** 18)).filter(Boolean)
      .length;
  for (let round = 0; round < 2; round++) {
    index.add(bytes, count);
    expect([...'abcdefghi'].map(admitted)).toEqual([4, 4, 4, 4, 4, 4, 4, 4, 0]);
    await advance(200);
    expect(admitted('a')).toBe(100);
  }
});

test('a lookup waits for all batches that were added before it, and for no later ones', async () => {
  const { index, advance } = setUp();
  for (const number of [1, 2]) index.add(batch(number), 5000);
  const found = index.get('mailbox', 'id');
  index.add(batch(3), 5000);
  for (const ms of [0, 200, 200]) await advance(ms);
  expect((await found)?.task?.id).toBe('2');
});

test('a search waits for a gap that was marked while an earlier write was running', async () => {
  const { index, database, clock, advance } = setUp();
  index.add(batch(1), 1);
  clock.advance(1000);
  index.skip(1, 10, 20);
  const gapsWhenSearched = index
    .search('', create(SearchTasksRequestSchema))
    .then(() => database.updates.flatMap(({ gaps }) => gaps));
  for (const ms of [0, 200]) await advance(ms);
  expect(await gapsWhenSearched).toEqual([{ sinceMs: 10, untilMs: 20 }]);
});

test('while writes fail, queries name the cause, and no buffered batch or gap is lost', async () => {
  const { index, database, advance } = setUp();
  const unavailable = { code: 'unavailable', message: 'the disk is full' };
  database.failing = true;
  index.add(batch(1), 1);
  index.skip(1, 10, 20);
  await Promise.all([expect(index.get('mailbox', 'id')).rejects.toMatchObject(unavailable), advance(0)]);
  await expect(index.search('', create(SearchTasksRequestSchema))).rejects.toMatchObject(unavailable);
  database.failing = false;
  await advance(1000);
  expect(database.updates).toMatchObject([{ batches: [batch(1)], gaps: [{ sinceMs: 10, untilMs: 20 }] }]);
});

test('every update but the last names a time before the oldest summary that a crash would lose', async () => {
  const { index, database, clock, written } = setUp();
  const startedAt = clock.now();
  await index.start();
  for (const number of [1, 2]) index.add(batch(number), 5000);
  clock.set(60_000);
  await index.close();
  expect(written()).toEqual([1, 2]);
  const [first, second, last] = database.updates.map(({ unwrittenSinceMs }) => unwrittenSinceMs);
  expect(first).toBeLessThan(startedAt);
  expect(second).toBeLessThan(startedAt);
  expect(last).toBeUndefined();
  expect(clock.pending).toBe(0);
});

test('a short-lived broker without queries never uses a volatile database', async () => {
  const { index, database, advance } = setUp({ lifetime: 'volatile' });
  await index.start();
  index.add(batch(1), 1);
  await advance(10_000);
  await index.close();
  expect(database.updates).toEqual([]);
});
