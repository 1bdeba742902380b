import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { create, toBinary } from '@bufbuild/protobuf';
import { headers } from 'nats';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { qualified } from '../../../src/core/namespace.ts';
import { natsPermissions, natsPermissionsText } from '../../../operator/plan/nats/permissions.ts';
import { configSchema } from '../../../src/config/schema.ts';
import { DEFAULT_NAMESPACE } from '../../../src/core/namespace.ts';
import type { RecordStore, SearchIndex } from '../../../src/history/history.ts';
import { PACE_MS } from '../../../src/history/indexer/envelope.ts';
import { ClusterEraser } from '../../../src/history/nats/cluster-eraser.ts';
import { historyNames } from '../../../src/history/nats/names.ts';
import { MessageDeleter } from '../../../src/history/nats/message-deleter.ts';
import { RecordEraser } from '../../../src/history/nats/record-eraser.ts';
import { NatsRecordStore } from '../../../src/history/nats/record-store.ts';
import { NatsSearchIndex } from '../../../src/history/nats/search-index.ts';
import { StreamWalker } from '../../../src/history/nats/stream-walker.ts';
import { HistoryStreams } from '../../../src/history/nats/streams.ts';
import { SummaryReader } from '../../../src/history/nats/summary-reader.ts';
import { startIndexer } from '../../../src/server/indexer.ts';
import { promised } from '../../../src/std/done.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock as clock, systemRandom } from '../../../src/std/system.ts';
import type { SearchTasksResponse } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { SearchTasksRequestSchema } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TaskRecordSchema } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { openStores, TestIndexer } from '../../support/brokers/cluster-history.ts';
import { VirtualClock } from '../../support/clock.ts';
import { until } from '../../support/inbox.ts';
import { eventually, NatsFixtures } from '../../support/nats/fixtures.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { filesWith, ofUser, scrubAll, sweepAll } from '../../support/fixtures/history-erasure.ts';
import type { SummaryFields } from '../../support/fixtures/summaries.ts';
import { batchOf, summary } from '../../support/fixtures/summaries.ts';

const MIB = 2 ** 20;
const fixtures = new NatsFixtures();
let shared: NatsServer;

beforeAll(async () => void (shared = await NatsServer.start({ maxPayload: MIB })));
afterAll(() => shared.remove());

/** A cluster's history with one broker's index, and an indexer that is not started yet. */
async function cluster({ server = shared, maxBytes = '16MiB', prefix = `i${systemRandom.token(4)}` } = {}) {
  const settings = { nats: { servers: server.url, streamPrefix: prefix }, history: { maxBytes } };
  const addBroker = async () => {
    const stores = await openStores(settings);
    fixtures.defer(() => stores.close());
    return { ...stores, index: stores.index!, records: stores.records! };
  };
  const indexer = new TestIndexer(settings);
  fixtures.defer(() => indexer.remove());
  return { ...(await addBroker()), addBroker, indexer, prefix, settings };
}

const add = (index: SearchIndex, ...tasks: SummaryFields[]) =>
  index.add(batchOf(tasks.map(summary)), tasks.length);
const search = (index: SearchIndex, request = {}) =>
  index.search(DEFAULT_NAMESPACE, create(SearchTasksRequestSchema, request));
const idsOf = ({ records }: SearchTasksResponse) => records.map(({ task }) => task!.id).sort();
const isInGap = ({ gaps }: SearchTasksResponse, ms: number) =>
  gaps.some(({ sinceMs, untilMs }) => sinceMs <= ms && ms <= untilMs);
const streamsOf = async (server: NatsServer) =>
  (await (await fixtures.client(server.url)).jetstreamManager()).streams;

