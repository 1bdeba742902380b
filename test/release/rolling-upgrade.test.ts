import { test } from '@jest/globals';
import { expectRollingUpgrade } from './rolling-upgrade.ts';
import { TIMEOUT_MS } from './sandbox.ts';
import { LAST_RELEASE } from './versions.ts';

// test/e2e/release-upgrade.test.ts has larger clusters, killed brokers and all SDKs.
test(
  `a cluster of ${LAST_RELEASE.name} upgrades one broker at a time under load without losing a task`,
  () =>
    expectRollingUpgrade({
      brokers: 2,
      replicas: 1,
      signal: 'SIGTERM',
      tasksPerStep: 5,
      sdks: ['TypeScript'],
    }),
  2 * TIMEOUT_MS,
);
