import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  appendFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { fileURLToPath } from 'node:url';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { qualified } from '../../../../src/core/namespace.ts';
import { Scrubs } from '../../../../src/history/scrubs.ts';
import { lookupQuery, searchQuery } from '../../../../src/history/sqlite/request.ts';
import { HISTORY_FILE } from '../../../../src/history/sqlite/schema.ts';
import { StoreService } from '../../../../src/history/sqlite/service.ts';
import { SearchTasksRequestSchema } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TaskRecordSchema } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { filesWith, ofUser, sweepAll } from '../../../support/fixtures/history-erasure.ts';
import type { SummaryFields } from '../../../support/fixtures/summaries.ts';
import { batchOf, summary } from '../../../support/fixtures/summaries.ts';
import { SeededRandom } from '../../../support/random.ts';

const MIB = 2 ** 20;
const HOUR = 3_600_000;

let dir: string;
let file: string;
let clock: VirtualClock;
let logged: string[];
let service: StoreService;

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-history-'));
  file = join(dir, HISTORY_FILE);
  clock = new VirtualClock();
  logged = [];
  service = createService();
});

afterEach(async () => {
  await service.close();
  rmSync(dir, { recursive: true });
});

function createService(maxBytes = MIB, isCopy = false): StoreService {
  const log = (_: unknown, message: string) => void logged.push(message);
  return new StoreService({
    dir,
    maxAgeMs: HOUR,
    maxBytes,
    isCopy,
    flushRecords: false,
    clock,
    logger: { warn: log, error: log },
  });
}

async function reopen(maxBytes?: number): Promise<void> {
  await service.close();
  service = createService(maxBytes);
  service.open();
}

const put = (id: string, bytes = 10) =>
  service.putRecords([{ mailbox: 'type:ocr', id, record: Buffer.alloc(bytes, id) }]);
const hasRecord = (id: string) => service.getRecord('type:ocr', id) !== undefined;
const hasSummary = (id: string) => service.find(lookupQuery('type:ocr', id)) !== undefined;
const filesOf = (folder: string) =>
  readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name));
const folderBytes = () => filesOf(dir).reduce((sum, path) => sum + statSync(path).size, 0);

function addSummaries(ids: string[]): void {
  const records = ids.map((id) => summary({ id, endedMs: clock.now(), payload: 'x'.repeat(2000) }));
  service.append({ batches: [batchOf(records)], gaps: [] });
  clock.advance(1);
}

/** Adds 2 MiB of summaries, and returns the largest size of the folder. */
function flood(): number {
  let largest = 0;
  for (let round = 0; round < 50; round++) {
    addSummaries(Array.from({ length: 20 }, (_, number) => `flood-${round}-${number}`));
    largest = Math.max(largest, folderBytes());
  }
  return largest;
}

async function gaps(request = {}) {
  const query = searchQuery('', create(SearchTasksRequestSchema, request));
  const result = await service.search(query);
  // Ends the search's turn.
  clock.advance(0);
  return result.gaps.map(({ sinceMs, untilMs }) => [sinceMs, untilMs]);
}

test('records, summaries and the position survive reopening, in a file that only its owner can read', async () => {
  expect(service.position()).toBeUndefined();
  put('a');
  service.append({
    batches: [batchOf([summary({ id: 'a', endedMs: clock.now() })])],
    gaps: [],
    position: '7',
  });
  expect(readdirSync(dir).map((name) => statSync(join(dir, name)).mode & 0o777)).toEqual([0o600, 0o600]);
  await reopen();
  expect([hasRecord('a'), hasSummary('a'), service.position(), await gaps()]).toEqual([true, true, '7', []]);
});

test('a flood of summaries evicts the oldest summaries and no record, and the files stay within the size limit', () => {
  const ids = Array.from({ length: 12 }, (_, number) => `record-${number}`);
  for (const id of ids) put(id, 50_000);
  expect(flood()).toBeLessThanOrEqual(MIB);
  expect(ids.filter(hasRecord)).toEqual(ids);
  expect(['flood-0-0', 'flood-49-0'].map(hasSummary)).toEqual([false, true]);
  expect(folderBytes()).toBeGreaterThan(0.75 * MIB);
});

test('a flood of records evicts the oldest records, and leaves room for the newest summaries', () => {
  flood();
  for (let number = 0; number < 500; number++) {
    // A record of this size wastes half of a page.
    put(`record-${number}`, 2100);
    expect(folderBytes()).toBeLessThanOrEqual(MIB);
  }
  expect(['record-0', 'record-400', 'record-499'].map(hasRecord)).toEqual([false, true, true]);
  expect(hasSummary('flood-49-0')).toBe(true);
});