describe('queries to the indexer', () => {
  test('with the documented permissions, get and search find a summary that was just added', async () => {
    const permissions = natsPermissionsText(natsPermissions('cell', 1));
    const server = await fixtures.server({
      more: `no_auth_user: u, accounts { A { users: [{ user: u, password: p, permissions: ${permissions} }], jetstream: enabled } }`,
    });
    const { index, indexer } = await cluster({ server, prefix: 'cell' });
    await indexer.start();
    for (const result of ['first', 'second', 'third']) {
      add(index, { id: 'a', result });
      expect(Buffer.from((await index.get('type:ocr', 'a'))!.result!.payload).toString()).toBe(result);
    }
    add(index, { id: 'b', executor: 'w1' });
    const found = await search(index, { executor: 'w1' });
    expect([idsOf(found), found.gaps]).toEqual([['b'], []]);
    expect(await index.get('type:ocr', 'unknown')).toBeUndefined();
    expect(server.log).not.toMatch(/violation/i);
  });

  test('a busy broker sends its summaries together, and the last ones without a query', async () => {
    const { index, indexer, addBroker, prefix } = await cluster();
    await indexer.start();
    const began = performance.now();
    const busy = await addBroker();
    for (let id = 0; id < 200; id++) {
      add(busy.index, { id: `${id}` });
      await new Promise(setImmediate);
    }
    await until(async () => (await index.get('type:ocr', '199')) !== undefined);
    const { state } = await (await streamsOf(shared)).info(`${prefix}-summaries`);
    expect(state.messages).toBeLessThanOrEqual(3 + (performance.now() - began) / (PACE_MS - 2));
  });

  test.each([
    ['waits for the summaries that a broker may hold back after a recent message', 5, 2],
    ['does not wait if the stream is idle', 1000, 1],
  ])('a query %s', async (_, ageMs, expected) => {
    const virtual = new VirtualClock();
    const [began, ts, last_ts] = [
      virtual.elapsed(),
      new Date(ageMs).toISOString(),
      new Date(0).toISOString(),
    ];
    const lastSequence = () => (virtual.elapsed() > began ? 2 : 1);
    const info = async () => ({ ts, config: {}, state: { messages: 1, last_ts, last_seq: lastSequence() } });
    const reading = new SummaryReader(
      { jetstreamManager: async () => ({ streams: { info } }) },
      'p',
      virtual,
    ).end();
    await new Promise(setImmediate);
    virtual.advance(2 * PACE_MS);
    expect((await reading).sequence).toBe(expected);
  });

  test('an invalid search is rejected as invalid, with its field', async () => {
    const { index, indexer } = await cluster();
    await indexer.start();
    await expect(search(index, { pageToken: 'wrong' })).rejects.toMatchObject({
      code: 'invalid',
      field: expect.stringMatching(/page_?token/i),
    });
  });

  test('a batch and a response above max_payload arrive whole', async () => {
    const { index, indexer } = await cluster();
    await indexer.start();
    const endedMs = Date.now();
    const sizes = [0.9, 0.4, 0.4];
    const tasks = sizes.map((size, id) => ({
      id: `${id}`,
      endedMs: endedMs + id,
      headers: { large: 'x'.repeat(size * MIB) },
    }));
    add(index, tasks[0], tasks[1], { ...tasks[2], type: 'other' });
    const older = await search(index, { untilMs: BigInt(endedMs + 2) });
    expect(older.records.map(({ task }) => task!.headers['large'].length)).toEqual([
      Math.floor(0.4 * MIB),
      Math.floor(0.9 * MIB),
    ]);
    expect(idsOf(await search(index, { type: 'other' }))).toEqual(['2']);
  });
});

