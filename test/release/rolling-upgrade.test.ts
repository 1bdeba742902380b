import { test } from '@jest/globals';
import { FEATURE_LEVEL } from '../../src/wire/feature-level.ts';
import { expectRollingUpgrade } from './rolling-upgrade.ts';
import { TIMEOUT_MS } from './sandbox.ts';
import { RELEASES } from './versions.ts';

/** The latest release, and the latest one whose upgrade raises the feature level. */
const LATEST = new Set([RELEASES.at(-1)!, RELEASES.findLast(({ level }) => level < FEATURE_LEVEL)!]);

// The short form of test/e2e/release-upgrade.test.ts, which upgrades from every release.
test.each([...LATEST])(
  'a cluster of $name upgrades one broker at a time under load without losing a task',
  (release) =>
    expectRollingUpgrade(release, {
      brokers: 2,
      replicas: 1,
      signal: 'SIGTERM',
      tasksPerStep: 5,
      sdks: ['TypeScript'],
    }),
  2 * TIMEOUT_MS,
);
