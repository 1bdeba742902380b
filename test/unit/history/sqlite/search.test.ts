import type { MessageInitShape } from '@bufbuild/protobuf';
import { create, fromBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { qualified } from '../../../../src/core/namespace.ts';
import { pageToken } from '../../../../src/history/history.ts';
import { Database } from '../../../../src/history/sqlite/database.ts';
import { lookupQuery, searchQuery } from '../../../../src/history/sqlite/request.ts';
import { Store } from '../../../../src/history/sqlite/store.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import { silent } from '../../../../src/std/logger.ts';
import { systemClock } from '../../../../src/std/system.ts';
import { SearchTasksRequestSchema, TaskState } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TaskRecordSchema } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { Outcome } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import fc from '../../../support/fast-check.ts';
import type { SummaryFields } from '../../../support/fixtures/summaries.ts';
import { batchOf, summary } from '../../../support/fixtures/summaries.ts';

type Request = MessageInitShape<typeof SearchTasksRequestSchema>;

const NOW = 1_800_000_000_000;
const ENDED = ['SUCCEEDED', 'FAILED', 'CANCELLED', 'EXPIRED', 'DELIVERED'] as const;

/** A store in memory, whose segments span 100 ms by default. Each reading of its clock takes `stepMs`. */
function openStore({ stepMs = 0, maxAgeMs = 3200, maxBytes = 2 ** 26 } = {}) {
  let elapsed = 0;
  const clock: Clock = { ...systemClock, now: () => NOW, elapsed: () => (elapsed += stepMs) };
  const limits = { maxAgeMs, maxBytes };
  const database = new Database(undefined, limits.maxBytes);
  const store = new Store(database, { ...limits, flushRecords: false, clock, logger: silent });
  const add = (tasks: SummaryFields[]) =>
    store.append({ batches: [batchOf(tasks.map((task) => summary({ endedMs: NOW, ...task })))], gaps: [] });
  const page = (request: Request, namespace = '') =>
    store.search(searchQuery(namespace, create(SearchTasksRequestSchema, request)));
  /** The summaries of each page. */
  const pages = async (request: Request, namespace = '') => {
    const all = [];
    for (let token = ''; ;) {
      const { summaries, next } = await page({ ...request, pageToken: token }, namespace);
      all.push(summaries.map((bytes) => fromBinary(TaskRecordSchema, bytes)));
      if (next === undefined) return all;
      token = pageToken(next);
    }
  };
  const ids = async (request: Request) => (await pages(request)).flat().map(({ task }) => task!.id);
  return { database, store, add, page, pages, ids, [Symbol.dispose]: () => database.close() };
}

const LONG = 'x'.repeat(255);
const texts = fc.constantFrom(
  'a',
  'A',
  'ab',
  'a%',
  'a_',
  'a\0',
  'a\0b',
  "a'",
  'a=',
  '=',
  'aé',
  'a😀',
  '😀',
  `${LONG}😀`,
  `${LONG}😁`,
);
const names = fc.constantFrom('a', 'b%');
const namespaces = fc.constantFrom('', 'acme');
const headers = fc.dictionary(
  fc.constantFrom('a', 'a=', 'b', 'c', 'd', 'e'),
  fc.constantFrom('', '=', `${LONG}1`, `${LONG}2`),
);
const times = fc.oneof(fc.integer({ min: NOW - 1000, max: NOW }), fc.constantFrom(NOW - 500, NOW - 499));
const tasks = fc.record({
  namespace: namespaces,
  id: texts,
  mailbox: names,
  type: names,
  requester: fc.oneof(names, fc.constant('')),
  executor: names,
  contextId: texts,
  headers,
  state: fc.constantFrom(...ENDED),
  endedMs: times,
  payload: texts,
  result: texts,
  error: texts,
});
const rarely = <T>(values: fc.Arbitrary<T>) =>
  fc.oneof({ arbitrary: fc.constant(undefined), weight: 5 }, values);
