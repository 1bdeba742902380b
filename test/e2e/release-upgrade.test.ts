import { describe, test } from '@jest/globals';
import { expectRollingUpgrade } from '../release/rolling-upgrade.ts';
import { expectStoredDataToOpen } from '../release/stored-data.ts';
import { RELEASES } from '../release/versions.ts';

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
      expectRollingUpgrade(release, { brokers: 3, replicas: 3, signal, tasksPerStep: 50 }));
  });
});