test.each([
  ['quiet', 'loud'],
  ['quiet', ''],
  ['', 'loud'],
])('the tasks of the namespace %j survive a flood of the namespace %j', (quiet, loud) => {
  const end = (namespace: string, id: string, bytes: number) => {
    const mailbox = qualified(namespace, id.endsWith('0') ? 'planner' : 'type:ocr');
    service.putRecords([{ mailbox, id, record: Buffer.alloc(bytes) }]);
    const batch = batchOf([summary({ mailbox, id, endedMs: clock.now(), payload: 'x'.repeat(bytes) })]);
    service.append({ batches: [batch], gaps: [] });
    return () => [service.getRecord(mailbox, id), service.find(lookupQuery(mailbox, id))].map(Boolean);
  };
  const rounds = Array.from({ length: 50 }, (_, round) => {
    clock.advance(1);
    return { small: end(quiet, `${round}`, 10), large: end(loud, `${round}`, 16_000) };
  });
  expect(rounds.flatMap(({ small }) => small())).not.toContain(false);
  expect([rounds[0]!.large(), rounds[49]!.large()].flat()).toEqual([false, false, true, true]);
  expect(folderBytes()).toBeLessThanOrEqual(MIB);
});

test("a namespace's search waits for one search of another namespace, not for all", async () => {
  const order: string[] = [];
  const searches = ['loud', 'loud', 'loud', 'quiet'].map(async (namespace) => {
    await service.search(searchQuery(namespace, create(SearchTasksRequestSchema)));
    order.push(namespace);
  });
  for (const _ of searches) {
    await new Promise(setImmediate);
    clock.advance(0);
  }
  await Promise.all(searches);
  expect(order).toEqual(['loud', 'quiet', 'loud', 'loud']);
});

test('a record that can never fit is dropped with its predecessor, and evicts no other record', () => {
  put('a');
  put('b');
  put('b', MIB);
  expect(['a', 'b'].map(hasRecord)).toEqual([true, false]);
  expect(logged).toEqual(['a task record is too large for history.maxBytes, and was dropped']);
});

test('a lower size limit shrinks the file when it is opened', async () => {
  await reopen(4 * MIB);
  expect(flood()).toBeGreaterThan(2 * MIB);
  await reopen(MIB);
  expect(folderBytes()).toBeLessThanOrEqual(MIB);
  expect(hasSummary('flood-49-0')).toBe(true);
});

test('expired tasks are hidden at once, and an idle store deletes them', () => {
  put('expired-task');
  addSummaries(['expired-task']);
  clock.advance(HOUR / 2);
  put('young-task');
  addSummaries(['young-task']);
  clock.set(HOUR / 2);
  expect(['expired-task', 'young-task'].map((id) => [hasRecord(id), hasSummary(id)])).toEqual([
    [false, false],
    [true, true],
  ]);
  clock.advance(60_000);
  clock.set(-HOUR / 2);
  expect([hasRecord('expired-task'), hasSummary('expired-task')]).toEqual([false, false]);
});

