import { expect, test } from '@jest/globals';
import { Database } from '../../../../src/history/sqlite/database.ts';
import { lookupQuery } from '../../../../src/history/sqlite/request.ts';
import { Store } from '../../../../src/history/sqlite/store.ts';
import { silent } from '../../../../src/std/logger.ts';
import { systemClock as clock } from '../../../../src/std/system.ts';
import { batchOf, summary } from '../../../support/fixtures/summaries.ts';

test('a write to a full disk stores nothing, not even its position, and succeeds when there is space', () => {
  const limits = { maxAgeMs: 3_600_000, maxBytes: 2 ** 24 };
  const database = new Database(undefined, limits.maxBytes);
  const store = new Store(database, { ...limits, flushRecords: false, clock, logger: silent });
  const batch = batchOf([summary({ id: 'small' }), summary({ id: 'large', payload: 'x'.repeat(16_000) })]);
  const append = () => store.append({ batches: [batch], gaps: [], position: '1' });
  const stored = () => [store.find(lookupQuery('type:ocr', 'small')) !== undefined, store.position()];

  database.get('PRAGMA max_page_count = 1');
  expect(append).toThrow('database or disk is full');
  expect(stored()).toEqual([false, undefined]);

  database.get('PRAGMA max_page_count = 1000');
  append();
  expect(stored()).toEqual([true, '1']);
  database.close();
});
