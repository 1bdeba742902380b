import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { SqliteHistory } from '../../src/history/sqlite/sqlite-history.ts';
import { silent } from '../../src/std/logger.ts';
import { systemClock as clock } from '../../src/std/system.ts';
import { VirtualClock } from '../support/clock.ts';
import { describeRecordStore } from './record-store.ts';

const OPTIONS = { maxAgeMs: 3_600_000, maxBytes: 32 * 2 ** 20, flushRecords: true, clock, logger: silent };

describeRecordStore('on SQLite in memory', async () => {
  const store = await SqliteHistory.open({ ...OPTIONS, dir: undefined });
  return { store, close: () => store.close() };
});

describeRecordStore('on SQLite in a file', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-history-'));
  const store = await SqliteHistory.open({ ...OPTIONS, dir });
  return { store, close: () => store.close().then(() => rmSync(dir, { recursive: true })) };
});

test('SQLite pauses after a small group of records, but not after a large one', async () => {
  const clock = new VirtualClock();
  const store = await SqliteHistory.open({ ...OPTIONS, dir: undefined, clock });
  const put = (id: number) => new Promise((done) => store.put('chat', `${id}`, Buffer.of(1), done));
  await put(0);
  const pauses = [clock.pending];
  const stored = Promise.all(Array.from({ length: 256 }, (_, id) => put(id)));
  clock.advance(20);
  await stored;
  pauses.push(clock.pending);
  clock.advance(20);
  await store.close();
  expect(pauses).toEqual([1, 0]);
});