const filters = fc.record({
  namespace: namespaces,
  mailbox: rarely(names),
  type: rarely(names),
  requester: rarely(names),
  executor: rarely(names),
  contextId: rarely(texts),
  headers: rarely(headers),
  idPrefix: rarely(texts),
  text: rarely(texts),
  states: rarely(fc.array(fc.constantFrom(...ENDED), { minLength: 1, maxLength: 3 })),
  sinceMs: rarely(times),
  untilMs: rarely(times),
  pageSize: fc.constantFrom(0, 1, 3),
});

function passes(task, filter): boolean {
  const { sinceMs = 0, untilMs = Infinity, idPrefix = '', text = '', states = ENDED } = filter;
  return (
    ['namespace', 'mailbox', 'type', 'requester', 'executor', 'contextId'].every(
      (field) => (filter[field] ?? task[field]) === task[field],
    ) &&
    Object.entries(filter.headers ?? {}).every(([name, value]) => task.headers[name] === value) &&
    task.id.startsWith(idPrefix) &&
    [task.payload, task.result, task.error].some((searched) => searched.includes(text)) &&
    states.includes(task.state) &&
    task.endedMs >= sinceMs &&
    task.endedMs < untilMs
  );
}

test('the pages of any search are the tasks that a naive filter selects, newest first', async () => {
  const batches = fc.array(fc.array(tasks, { maxLength: 20, size: 'max' }), { minLength: 1, maxLength: 5 });
  const searches = fc.array(filters, { minLength: 20, maxLength: 20 });
  let found = 0;
  await fc.assert(
    fc.asyncProperty(batches, searches, fc.constantFrom(0, 10), async (added, searched, stepMs) => {
      using index = openStore({ stepMs });
      const all = [];
      for (const batch of added) {
        const numbered = batch.map((task, at) => ({ ...task, error: `${task.error} #${all.length + at}` }));
        index.add(
          numbered.map((task) => ({
            ...task,
            mailbox: qualified(task.namespace, task.mailbox),
            outcome: Outcome[task.state],
          })),
        );
        all.push(...numbered);
      }
      const newestFirst = all.toSorted((a, b) => a.endedMs - b.endedMs).reverse();
      for (const filter of searched) {
        const { namespace, mailbox, states = [], sinceMs = 0, untilMs = 0 } = filter;
        const request = {
          ...filter,
          mailbox: mailbox && qualified(namespace, mailbox),
          states: states.map((state) => TaskState[state]),
          sinceMs: BigInt(sinceMs),
          untilMs: BigInt(untilMs),
        };
        const pages = await index.pages(request, namespace);
        const expected = newestFirst.filter((task) => passes(task, filter));
        expect(pages.flat().map(({ result }) => result!.error)).toEqual(expected.map(({ error }) => error));
        expect(Math.max(...pages.map(({ length }) => length))).toBeLessThanOrEqual(filter.pageSize || 100);
        found += expected.length;
      }
    }),
    { numRuns: 40 },
  );
  expect(found).toBeGreaterThan(2000);
});

test.each([
  ['in one millisecond', () => NOW],
  ['in one segment', (number: number) => NOW + number],
])('a search finds each of 1,200 tasks that ended %s once', async (_, endedMs) => {
  using index = openStore({ maxAgeMs: 2 ** 30 });
  const ids = Array.from({ length: 1200 }, (_, number) => `task-${number}`);
  index.add(ids.map((id, number) => ({ id, endedMs: endedMs(number) })));
  expect(await index.ids({ pageSize: 1000 })).toEqual(ids.toReversed());
});

test('a slow search lets writes through, and returns an empty page with a token', async () => {
  using index = openStore({ stepMs: 10 });
  index.add(
    Array.from({ length: 100 }, (_, number) => ({ id: `task-${number}`, error: number === 0 ? 'rare' : '' })),
  );
  const searching = index.page({ text: 'rare' });
  const first = await Promise.race([searching, new Promise((resolve) => setImmediate(resolve, 'write'))]);
  expect(first).toBe('write');
  expect(await searching).toMatchObject({ summaries: [], next: { endedMs: NOW } });
  expect(await index.ids({ text: 'rare' })).toEqual(['task-0']);
});

