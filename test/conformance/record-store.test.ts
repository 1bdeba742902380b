import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { SqliteHistory } from '../../src/history/sqlite/sqlite-history.ts';
import { silent } from '../../src/std/logger.ts';
import { systemClock as clock } from '../../src/std/system.ts';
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
