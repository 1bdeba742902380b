/** What the recordings in test/stored-data lack: JetStream, and a file log after a crash. */
import { describe, test } from '@jest/globals';
import { casesOf } from '../support/full-form.ts';
import { TIMEOUT_MS } from './sandbox.ts';
import { expectStoredDataToOpen } from './stored-data.ts';
import { expectStoredFeaturesToOpen } from './stored-features.ts';
import { LAST_RELEASE, RELEASES, testedReleases } from './versions.ts';

describe.each(casesOf(RELEASES, (release, index) => index === 0 || release === LAST_RELEASE))(
  'data stored by $name',
  (release) => {
    test(
      'queued, delayed, repeating and dead tasks, and pending and kept results are fully readable from JetStream',
      () => expectStoredDataToOpen(release, { log: 'jetstream', signal: 'SIGTERM', count: 4 }),
      TIMEOUT_MS,
    );
  },
);

describe.each(testedReleases(3))(
  'the data of every feature up to level $level, stored by $name,',
  (release) => {
    const stored = { signal: 'SIGTERM', count: 1 } as const;

    test(
      'is fully readable from the file log after kill -9',
      () => expectStoredFeaturesToOpen(release, { ...stored, log: 'file', signal: 'SIGKILL' }),
      TIMEOUT_MS,
    );

    test(
      'is fully readable from JetStream',
      () => expectStoredFeaturesToOpen(release, { ...stored, log: 'jetstream' }),
      TIMEOUT_MS,
    );
  },
);
