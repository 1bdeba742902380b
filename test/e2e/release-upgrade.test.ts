import { describe, test } from '@jest/globals';
import { FEATURE_LEVEL } from '../../src/wire/feature-level.ts';
import { FeatureData } from '../release/feature-data.ts';
import { expectRollingUpgrade } from '../release/rolling-upgrade.ts';
import { Sandbox } from '../release/sandbox.ts';
import { expectStoredDataToOpen, logFlags } from '../release/stored-data.ts';
import { backedUpFeaturesOf, expectStoredFeaturesToOpen } from '../release/stored-features.ts';
import { CURRENT, LEVEL_3_RELEASES, RELEASES } from '../release/versions.ts';

/** The upgrade from 0.3.0 also runs the journals of all SDKs under load, which takes eight minutes on one core. */
const ROLLING_UPGRADE_MS = 1_200_000;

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

    test(
      'three brokers on three NATS servers upgrade one at a time under load without losing a task',
      () =>
        expectRollingUpgrade(release, {
          brokers: 3,
          replicas: 3,
          signal,
          tasksPerStep: 50,
          sdks: ['TypeScript', 'Python', 'Go'],
        }),
      ROLLING_UPGRADE_MS,
    );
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

// There may be no such release, which `test.each` refuses. held-level.test.ts has the rollback to a lower level.
for (const release of RELEASES.filter(({ level }) => level === FEATURE_LEVEL)) {
  test.each(['file', 'jetstream'] as const)(
    `after a rollback, ${release.name} continues the data of every feature from the %s log`,
    async (log) => {
      await using sandbox = new Sandbox();
      using data = await FeatureData.open(release);
      const flags = [...(await logFlags(sandbox, log)), ...data.flags];
      const upgraded = await sandbox.serve(CURRENT.cli, ...flags);
      await data.store(upgraded, backedUpFeaturesOf(release), 1);
      await upgraded.stop('SIGTERM');
      await data.expectToResume(await sandbox.serve(release.cli, ...flags));
    },
  );
}