describe('large summaries', () => {
  const large = (id: string, fields: SummaryFields = {}) =>
    summary({ id, endedMs: clock.now(), payload: `<${id}>`.repeat(500), result: 'answer', ...fields });
  const add = (...records: ReturnType<typeof summary>[]) =>
    service.append({ batches: [batchOf(records)], gaps: [] });
  const found = (id: string, mailbox = 'type:ocr') =>
    fromBinary(TaskRecordSchema, service.find(lookupQuery(mailbox, id))!);
  const summaryFiles = () => filesOf(`${file}-summaries`);
  const copiesOf = (id: string) =>
    filesOf(dir).reduce((sum, path) => sum + readFileSync(path, 'latin1').split(`<${id}>`).length - 1, 0) /
    500;
  const search = async (text: string) => {
    const { summaries, partlySearched } = await service.search(
      searchQuery('', create(SearchTasksRequestSchema, { text })),
    );
    clock.advance(0);
    return [summaries.length, partlySearched];
  };

  test('are stored once, also if they are added twice or late, in files that only their owner can read', async () => {
    const [a, b, late] = [large('a'), large('b'), large('late', { endedMs: clock.now() - 1 })];
    const other = large('a', { payload: '<x>'.repeat(500) });
    add(a, a, b);
    await reopen();
    add(b, other, late);
    expect(['a', 'b', 'late'].map((id) => found(id))).toEqual([other, b, late]);
    expect([await search('answer'), await search('<a>')]).toEqual([
      [4, 0],
      [1, 0],
    ]);
    expect(['a', 'b', 'x', 'late'].map(copiesOf)).toEqual([1, 1, 1, 1]);
    expect(summaryFiles().map((path) => statSync(path).mode & 0o777)).toEqual([0o600, 0o600]);
  });

  test.each([
    ['missing', (path: string) => rmSync(path)],
    ['truncated', (path: string) => truncateSync(path, 100)],
    ['zeroed', (path: string) => writeFileSync(path, readFileSync(path).fill(0))],
  ])('lose only their payloads if their file is %s, and a search says so', async (_, damage) => {
    const lost = large('lost', { headers: { tenant: 'acme' } });
    add(lost);
    damage(summaryFiles()[0]);
    await reopen();
    add(large('later'));
    lost.task!.payload = lost.result!.payload = new Uint8Array();
    expect([found('lost'), found('later')]).toEqual([lost, large('later')]);
    expect(await search('answer')).toEqual([1, 1]);
  });

  test('leave no bytes behind after a failed transaction or a crash', async () => {
    const others = ['b', 'c'].map((id) => large(id, { mailbox: qualified(id, 'type:ocr') }));
    add(large('a'));
    // The third file can't be created.
    mkdirSync(`${file}-summaries/3`);
    for (let attempt = 0; attempt < 2; attempt++)
      expect(() => add(large('failed'), ...others)).toThrow('EISDIR');
    expect([hasSummary('failed'), copiesOf('failed'), copiesOf('b')]).toEqual([false, 1, 1]);
    await reopen();
    expect(['a', 'failed', 'b'].map(copiesOf)).toEqual([1, 0, 0]);
    add(...others);
    expect(found('c', qualified('c', 'type:ocr'))).toEqual(others[1]);
  });

  test('of a small namespace stay whole while segments are evicted and merged, and expire with their files', () => {
    const quiet = Array.from({ length: 40 }, (_, round) => {
      const record = large(`${round}`);
      add(
        record,
        summary({ mailbox: qualified('loud', 'a'), endedMs: clock.now(), payload: 'x'.repeat(50_000) }),
      );
      clock.advance(1);
      expect(folderBytes()).toBeLessThanOrEqual(MIB);
      return record;
    });
    expect(quiet.map(({ task }) => found(task!.id))).toEqual(quiet);
    clock.advance(HOUR + 60_000);
    expect(summaryFiles()).toEqual([]);
  });
});

