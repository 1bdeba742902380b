import { describe, test } from '@jest/globals';
import { expectRollingUpgrade } from '../release/rolling-upgrade.ts';
import { expectStoredDataToOpen } from '../release/stored-data.ts';
import { expectStoredFeaturesToOpen } from '../release/stored-features.ts';
import { LEVEL_3_RELEASES, RELEASES } from '../release/versions.ts';

describe.each(RELEASES)('an upgrade from $name', (release) => {
  describe.each(['SIGTERM', 'SIGKILL'] as const)('whose brokers end with %s', (signal) => {
    test.each([
      { log: 'file', truncated: false },
      { log: 'file', truncated: true },
      { log: 'jetstream', truncated: false },
      { log: 'jetstream', truncated: true },
    ] as const)(
      'thousands of tasks and results open whole from the $log log (truncated: $truncated)',
      (stored) => expectStoredDataToOpen(release, { ...stored, signal, count: 400 }),
    );

    test('three brokers on three NATS servers upgrade one at a time under load without losing a task', () =>
      expectRollingUpgrade(release, {
        brokers: 3,
        replicas: 3,
        signal,
        tasksPerStep: 50,
        sdks: ['TypeScript', 'Python', 'Go'],
      }));
  });
});

describe.each(LEVEL_3_RELEASES)(
  'the data of every feature up to level $level, stored by $name,',
  (release) => {
    test.each([
      { log: 'file', signal: 'SIGTERM', truncated: true, restoreInto: 'jetstream' },
      { log: 'file', signal: 'SIGKILL', truncated: false, restoreInto: 'file' },
      { log: 'jetstream', signal: 'SIGTERM', truncated: true, restoreInto: 'file' },
      { log: 'jetstream', signal: 'SIGKILL', truncated: false, restoreInto: 'jetstream' },
    ] as const)(
      'opens whole from the $log log after $signal (truncated: $truncated), and from a backup into the $restoreInto log',
      (stored) => expectStoredFeaturesToOpen(release, { ...stored, count: 10 }),
    );
  },
);
