import { expect, test } from '@jest/globals';
import { Database } from '../../../../src/history/sqlite/database.ts';

test('a connection asks macOS to flush the cache of the drive', () => {
  const database = new Database(undefined, 2 ** 24);
  expect(database.get('PRAGMA fullfsync').fullfsync).toBe(1);
  database.close();
});
