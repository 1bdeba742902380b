import { MIN_FEATURE_LEVEL } from '../../src/wire/feature-level.ts';
import type { BrokerCluster } from '../api/brokercluster.ts';
import type { PodView } from './pod-view.ts';
import { PREVIOUS_RELEASE } from './previous-release.ts';
import type { Blocker } from './status/input.ts';

const NEEDED = `brokers after ${PREVIOUS_RELEASE} need level ${MIN_FEATURE_LEVEL}`;

/** The feature level of the cluster, as its brokers report it. Without reports, the last known level. */
export function reachedLevel({ status }: BrokerCluster, brokers: readonly PodView[]): number | undefined {
  return reportedLevel(brokers) ?? status.featureLevel;
}

/** Reports a `spec.featureLevel` that new brokers refuse. Returns at most one blocker. */
export function lowPin({ spec: { featureLevel = Infinity } }: BrokerCluster): readonly Blocker[] {
  if (featureLevel >= MIN_FEATURE_LEVEL) return [];
  const message = `spec.featureLevel is ${featureLevel}, and ${NEEDED}; remove the field before you change the image`;
  return [{ reason: 'FeatureLevelTooLow', message }];
}

/** Reports running brokers at a level at which a new image can't join them. Returns at most one blocker. */
export function lowLevel(brokers: readonly PodView[]): readonly Blocker[] {
  const level = reportedLevel(brokers) ?? Infinity;
  if (level >= MIN_FEATURE_LEVEL) return [];
  const message = `the cluster is at feature level ${level}, and ${NEEDED}; set spec.image back until status.featureLevel has risen`;
  return [{ reason: 'FeatureLevelTooLow', message }];
}

/** Whether a running broker refuses to start again with a {@link lowPin}. */
export function hasNewBroker(brokers: readonly PodView[]): boolean {
  return brokers.some(({ reports }) => (reports.capacity?.featureLevel ?? 0) > MIN_FEATURE_LEVEL);
}

/** Reports that `spec.featureLevel` was set too late to allow a rollback. Returns at most one blocker. */
export function exceededLevel(cluster: BrokerCluster, brokers: readonly PodView[]): readonly Blocker[] {
  const { featureLevel: held = Infinity } = cluster.spec;
  const reached = reachedLevel(cluster, brokers) ?? 0;
  if (reached <= held) return [];
  const message =
    `spec.featureLevel is ${held}, but the cluster has already reached level ${reached}, so brokers of level ${held} ` +
    `can't join it; set the field to ${reached}, or remove it`;
  return [{ reason: 'FeatureLevelNotHeld', message }];
}

function reportedLevel(brokers: readonly PodView[]): number | undefined {
  return Math.max(0, ...brokers.map(({ reports }) => reports.capacity?.clusterLevel ?? 0)) || undefined;
}
