import { expect, test } from '@jest/globals';
import { plan } from '../../../../operator/plan/plan.ts';
import type { Snapshot } from '../../../../operator/plan/snapshot.ts';
import { reconciled, runningCluster, verdict, withBrokers, withSpec } from '../running-cluster.ts';

/** The first broker is of an older release, and the second one has empty shards. */
const filled = (snapshot: Snapshot, share: number, limit = 'natsStorage') =>
  withBrokers(snapshot, ({ ordinal, reports }) => {
    const logFill = [undefined, { share: 0, limit }, { share, limit }][ordinal];
    return { reports: { ...reports, capacity: { ...reports.capacity!, logFill } } };
  });

test('storage that fills warns first, then degrades the cluster, and does not alternate at a threshold', () => {
  let snapshot = runningCluster();
  expect(verdict(snapshot, 'StorageLow')).toBeUndefined();
  for (const [share, ...expected] of [
    [0.79, 'False Enough', 'True Complete'],
    [0.8, 'True StorageNearlyFull', 'True Complete'],
    [0.97, 'True StorageNearlyFull', 'True Complete'],
    [1, 'True StorageFull', 'False StorageFull'],
    [0.97, 'True StorageFull', 'False StorageFull'],
    [0.79, 'True StorageNearlyFull', 'True Complete'],
    [0.7, 'False Enough', 'True Complete'],
  ] as const) {
    snapshot = reconciled(filled(snapshot, share));
    expect([share, verdict(snapshot, 'StorageLow'), verdict(snapshot, 'Ready')]).toEqual([
      share,
      ...expected,
    ]);
  }
});

test.each([
  ['spec.nats.managed.volume.size', {}, 'natsStorage'],
  ['spec.nats.managed.resources.limits.memory', { durability: { storage: 'memory' } }, 'natsStorage'],
  ['max_file', { nats: { external: { servers: ['nats:4222'] } } }, 'natsStorage'],
  ['spec.durability.maxBytesPerShard', { durability: { maxBytesPerShard: '64Mi' } }, 'nats.maxBytesPerShard'],
])('the warning names %s', (setting, spec, limit) => {
  expect(plan(filled(runningCluster(spec), 0.9, limit)).events).toContainEqual({
    type: 'Warning',
    reason: 'StorageLow',
    message: expect.stringContaining(setting),
  });
});

test('the volumes of a full cluster can be enlarged', () => {
  const full = reconciled(filled(runningCluster(), 1));
  const natsVolumes = [{ claim: 'data-hub-nats-0', requested: 10 * 2 ** 30, capacity: 10 * 2 ** 30 }];
  const larger = withSpec({ ...full, natsVolumes }, { nats: { managed: { volume: { size: '20Gi' } } } });
  expect(plan(larger).enlarge).toEqual(['data-hub-nats-0']);
});