describe('a stopped indexer', () => {
  test('without an indexer queries say so, and a restarted indexer adds the tasks that ended meanwhile', async () => {
    const { index, indexer } = await cluster();
    await indexer.start();
    add(index, { id: 'before' });
    expect(idsOf(await search(index))).toEqual(['before']);
    await indexer.stop();
    add(index, { id: 'meanwhile' });
    const error = { code: 'unavailable', message: expect.stringContaining('start `agenthub indexer`') };
    await expect(search(index)).rejects.toMatchObject(error);
    await expect(index.get('type:ocr', 'before')).rejects.toMatchObject(error);
    expect(index.admit('type:ocr', 0)).toBe(true);
    await indexer.start();
    const found = await search(index);
    expect([idsOf(found), found.gaps]).toEqual([['before', 'meanwhile'], []]);
  });

  test('an indexer with an empty folder rebuilds the tasks and the gaps of all brokers, also of stopped ones', async () => {
    const { index, indexer, addBroker } = await cluster();
    await indexer.start();
    const other = await addBroker();
    const skippedMs = Date.now() - 60_000;
    add(other.index, { id: 'a' });
    other.index.skip(3, skippedMs, skippedMs + 10);
    await other.close();
    add(index, { id: 'b' });
    const before = await search(index);
    expect(idsOf(before)).toEqual(['a', 'b']);
    expect(before.gaps).toMatchObject([{ sinceMs: BigInt(skippedMs), untilMs: BigInt(skippedMs + 10) }]);
    await indexer.remove();
    await indexer.start();
    expect(await search(index)).toEqual(before);
  });

  test('summaries that a full stream dropped before the indexer read them are a gap', async () => {
    const { index, indexer } = await cluster({ maxBytes: '1MiB' });
    await indexer.start();
    expect((await search(index)).gaps).toEqual([]);
    await indexer.stop();
    const endedMs = Date.now();
    for (let id = 0; id < 60; id++) add(index, { id: `${id}`, endedMs, payload: 'x'.repeat(16_000) });
    await expect(search(index)).rejects.toMatchObject({ code: 'unavailable' });
    await indexer.start();
    expect(await index.get('type:ocr', '59')).toBeDefined();
    expect(await index.get('type:ocr', '0')).toBeUndefined();
    expect(isInGap(await search(index), endedMs)).toBe(true);
  });
});

describe('summaries that do not reach the stream', () => {
  test('the unsent summaries of a killed broker are a gap', async () => {
    const { indexer, prefix } = await cluster();
    await indexer.start();
    const [killed, survivor] = ['killed', 'survivor'].map((writer) => {
      const streams = new HistoryStreams({
        ...{ servers: [shared.url], prefix, name: writer, logger: silent },
        ...{ replicas: 1, storage: 'file', maxAgeMs: 3_600_000, maxBytes: 16 * MIB },
      });
      const index = new NatsSearchIndex({ streams, writer, clock, logger: silent, heartbeatMs: 50 });
      fixtures.defer(() => index.close().then(() => streams.close()));
      return { streams, index };
    });
    add(killed.index, { id: 'sent' });
    await killed.index.get('type:ocr', 'sent');
    await killed.streams.close();
    const endedMs = Date.now();
    add(killed.index, { id: 'unsent', endedMs });
    await until(async () => isInGap(await search(survivor.index), endedMs));
    expect(idsOf(await search(survivor.index))).toEqual(['sent']);
  });

  test('a summary above max_payload is a gap, and does not hold up the others', async () => {
    const { index, indexer } = await cluster();
    await indexer.start();
    const endedMs = Date.now();
    add(index, { id: 'a' }, { id: 'huge', endedMs, headers: { large: 'x'.repeat(MIB) } }, { id: 'b' });
    const found = await search(index);
    expect([idsOf(found), isInGap(found, endedMs)]).toEqual([['a', 'b'], true]);
  });

  test('summaries wait in a bounded queue while NATS is down, and are indexed afterwards', async () => {
    const server = await fixtures.server();
    const { index, indexer } = await cluster({ server, maxBytes: '64MiB' });
    await indexer.start();
    await server.kill();
    let count = 0;
    while (index.admit('type:ocr', MIB))
      add(index, { id: `${count++}`, headers: { large: 'x'.repeat(MIB) } });
    expect(count).toBeLessThanOrEqual(18);
    expect(index.admit(qualified('quiet', 'type:ocr'), 100)).toBe(true);
    await until(async () => (await indexer.probe('/readyz')).status === 503);
    expect(await indexer.probe('/healthz')).toMatchObject({ status: 200 });
    await server.start();
    await until(() => index.get('type:ocr', `${count - 1}`).then(Boolean, () => false));
    expect(await index.get('type:ocr', '0')).toBeDefined();
    expect([index.admit('type:ocr', 0), (await search(index, { pageSize: 1 })).gaps]).toEqual([true, []]);
  }, 30_000);

  test('after the stream was deleted, the indexer keeps its tasks, marks a gap, and reads the new stream', async () => {
    const { index, indexer, prefix } = await cluster();
    await indexer.start();
    for (const id of ['a', 'b', 'c']) {
      add(index, { id });
      await index.get('type:ocr', id);
    }
    await indexer.stop();
    const deletedMs = Date.now();
    await (await streamsOf(shared)).delete(`${prefix}-summaries`);
    add(index, { id: 'd' });
    await indexer.start();
    await until(() => index.get('type:ocr', 'd').then(Boolean, () => false));
    const found = await search(index);
    expect([idsOf(found), isInGap(found, deletedMs)]).toEqual([['a', 'b', 'c', 'd'], true]);
  });
});