test('the remains of evicted segments are merged, and a search that runs meanwhile finds each task once', async () => {
  using index = openStore({ stepMs: 10, maxAgeMs: 2 ** 30, maxBytes: 2 ** 20 });
  const loud = { mailbox: qualified('loud', 'type:ocr'), payload: 'x'.repeat(40_000) };
  const ids = Array.from({ length: 60 }, (_, number) => `task-${number}`);
  for (const [at, id] of ids.entries())
    index.add([
      { id, endedMs: NOW + at },
      { ...loud, endedMs: NOW + at },
    ]);
  const searching = index.ids({});
  index.store.trim();
  expect([await searching, await index.ids({})]).toEqual([ids.toReversed(), ids.toReversed()]);
  expect(index.database.all('SELECT 1 FROM segments').length).toBeLessThan(25);
});

test('a page of large summaries ends at 512 KiB', async () => {
  using index = openStore();
  const payload = 'x'.repeat(16 * 1024);
  index.add(Array.from({ length: 20 }, (_, number) => ({ id: `task-${number}`, payload, result: payload })));
  expect((await index.pages({})).map(({ length }) => length)).toEqual([16, 4]);
});

test('a lookup returns the latest task with exactly that mailbox and id', () => {
  using index = openStore();
  index.add([
    { id: 'a', result: 'latest', endedMs: NOW - 500 },
    { id: 'a', result: 'earlier', endedMs: NOW - 900 },
    { id: 'ab', endedMs: NOW - 500 },
    { id: 'a', mailbox: 'other', endedMs: NOW - 500 },
    { id: 'a', mailbox: qualified('acme', 'type:ocr') },
  ]);
  const { result } = fromBinary(TaskRecordSchema, index.store.find(lookupQuery('type:ocr', 'a'))!);
  expect(Buffer.from(result!.payload).toString()).toBe('latest');
  expect(index.store.find(lookupQuery('type:ocr', 'b'))).toBeUndefined();
});

test('a summary that is added twice is found once', async () => {
  using index = openStore();
  index.add([{ id: 'a' }, { id: 'a' }, { id: 'b' }]);
  index.add([{ id: 'a' }, { id: 'b', executor: 'another' }]);
  expect(await index.ids({})).toEqual(['b', 'b', 'a']);
});

test('a malformed summary does not keep the rest of its batch from being stored', async () => {
  using index = openStore();
  index.store.append({ batches: [batchOf([summary({ endedMs: -1 }), summary({ endedMs: NOW })])], gaps: [] });
  expect(await index.ids({})).toEqual(['task']);
});

test('a malformed batch does not keep the other batches of its update from being stored', async () => {
  using index = openStore();
  const batches = [
    Uint8Array.of(10, 99),
    batchOf([summary({ endedMs: -1 })]),
    batchOf([summary({ endedMs: NOW })]),
  ];
  index.store.append({ batches, gaps: [] });
  expect(await index.ids({})).toEqual(['task']);
});

test.each([
  [{ pageSize: 1001 }, 'page_size: must be at most 1000'],
  [
    { pageToken: '1-2; DROP TABLE summaries' },
    'page_token: is not a token from an earlier page of this search',
  ],
  [{ sinceMs: -1n }, 'since_ms: must not be negative'],
  [{ untilMs: -1n }, 'until_ms: must not be negative'],
  [
    { states: [TaskState.RUNNING] },
    'states: the history has only ended tasks: SUCCEEDED, FAILED, CANCELLED, EXPIRED, DELIVERED; not RUNNING',
  ],
])('the search %p is refused', (request, message) => {
  expect(() => searchQuery('', create(SearchTasksRequestSchema, request))).toThrow(message);
});
