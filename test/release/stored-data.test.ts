import { describe, test } from '@jest/globals';
import { TIMEOUT_MS } from './sandbox.ts';
import { expectStoredDataToOpen } from './stored-data.ts';
import { RELEASES } from './versions.ts';

describe.each(RELEASES)('data stored by $name', (release) => {
  test.each(['file', 'jetstream'] as const)(
    'queued, delayed, repeating and dead tasks, and pending and kept results are fully readable from the %s log',
    (log) => expectStoredDataToOpen(release, { log, signal: 'SIGTERM', count: 4 }),
    TIMEOUT_MS,
  );
});
