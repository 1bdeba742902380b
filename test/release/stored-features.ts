import { globSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from '@jest/globals';
import { Broker } from '../../src/client/index.ts';
import { deadRuns } from './dead-runs.ts';
import { FeatureData, featuresOf, untilOffloaded } from './feature-data.ts';
import type { Features } from './features.ts';
import { stopInFlight } from './in-flight.ts';
import { erasures, indexedFeaturesOf } from './indexed-features.ts';
import { lineage } from './lineage.ts';
import { whenAvailable } from './polling.ts';
import type { BrokerProcess } from './sandbox.ts';
import { Sandbox } from './sandbox.ts';
import type { StoredDataCase } from './stored-data.ts';
import { logFlags, truncateLog } from './stored-data.ts';
import type { Release, Version } from './versions.ts';
import { CURRENT } from './versions.ts';

/** How a release writes the data of its features. `count` is the number of mailboxes for each feature. */
export interface StoredFeaturesCase extends StoredDataCase {
  /** The log into which this checkout restores a backup of the release. Default: there is no backup. */
  readonly restoreInto?: StoredDataCase['log'];
}

/** The features that a backup of a release has. A rolling upgrade checks only those of `featuresOf`. */
export function backedUpFeaturesOf(release: Release): Features {
  return { ...featuresOf(release), deadRuns, ...(release.level >= 5 && { lineage }) };
}

/**
 * Lets a release store the data of every feature from level 3 on. Then checks that this checkout reads all of it and continues
 * the work: from the release's own storage, and from the release's backup file.
 */
export async function expectStoredFeaturesToOpen(
  release: Release,
  stored: StoredFeaturesCase,
): Promise<void> {
  await using sandbox = new Sandbox();
  using data = await FeatureData.open(release);
  const backup = join(sandbox.dir, 'hub.backup');
  const flags = [...(await logFlags(sandbox, stored.log)), ...data.flags, '--session-grace-ms', '1s'];
  // A killed broker holds the feature level until another one has its address.
  if (stored.log === 'jetstream')
    flags.push('--cluster-address', 'localhost:1', '--cluster-sessions', 'stay');
  const start = ({ cli }: Version) =>
    Promise.all([
      sandbox.serve(cli, ...flags),
      stored.log === 'jetstream' ? sandbox.indexer(cli, ...flags) : undefined,
    ]);

  const [released, indexer] = await start(release);
  const [features, hasLevel4] = [backedUpFeaturesOf(release), release.level >= 4];
  // A finished erasure has truncated the log.
  if (hasLevel4 && stored.truncated) await data.store(released, { erasures }, 1);
  await data.store(released, { ...features, ...indexedFeaturesOf(release) }, stored.count);
  if (hasLevel4) expect(globSync('**/history.sqlite-summaries/*', { cwd: sandbox.dir })).not.toEqual([]);
  await untilOffloaded(released);
  if (stored.truncated) {
    await using hub = await release.connect(released.grpc, 'writer');
    await truncateLog(hub);
  }
  if (stored.restoreInto) await sandbox.run('node', release.cli, 'backup', backup, '--broker', released.grpc);
  const stop = async (): Promise<undefined> => {
    await released.stop(stored.signal);
    await indexer?.stop(stored.signal);
  };
  const expectInFlightToEnd = await (hasLevel4
    ? stopInFlight(release, released, stop, stored.log === 'jetstream')
    : stop());

  const [current] = await start(CURRENT);
  await data.expectIntact(current);
  await expectNoLoss(current);
  await Promise.all([data.expectToResume(current), expectInFlightToEnd?.(current)]);
  if (!stored.restoreInto) return;

  await using empty = new Sandbox();
  const target = await empty.serve(
    CURRENT.cli,
    ...(await logFlags(empty, stored.restoreInto)),
    ...data.flags,
  );
  await empty.run('node', CURRENT.cli, 'restore', backup, '--broker', target.grpc);
  await data.expectIntact(target, features);
  await data.expectToResume(target, features);
}

/** From level 5 on, brokers keep notes by which they notice that NATS has lost data. */
async function expectNoLoss({ grpc }: BrokerProcess): Promise<void> {
  await using hub = await CURRENT.connect(grpc, 'observer');
  expect((await whenAvailable(() => hub.call(Broker.method.describeCluster, {}))).loss).toBeUndefined();
}