describe('erasure', () => {
  const MARKER = 'qzjxkvw';
  const marked = (id: string, user = 'ada', bytes = 2000): SummaryFields => ({
    id,
    headers: { user },
    payload: MARKER.repeat(bytes / MARKER.length),
  });
  const put = (records: RecordStore, task: SummaryFields) =>
    new Promise((done) => records.put('type:ocr', task.id!, toBinary(TaskRecordSchema, summary(task)), done));
  const hasRecord = async (records: RecordStore, id: string) =>
    (await promised((done) => records.get('type:ocr', id, done))) !== undefined;
  const streamsFor = (prefix: string) => {
    const streams = new HistoryStreams({
      ...{ servers: [shared.url], prefix, name: 'test', logger: silent },
      ...{ replicas: 1, storage: 'file', maxAgeMs: 3_600_000, maxBytes: 16 * MIB },
    });
    fixtures.defer(() => streams.close());
    return streams;
  };
  /** An eraser that waits for absent indexers only briefly, or not at all. */
  const impatient = (prefix: string, patienceMs = 0) =>
    new ClusterEraser({
      streams: streamsFor(prefix),
      prefix,
      queues: [],
      clock,
      logger: silent,
      patienceMs,
    });
  /** The sequences of the messages that NATS returns with the marker. */
  const markedIn = async (stream: string) => {
    const streams = await streamsOf(shared);
    const { first_seq, last_seq } = (await streams.info(stream)).state;
    const sequences = Array.from({ length: last_seq - first_seq + 1 }, (_, at) => first_seq + at);
    const messages = await Promise.all(
      sequences.map((seq) => streams.getMessage(stream, { seq }).catch(() => {})),
    );
    return sequences.filter((_, at) => Buffer.from(messages[at]?.data ?? []).includes(MARKER));
  };
  const found = async (index: SearchIndex) => {
    const page = await search(index, { pageSize: 1000 });
    return { ids: idsOf(page), gaps: page.gaps };
  };
  const serverWith = (permissions: ReturnType<typeof natsPermissions>) =>
    fixtures.server({
      more: `no_auth_user: u, accounts { A { users: [{ user: u, password: p, permissions: ${natsPermissionsText(permissions)} }], jetstream: enabled } }`,
    });

  test('with the documented permissions, no file of NATS or of two indexers keeps a task, and a rebuilt index has the others', async () => {
    const server = await serverWith(natsPermissions('cell', 1));
    const { index, records, eraser, indexer, addBroker, settings } = await cluster({
      server,
      prefix: 'cell',
    });
    const second = new TestIndexer(settings);
    fixtures.defer(() => second.remove());
    await Promise.all([indexer.start(), second.start()]);
    add(index, marked('a'), { id: 'x' }, marked('b', 'bob'));
    const stopped = await addBroker();
    add(stopped.index, marked('c'));
    await stopped.close();
    add(index, { id: 'y' });
    // An earlier task with the id must not reappear, and a later one stays.
    for (const task of [{ id: 'a' }, marked('a'), marked('large', 'ada', MIB), marked('x'), { id: 'x' }])
      await put(records, task);
    await put(records, { id: 'y', payload: 'y'.repeat(MIB) });
    await eraser.flush();
    expect(filesWith(MARKER, server.dir)).not.toEqual([]);
    expect(await Promise.all(['ada', 'bob'].map((user) => sweepAll(eraser, ofUser(user))))).toEqual([4, 1]);
    const kept = await Promise.all(['a', 'large', 'x', 'y'].map((id) => hasRecord(records, id)));
    expect(kept).toEqual([false, false, true, true]);
    expect(await scrubAll(eraser)).toEqual([]);
    expect([server, indexer, second].flatMap(({ dir }) => filesWith(MARKER, dir))).toEqual([]);
    await second.stop();
    expect(await found(index)).toEqual({ ids: ['x', 'y'], gaps: [] });
    await indexer.remove();
    await indexer.start();
    expect(await found(index)).toEqual({ ids: ['x', 'y'], gaps: [] });
    expect(server.log).not.toMatch(/violation/i);
  });

  test('without the permission to delete messages, the error names it, and no summary is lost or doubled', async () => {
    const all = natsPermissions('cell', 1);
    const server = await serverWith({
      ...all,
      publish: all.publish.filter((it) => !it.includes('MSG.DELETE')),
    });
    const { index, eraser, indexer } = await cluster({ server, prefix: 'cell' });
    add(index, marked('a'), { id: 'x' });
    await eraser.flush();
    for (let attempt = 0; attempt < 2; attempt++)
      await expect(sweepAll(eraser, ofUser('ada'))).rejects.toThrow(
        /STREAM.MSG.DELETE.cell-summaries.*grant/,
      );
    await indexer.start();
    expect(await found(index)).toEqual({ ids: ['a', 'x'], gaps: [] });
  });

  test('finds the tasks that only an index has, and a dry run changes nothing', async () => {
    const { index, eraser, indexer, prefix } = await cluster();
    await indexer.start();
    add(index, marked('a'), { id: 'x' });
    await search(index);
    await (await streamsOf(shared)).purge(`${prefix}-summaries`);
    expect(await sweepAll(eraser, ofUser('ada'), { deletes: false })).toBe(1);
    expect((await found(index)).ids).toEqual(['a', 'x']);
    expect(await sweepAll(eraser, ofUser('ada'))).toBe(1);
    await indexer.stop();
    await indexer.start();
    expect(await found(index)).toEqual({ ids: ['x'], gaps: [] });
  });

  test('an indexer that was stopped is reported, and rebuilds its index before it answers', async () => {
    const { index, indexer, prefix } = await cluster();
    await indexer.start();
    add(index, marked('a'), { id: 'x' });
    await search(index);
    await indexer.stop();
    const eraser = impatient(prefix);
    await sweepAll(eraser, ofUser('ada'));
    expect(await scrubAll(eraser)).toEqual([expect.stringContaining('an indexer was absent')]);
    await indexer.start();
    expect([await found(index), filesWith(MARKER, indexer.dir)]).toEqual([{ ids: ['x'], gaps: [] }, []]);
  });

  test('waits for an indexer that restarts, which keeps what only its index has', async () => {
    const { index, eraser, indexer, prefix } = await cluster();
    await indexer.start();
    add(index, marked('a'), { id: 'x' });
    await search(index);
    await (await streamsOf(shared)).purge(`${prefix}-summaries`);
    await sweepAll(eraser, ofUser('nobody'));
    await indexer.stop();
    const client = await fixtures.client(shared.url);
    const calls = client.subscribe(`${historyNames(prefix).indexes}.*`, { max: 1 });
    await client.flush();
    const erasing = sweepAll(eraser, ofUser('ada'));
    const failed = headers();
    failed.set('Agenthub-Failed', 'true');
    for await (const call of calls) call.respond('{}', { headers: failed });
    await indexer.start();
    expect([await erasing, (await found(index)).ids]).toEqual([1, ['x']]);
  });

  test('goes on without an indexer whose scrub keeps failing, which then rebuilds its index', async () => {
    const { index, indexer, prefix } = await cluster();
    await indexer.start();
    add(index, marked('a'), { id: 'x' });
    await search(index);
    const eraser = impatient(prefix, 300);
    await sweepAll(eraser, ofUser('ada'));
    // The scrub can't delete a folder.
    const obstacle = join(indexer.dir, `index-${prefix}`, 'history.sqlite.corrupt');
    mkdirSync(obstacle);
    expect(await scrubAll(eraser)).toEqual([expect.stringContaining('an indexer was absent')]);
    rmSync(obstacle, { recursive: true });
    expect([await found(index), filesWith(MARKER, indexer.dir)]).toEqual([{ ids: ['x'], gaps: [] }, []]);
  });

  test('replaces summaries in a stream that lacks the subjects of replacements', async () => {
    const { index, eraser, indexer, prefix } = await cluster();
    const { summariesStream, summaries } = historyNames(prefix);
    await (await streamsOf(shared)).update(summariesStream, { subjects: [summaries] });
    add(index, marked('a'), { id: 'x' });
    await eraser.flush();
    expect(await sweepAll(eraser, ofUser('ada'))).toBe(1);
    await indexer.start();
    expect(await found(index)).toEqual({ ids: ['x'], gaps: [] });
  });

  test('brokers refuse the answers of an indexer that takes no part in erasures', async () => {
    const { index, prefix } = await cluster();
    const old = await fixtures.client(shared.url);
    const head = headers();
    head.set('Agenthub-Length', '0');
    old.subscribe(historyNames(prefix).queries, {
      callback: (_, query) => query.respond('', { headers: head }),
    });
    await old.flush();
    await expect(index.get('type:ocr', 'a')).rejects.toThrow('run the version of the brokers');
  });

  test('a full stream of summaries loses at most one message of other tasks', async () => {
    const { index, eraser, indexer, prefix } = await cluster({ maxBytes: '1MiB' });
    const streams = await streamsOf(shared);
    for (let id = 0; id < 40; id++) {
      add(index, { id: `x${id}`, payload: 'x'.repeat(16_000) }, marked(`${id}`, 'ada', 7));
      await eraser.flush();
    }
    const before = (await markedIn(`${prefix}-summaries`)).length;
    expect((await streams.info(`${prefix}-summaries`)).state.first_seq).toBeGreaterThan(1);
    await sweepAll(eraser, ofUser('ada'));
    expect(await markedIn(`${prefix}-summaries`)).toEqual([]);
    await indexer.start();
    expect((await found(index)).ids.length).toBeGreaterThanOrEqual(before - 1);
  });

  test('a scrub deletes a record that has lost a part', async () => {
    const { records, eraser, prefix } = await cluster();
    await put(records, marked('a', 'ada', 1.2 * MIB));
    await put(records, { id: 'x', payload: 'x'.repeat(MIB) });
    await (await streamsOf(shared)).purge(`${prefix}-records`, { seq: 2 });
    await scrubAll(eraser);
    expect([await markedIn(`${prefix}-records`), await hasRecord(records, 'x')]).toEqual([[], true]);
  });

  test('a scrub deletes a part without a record, but only once no writer can complete the record', async () => {
    const { prefix } = await cluster();
    const { names } = streamsFor(prefix);
    const open = await streamsFor(prefix).open();
    await open.js.publish(names.recordParts, MARKER);
    const seen: number[][] = [];
    const info = open.jsm.streams.info.bind(open.jsm.streams);
    // The second look at the stream happens two minutes later.
    open.jsm.streams.info = async (stream) => {
      seen.push(await markedIn(stream));
      return {
        ...(await info(stream)),
        ts: new Date(Date.now() + (seen.length - 1) * 120_000).toISOString(),
      };
    };
    await Array.fromAsync(
      new RecordEraser(open, names, new MessageDeleter(open.jsm, 0)).scrub(prefix, clock),
    );
    expect([seen, await markedIn(names.recordsStream)]).toEqual([[[1], [1]], []]);
  });

  test('a walk visits the copy of a message that moved between two pages, and no new message', async () => {
    const { prefix } = await cluster();
    const { recordsStream: stream, records } = historyNames(prefix);
    const open = await streamsFor(prefix).open();
    const publish = async (...names: string[]) => {
      for (const name of names) await open.js.publish(`${records}.${name}`, name);
    };
    const visited: string[] = [];
    const visitor = {
      stream,
      isCopy: ({ subject }) => subject.endsWith('-copy'),
      visit: async ({ data }) => void visited.push(Buffer.from(data).toString()),
      isFull: () => true,
    };
    const nextPage = async (position?) => {
      const walker = new StreamWalker(prefix, clock);
      return await walker.walk(open, visitor, position).finally(() => walker.close());
    };
    await publish('a', 'b', 'c');
    let position = await nextPage();
    await publish('new', 'b-copy');
    await open.jsm.streams.deleteMessage(stream, 2);
    while (position) position = await nextPage(position);
    expect(visited).toEqual(['a', 'c', 'b-copy']);
  });

  test('a broker that was suspended during an erasure drops its summaries as a gap, and stores no record', async () => {
    const { index, indexer, prefix } = await cluster();
    const endedMs = Date.now() - 10_000;
    await sweepAll(impatient(prefix), ofUser('ada'));
    add(index, { ...marked('a'), endedMs });
    await indexer.start();
    const page = await search(index);
    expect([idsOf(page), isInGap(page, endedMs)]).toEqual([[], true]);
    const suspended = new VirtualClock();
    const options = { streams: streamsFor(prefix), prefix, maxAgeMs: 3_600_000, logger: silent };
    const records = new NatsRecordStore({ ...options, clock: suspended });
    const storing = put(records, marked('a'));
    suspended.advance(3_600_000);
    expect(await storing).toMatchObject({ code: 'unavailable' });
    expect(await put(records, { id: 'x' })).toBeUndefined();
    expect([await markedIn(`${prefix}-records`), await markedIn(`${prefix}-summaries`)]).toEqual([[], []]);
  });

  test('while the history is off, a scrub warns of the streams that remain', async () => {
    const { prefix } = await cluster();
    const warningsOf = async (streamPrefix: string) =>
      scrubAll(
        (await openStores({ nats: { servers: shared.url, streamPrefix }, history: { enabled: false } }))
          .eraser,
      );
    expect([await warningsOf(prefix), await warningsOf('unused')]).toEqual([
      [expect.stringContaining('the history is off')],
      [],
    ]);
  });
});

