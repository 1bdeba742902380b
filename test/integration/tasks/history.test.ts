import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterEach, expect, test } from '@jest/globals';
import type { Hub, SearchFilters } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { configSchema } from '../../../src/config/schema.ts';
import { HISTORY_FILE } from '../../../src/history/sqlite/schema.ts';
import { openHistory } from '../../../src/server/history.ts';
import { silent } from '../../../src/std/logger.ts';
import { poll } from '../../release/polling.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { ServeProcess } from '../../support/brokers/serve.ts';

const ECHO = 'type:echo';
const ON_DISK = { data: { log: 'file' } };

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanUp of cleanups.splice(0).reverse()) await cleanUp();
});
const { start } = brokers();

/** Connects an agent that works on `mailboxes`: it returns the payload, and emits it first if the task's type says so. */
async function echoAt(broker: TestBroker | ServeProcess, mailboxes = [ECHO]): Promise<Hub> {
  const address = broker instanceof ServeProcess ? broker.grpc : `127.0.0.1:${broker.embedded.grpcPort}`;
  const hub = await connect({ address, agent: 'echo', logger: false });
  cleanups.push(() => hub.close({ graceMs: 0 }));
  for (const mailbox of mailboxes) {
    await hub.work(mailbox, async (task, context) => {
      if (task.type === 'stream') await context.emit(`output ${task.text()}`);
      return `result ${task.text()}`;
    });
  }
  return hub;
}

async function search(hub: Hub, filters: SearchFilters = {}) {
  const found = hub.search(filters);
  const ids = (await Array.fromAsync(found)).map(({ result }) => result.taskId);
  return { ids, gaps: found.gaps };
}

async function outputOf(hub: Hub, id: string): Promise<string> {
  const events = hub.events({ mailbox: ECHO, id });
  await Array.fromAsync(events);
  return events.text;
}

async function recordsStored(httpAddress: string, count: number): Promise<void> {
  const line = `agenthub_history_records_total{result="stored"} ${count}\n`;
  await poll(async () => (await (await fetch(`http://${httpAddress}/metrics`)).text()).includes(line));
}

const httpOf = (broker: TestBroker) => `127.0.0.1:${broker.embedded.httpPort}`;
const historyFiles = (dir: string) =>
  readdirSync(dir, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.startsWith(HISTORY_FILE))
    .map((name) => join(dir, name))
    .filter((path) => statSync(path).isFile());

test('after a restart, the history has the output and summaries of ended tasks, and no gap', async () => {
  const broker = await start(ON_DISK);
  const before = await echoAt(broker);
  await before.request({ to: ECHO, id: 'streamed', type: 'stream', payload: 'one' });
  await recordsStored(httpOf(broker), 1);
  await before.request({
    to: ECHO,
    id: 'plain',
    payload: 'two',
    headers: { tenant: 'acme' },
    contextId: 'chat',
  });
  await before.close();
  await broker.restart();

  const hub = await echoAt(broker);
  expect(await outputOf(hub, 'streamed')).toBe('output one');
  expect(await search(hub)).toEqual({ ids: ['plain', 'streamed'], gaps: [] });
  const filters = { mailbox: ECHO, requester: 'echo', executor: 'echo', contextId: 'chat', idPrefix: 'pl' };
  expect(
    (
      await search(hub, {
        ...filters,
        headers: { tenant: 'acme' },
        states: ['succeeded'],
        text: 'result two',
      })
    ).ids,
  ).toEqual(['plain']);
});

test('after kill -9, stored records are complete, and a gap covers the summaries that may be lost', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-history-'));
  cleanups.push(() => rmSync(dir, { recursive: true }));
  const serve = async () => {
    const process = new ServeProcess(dir);
    cleanups.push(() => process.end('SIGKILL'));
    return await process.ready();
  };
  const killed = await serve();
  const before = await echoAt(killed);
  await before.request({ to: ECHO, id: 'streamed', type: 'stream', payload: 'one' });
  await recordsStored(killed.http, 1);
  const { finishedAtMs } = await before.request({ to: ECHO, id: 'last' });
  const { stderr } = await killed.end('SIGKILL');
  expect(stderr).not.toContain('Warning');

  const hub = await echoAt(await serve());
  expect(await outputOf(hub, 'streamed')).toBe('output one');
  const { gaps } = await search(hub);
  expect(gaps.map(({ sinceMs, untilMs }) => sinceMs <= finishedAtMs && finishedAtMs <= untilMs)).toEqual([
    true,
  ]);
});

test('a history at its size limit refuses no task, and drops old summaries before any record', async () => {
  const broker = await start({ ...ON_DISK, history: { maxBytes: '1MiB' } });
  const hub = await echoAt(broker);
  await hub.request({ to: ECHO, id: 'streamed', type: 'stream', payload: 'one' });
  await recordsStored(httpOf(broker), 1);
  const payload = 'x'.repeat(8000);
  for (let round = 0; round < 40; round++)
    await Promise.all([0, 1, 2, 3].map((task) => hub.request({ to: ECHO, id: `${round}-${task}`, payload })));

  const { ids, gaps } = await search(hub);
  expect([ids.includes('39-0'), ids.includes('0-0'), gaps]).toEqual([true, false, []]);
  expect(await outputOf(hub, 'streamed')).toBe('output one');
  expect(historyFiles(broker.dir).reduce((sum, file) => sum + statSync(file).size, 0)).toBeLessThanOrEqual(
    2 ** 20,
  );
});

