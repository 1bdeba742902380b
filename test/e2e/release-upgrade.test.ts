/** Every case of an upgrade from the last release, and the truncated logs of each older release. */
import { describe, test } from '@jest/globals';
import { FeatureData } from '../release/feature-data.ts';
import { expectRollingUpgrade } from '../release/rolling-upgrade.ts';
import { Sandbox } from '../release/sandbox.ts';
import { expectStoredDataToOpen, logFlags } from '../release/stored-data.ts';
import { backedUpFeaturesOf, expectStoredFeaturesToOpen } from '../release/stored-features.ts';
import { CURRENT, LAST_RELEASE, OLDER_RELEASES } from '../release/versions.ts';

const sdks = ['TypeScript', 'Python', 'Go'] as const;

describe.each(['SIGTERM', 'SIGKILL'] as const)(
  `after brokers of ${LAST_RELEASE.name} end with %s,`,
  (signal) => {
    test.each([
      { log: 'file', truncated: false },
      { log: 'file', truncated: true },
      { log: 'jetstream', truncated: false },
      { log: 'jetstream', truncated: true },
    ] as const)(
      'thousands of tasks and results open whole from the $log log (truncated: $truncated)',
      (stored) => expectStoredDataToOpen(LAST_RELEASE, { ...stored, signal, count: 400 }),
    );

    test('three brokers on three NATS servers upgrade one at a time under load without losing a task', () =>
      expectRollingUpgrade({ brokers: 3, replicas: 3, signal, tasksPerStep: 50, sdks }));
  },
);

describe(`the data of every feature, stored by ${LAST_RELEASE.name},`, () => {
  test.each([
    { log: 'file', signal: 'SIGTERM', truncated: true, restoreInto: 'jetstream' },
    { log: 'file', signal: 'SIGKILL', truncated: false, restoreInto: 'file' },
    { log: 'jetstream', signal: 'SIGTERM', truncated: true, restoreInto: 'file' },
    { log: 'jetstream', signal: 'SIGKILL', truncated: false, restoreInto: 'jetstream' },
  ] as const)(
    'opens whole from the $log log after $signal (truncated: $truncated), and from a backup into the $restoreInto log',
    (stored) => expectStoredFeaturesToOpen(LAST_RELEASE, { ...stored, count: 10 }),
  );
});

describe.each(OLDER_RELEASES)('an upgrade from $name', (release) => {
  // CI opens the logs of each release before their truncation.
  test.each(['file', 'jetstream'] as const)('opens a truncated %s log whole after kill -9', async (log) => {
    const stored = { log, signal: 'SIGKILL', truncated: true } as const;
    await expectStoredDataToOpen(release, { ...stored, count: 40 });
    if (release.level >= 3) await expectStoredFeaturesToOpen(release, { ...stored, count: 1 });
  });
});

test.each(['file', 'jetstream'] as const)(
  `after a rollback, ${LAST_RELEASE.name} continues the data of every feature from the %s log`,
  async (log) => {
    await using sandbox = new Sandbox();
    using data = await FeatureData.open(LAST_RELEASE);
    const flags = [...(await logFlags(sandbox, log)), ...data.flags];
    const upgraded = await sandbox.serve(
      CURRENT.cli,
      ...flags,
      '--cluster-feature-level',
      `${LAST_RELEASE.level}`,
    );
    await data.store(upgraded, backedUpFeaturesOf(LAST_RELEASE), 1);
    await upgraded.stop('SIGTERM');
    await data.expectToResume(await sandbox.serve(LAST_RELEASE.cli, ...flags));
  },
);