describe('starting an indexer', () => {
  test('an indexer that starts before the brokers is live, and is ready once they have created the stream', async () => {
    const settings = { nats: { servers: shared.url, streamPrefix: 'early' }, history: { maxBytes: '2MiB' } };
    const indexer = new TestIndexer(settings);
    fixtures.defer(() => indexer.remove());
    await indexer.start();
    await until(async () =>
      /early-summaries does not exist/.test((await indexer.probe('/readyz')).message ?? ''),
    );
    expect([(await indexer.probe('/healthz')).status, (await indexer.probe('/readyz')).status]).toEqual([
      200, 503,
    ]);
    expect(await indexer.metrics()).toContain('\nagenthub_indexer_following 0\n');
    expect(await indexer.metrics()).not.toContain('agenthub_indexer_pending_batches');
    const stores = await openStores(settings);
    fixtures.defer(() => stores.close());
    await until(async () => (await indexer.probe('/readyz')).status === 200);
    expect(await indexer.metrics()).toContain('\nagenthub_indexer_following 1\n');
    await until(async () => (await indexer.metrics()).includes('\nagenthub_indexer_pending_batches 0\n'));
  });

  test('an indexer that may not read the stream names the permission, and reports all time as a gap', async () => {
    const server = await fixtures.server({
      more: 'no_auth_user: u, accounts { A { users: [{ user: u, password: p, permissions: { publish: { deny: ["$JS.API.CONSUMER.>"] } } }], jetstream: enabled } }',
    });
    const { index, indexer } = await cluster({ server });
    await indexer.start();
    const endedMs = Date.now();
    add(index, { id: 'a', endedMs });
    const [found] = await Promise.all([
      eventually(() => search(index)),
      expect(index.get('type:ocr', 'a')).rejects.toThrow('has not read the latest tasks'),
    ]);
    expect([idsOf(found), isInGap(found, endedMs)]).toEqual([[], true]);
    expect(await indexer.probe('/readyz')).toEqual({
      status: 503,
      message: expect.stringContaining('CONSUMER.CREATE'),
    });
    expect(await indexer.metrics()).toMatch(/^agenthub_indexer_pending_batches [1-9]/m);
  });

  test('a second indexer in the same folder is refused', async () => {
    const { indexer, settings } = await cluster();
    await indexer.start();
    const config = configSchema(2 ** 30).parse({
      ...settings,
      data: { dir: indexer.dir },
      http: { port: 0 },
    });
    await expect(startIndexer(config, silent)).rejects.toMatchObject({
      code: 'precondition',
      field: 'data.dir',
    });
  });

  test('an indexer is refused if the history is off', async () => {
    const config = configSchema(2 ** 30).parse({ history: { enabled: false } });
    await expect(startIndexer(config, silent)).rejects.toMatchObject({
      code: 'invalid',
      field: 'history.enabled',
    });
  });
});