test('the payloads, output and results of an omitted mailbox appear nowhere in the files of the history', async () => {
  const broker = await start({ ...ON_DISK, history: { omitPayloads: ['type:payroll-*'] } });
  const hub = await echoAt(broker, [ECHO, 'type:payroll-eu']);
  for (const type of ['plain', 'stream']) {
    await hub.request({ to: 'type:payroll-eu', id: type, type, payload: 'SECRET' });
    await hub.request({ to: ECHO, type, payload: 'PUBLIC' });
  }
  await recordsStored(httpOf(broker), 1);
  expect((await search(hub, { mailbox: 'type:payroll-eu' })).ids).toEqual(['stream', 'plain']);
  await hub.close();
  await broker.stop();

  const stored = Buffer.concat(historyFiles(broker.dir).map((file) => readFileSync(file)));
  expect(['output PUBLIC', 'result PUBLIC', 'SECRET'].map((text) => stored.includes(text))).toEqual([
    true,
    true,
    false,
  ]);
});

test('a search matches decoded text, can ignore case, and counts the tasks that it could not search whole', async () => {
  const hub = await echoAt(await start({ history: { omitPayloads: 'hr' } }), [ECHO, 'hr']);
  const escaped = String.raw`{"name": "M\u00fcller", "said": "\"yes\""}`;
  await hub.request({ to: ECHO, id: 'first', payload: escaped });
  await hub.request({ to: ECHO, id: 'long', payload: `${' '.repeat(20_000)}Müller` });
  await hub.request({ to: 'hr', id: 'omitted', payload: 'Müller' });
  await hub.request({ to: ECHO, id: 'other', payload: 'Meier' });
  await hub.request({ to: ECHO, id: 'last', payload: escaped });
  await poll(async () => (await search(hub)).ids.length === 5);
  const find = async (filters: SearchFilters) => {
    const found = hub.search({ ...filters, pageSize: 1 });
    return [await Array.fromAsync(found, ({ task }) => task.id), found.partlySearched];
  };
  expect(await find({ text: 'Müller' })).toEqual([['last', 'first'], 2]);
  expect(await find({ text: '"yes"', mailbox: ECHO })).toEqual([['last', 'first'], 1]);
  expect(await find({ text: 'MEIER' })).toEqual([[], 2]);
  expect(await find({ text: 'MEIER', ignoreCase: true })).toEqual([['other'], 2]);
  expect(await find({ mailbox: 'hr' })).toEqual([['omitted'], 0]);
});

test('a broker with a memory log searches its history, and writes no file', async () => {
  const broker = await start();
  const hub = await echoAt(broker);
  await hub.request({ to: ECHO, id: 'plain' });
  expect([(await search(hub)).ids, readdirSync(broker.dir)]).toEqual([['plain'], []]);
});

test('a broker whose history is turned off runs tasks, refuses searches, and creates no database', async () => {
  const broker = await start({ ...ON_DISK, history: { enabled: false } });
  const hub = await echoAt(broker);
  await hub.request({ to: ECHO, type: 'stream' });
  await expect(search(hub)).rejects.toThrow('history.enabled');
  expect(historyFiles(broker.dir)).toEqual([]);
});

test('while the history is off, a scrub warns of the files that remain', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-history-'));
  cleanups.push(() => rmSync(dir, { recursive: true }));
  const config = configSchema(2 ** 30).parse({ data: { log: 'file', dir }, history: { enabled: false } });
  const { eraser } = await openHistory(config, {}, silent);
  expect(await eraser.scrub('1')).toEqual({});
  writeFileSync(join(dir, HISTORY_FILE), '');
  expect(await eraser.scrub('2')).toEqual({ warnings: [expect.stringContaining('delete history.sqlite*')] });
});

test('a broker refuses a history of a later release, and a corrupt one until it is moved away', async () => {
  const broker = await start(ON_DISK);
  await broker.stop();
  const file = join(broker.dir, HISTORY_FILE);
  const later = new DatabaseSync(file);
  later.exec('PRAGMA user_version = 2');
  later.close();
  await expect(broker.start()).rejects.toMatchObject({
    code: 'precondition',
    message: expect.stringContaining('schema version 2'),
  });

  writeFileSync(file, 'not a database');
  await expect(broker.start()).rejects.toMatchObject({
    code: 'corrupt',
    message: expect.stringMatching(/history\.sqlite is damaged .* move these files away/),
  });

  rmSync(file);
  await broker.start();
  const hub = await echoAt(broker);
  await hub.request({ to: ECHO, id: 'plain' });
  expect(await search(hub)).toMatchObject({ ids: ['plain'] });
});

test('a broker whose history is unavailable runs tasks, and stores their records and summaries later', async () => {
  const broker = await start(ON_DISK);
  await broker.stop();
  const lock = new DatabaseSync(join(broker.dir, HISTORY_FILE));
  lock.exec('PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE');
  await broker.start();
  const hub = await echoAt(broker);
  await hub.request({ to: ECHO, id: 'streamed', type: 'stream', payload: 'one' });
  await expect(search(hub)).rejects.toThrow('the history is unavailable: database is locked');

  lock.close();
  await recordsStored(httpOf(broker), 1);
  await poll(async () => (await search(hub)).ids.includes('streamed'));
});