describe('erasure', () => {
  const MARKER = 'qzjxkvw';
  /** Stores the summary and the record of each task. */
  const store = (...tasks: SummaryFields[]) => {
    const records = tasks.map((task) => summary({ endedMs: clock.now(), ...task }));
    service.append({ batches: [batchOf(records)], gaps: [] });
    service.putRecords(
      records.map((it) => ({
        mailbox: it.task!.to,
        id: it.task!.id,
        record: toBinary(TaskRecordSchema, it),
      })),
    );
    clock.advance(1);
  };
  const marked = (id: string, repeats: number): SummaryFields => ({
    id,
    contextId: `${MARKER}-${id}`,
    headers: { user: 'ada', [MARKER]: `${id}${'€'.repeat(repeats % 300)}${MARKER}` },
    payload: MARKER.repeat(repeats),
    error: MARKER,
  });
  const inspect = async (...queries: string[]) => {
    await service.close();
    using database = new DatabaseSync(file);
    return queries.map((sql) => Object.values(database.prepare(sql).get()!)[0]);
  };

  test('leaves no byte of the tasks and all others intact, under writes', async () => {
    const random = new SeededRandom(1);
    await reopen(64 * MIB);
    const size = () => random.below(random.chance(0.1) ? 5000 : 200);
    const kept = new Map<string, string>();
    const other = (): SummaryFields => {
      const [id, payload] = [`other-${random.below(4000)}`, 'visible'.repeat(size())];
      kept.set(id, payload);
      return { id, payload, headers: { user: 'bob', note: '€'.repeat(size() % 300) } };
    };
    for (let id = 0; id < 1200; id += 3)
      store(other(), marked(`${id}`, size()), other(), marked(`${id + 1}`, size()), marked(`${id + 2}`, 1));
    expect(await sweepAll(service, ofUser('ada'), { deletes: false })).toBe(1200);
    expect([hasRecord('7'), hasSummary('7')]).toEqual([true, true]);
    expect(await sweepAll(service, ofUser('ada'))).toBe(1200);
    expect([hasRecord('7'), hasSummary('7')]).toEqual([false, false]);
    expect(filesWith(MARKER, dir)).toContain(HISTORY_FILE);
    const write = () => store(...Array.from({ length: 300 }, other));
    expect(service.scrub()).toBe(false);
    do {
      write();
      // Stands for unused bytes that SQLite moves into a page which the scrub has passed.
      for (const record of [Buffer.alloc(2 * MIB, MARKER), Buffer.alloc(0)])
        service.putRecords([{ mailbox: 'type:ocr', id: 'moved', record }]);
    } while (!service.scrub());
    expect(filesWith(MARKER, dir)).toEqual([]);
    write();
    expect(filesWith(MARKER, dir)).toEqual([]);
    const payloadOf = (bytes?: Uint8Array) =>
      Buffer.from(fromBinary(TaskRecordSchema, bytes!).task!.payload).toString();
    const damaged = [...kept].filter(
      ([id, payload]) =>
        payloadOf(service.getRecord('type:ocr', id)) !== payload ||
        payloadOf(service.find(lookupQuery('type:ocr', id))) !== payload,
    );
    expect([damaged, await inspect('PRAGMA integrity_check'), logged]).toEqual([[], ['ok'], []]);
  });

  test('a scrub keeps the file locked, and kill -9 in the middle of a page harms no task', async () => {
    await reopen(64 * MIB);
    const others = Array.from({ length: 100 }, (_, id) => ({
      id: `x${id}`,
      payload: 'visible'.repeat(id * 9),
    }));
    store(...others.flatMap((other, id) => [other, marked(`${id}`, id * 9)]));
    await sweepAll(service, ofUser('ada'));
    const read = () =>
      others.map(({ id }) =>
        [service.getRecord('type:ocr', id), service.find(lookupQuery('type:ocr', id))].map((bytes) =>
          Buffer.from(bytes!).toString('hex'),
        ),
      );
    const before = read();
    await service.close();
    const program = fileURLToPath(new URL('../../../support/programs/torn-wipe.ts', import.meta.url));
    const child = spawn(process.execPath, [program, file], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const exited = once(child, 'exit');
    try {
      await Promise.race([once(child.stdout, 'data'), exited]);
      await expect(inspect('PRAGMA integrity_check')).rejects.toThrow('database is locked');
    } finally {
      child.kill('SIGKILL');
      await exited;
    }
    expect([await inspect('PRAGMA integrity_check'), filesWith(MARKER, dir)]).toEqual([
      ['ok'],
      [HISTORY_FILE],
    ]);
    await reopen(64 * MIB);
    while (!service.scrub());
    expect([read(), filesWith(MARKER, dir), logged]).toEqual([before, [], []]);
  });

  test("keeps the postings that other tasks share, and another namespace's tasks", async () => {
    const foreign = qualified('acme', 'type:ocr');
    store(marked('a', 1), { id: 'b', contextId: `${MARKER}-a` }, { ...marked('a', 1), mailbox: foreign });
    expect(await sweepAll(service, ofUser('ada'))).toBe(1);
    const query = searchQuery('', create(SearchTasksRequestSchema, { contextId: `${MARKER}-a` }));
    expect((await service.search(query)).summaries).toHaveLength(1);
    clock.advance(0);
    expect([service.find(lookupQuery(foreign, 'a')), service.getRecord(foreign, 'a')]).not.toContain(
      undefined,
    );
  });

  test('frees the space of the tasks, and of a namespace or a segment that becomes empty', async () => {
    store({ id: 'other' });
    const totals = ['bytes FROM segments', 'count FROM segments', 'bytes FROM shares', '1 FROM postings']
      .concat('pages FROM summary_file_pages', 'record_pages FROM state')
      .map((column) => `SELECT sum(${column.replace(' ', ') ')}`);
    const before = await inspect(...totals);
    store(marked('a', 1), { ...marked('b', 1000), mailbox: qualified('acme', 'type:ocr') });
    clock.advance(HOUR / 2);
    store(marked('c', 1000));
    for (const namespace of ['', 'acme']) await sweepAll(service, ofUser('ada'), { namespace });
    expect([await inspect(...totals), filesOf(`${file}-summaries`)]).toEqual([before, []]);
  });

  test('removes what has expired, what a failed write has left, and a corrupt file', () => {
    store(marked('expired', 3000));
    clock.advance(HOUR / 2);
    store({ id: 'other' });
    clock.advance(HOUR / 2);
    addSummaries(['large']);
    appendFileSync(filesOf(`${file}-summaries`)[0]!, MARKER);
    for (const path of [`${file}.corrupt`, `${file}-summaries/999`]) writeFileSync(path, MARKER);
    while (!service.scrub());
    expect([filesWith(MARKER, dir), logged]).toEqual([[], ['an erasure has deleted the corrupt history']]);
  });

  test('scrubs that begin during another share the next run, and a failed one starts again', async () => {
    const runs: PromiseWithResolvers<string[]>[] = [];
    const scrubs = new Scrubs('busy', () => runs[runs.push(Promise.withResolvers()) - 1]!.promise);
    const statusOf = async (...ids: string[]) => {
      await new Promise(setImmediate);
      return await Promise.all(ids.map(async (id) => (await scrubs.status(id)).waitingFor));
    };
    await statusOf('a');
    await statusOf('b', 'c');
    runs[0]!.resolve([]);
    expect(await statusOf('a', 'b', 'c')).toEqual([undefined, 'busy', 'busy']);
    runs[1]!.reject(new Error('the disk is full'));
    await expect(statusOf('b')).rejects.toThrow('the disk is full');
    await statusOf('b');
    expect([await statusOf('b'), runs.length]).toEqual([['busy'], 3]);
  });

  test('passes over a malformed record', async () => {
    service.putRecords([{ mailbox: 'type:ocr', id: 'junk', record: Buffer.of(7) }]);
    store(marked('a', 1));
    expect([await sweepAll(service, ofUser('ada')), hasRecord('junk')]).toEqual([1, true]);
  });
});

test('gaps are merged, and a search reports those that overlap its time', async () => {
  const at = clock.now() - 60_000;
  for (const [since, until] of [
    [0, 10],
    [4000, 4010],
    [500, 3500],
    [9000, 9010],
  ])
    service.append({ batches: [], gaps: [{ sinceMs: at + since, untilMs: at + until }] });
  expect(await gaps()).toEqual([
    [at, at + 4010],
    [at + 9000, at + 9010],
  ]);
  expect(await gaps({ sinceMs: BigInt(at + 4010), untilMs: BigInt(at + 9000) })).toEqual([[at, at + 4010]]);
  expect(await gaps({ sinceMs: BigInt(at + 4011) })).toEqual([[at + 9000, at + 9010]]);
});

test('the time that the last writer left unwritten becomes a gap, once', async () => {
  const since = clock.now();
  service.append({ batches: [], gaps: [], unwrittenSinceMs: since });
  clock.advance(5000);
  await reopen();
  clock.advance(5000);
  await reopen();
  expect(await gaps()).toEqual([[since, since + 5000]]);
});

test('a file with a later schema is refused, and left unchanged', () => {
  const later = new DatabaseSync(file);
  later.exec('PRAGMA user_version = 2');
  later.close();
  const before = readFileSync(file);
  expect(() => service.open()).toThrow(
    `${file} has schema version 2, but this release supports only version 1`,
  );
  expect(readFileSync(file).equals(before)).toBe(true);
});

test.each([
  ['header', 0],
  ['tables', 4 * 4096],
])('a file with damaged %s is left unchanged, unless it is a copy', async (_, offset) => {
  addSummaries(['a']);
  await service.close();
  const damaged = readFileSync(file).fill('?', offset);
  writeFileSync(file, damaged);
  service = createService();
  expect(() => service.open()).toThrow(expect.objectContaining({ code: 'corrupt' }));
  expect(() => put('b')).toThrow(expect.objectContaining({ code: 'unavailable' }));
  await service.close();
  expect(readFileSync(file).equals(damaged)).toBe(true);

  service = createService(MIB, true);
  put('b');
  expect([hasSummary('a'), hasRecord('b')]).toEqual([false, true]);
  expect(await gaps()).toEqual([[clock.now() - HOUR, clock.now()]]);
  expect(readFileSync(`${file}.corrupt`).equals(damaged)).toBe(true);
  expect(logged).toEqual(['the history was corrupt, and starts empty; the damaged file was renamed']);
});

test('calls fail as unavailable while another connection has the file, and succeed afterwards', async () => {
  const other = createService();
  other.open();
  expect(() => put('a')).toThrow('the history is unavailable: database is locked');
  await other.close();
  put('a');
  expect(hasRecord('a')).toBe(true);
});
