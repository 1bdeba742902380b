import { expect, test } from '@jest/globals';
import { plan } from '../../../operator/plan/plan.ts';
import { brokerReports, cluster, newClusterSnapshot, pod } from './support.ts';

test('spec.featureLevel reaches the brokers in a variable', () => {
  const [held, free] = [{ featureLevel: 6 }, {}].map((spec) => plan(newClusterSnapshot(cluster(spec))));
  const objects = JSON.stringify(held!.apply);
  expect(objects).toContain('{"name":"BROKER_FEATURE_LEVEL","value":"6"}');
  expect(objects).not.toContain('featureLevel');
  expect(held!.status.pools![0]!.revision).not.toBe(free!.status.pools![0]!.revision);
});

test.each([
  [{ featureLevel: 7, clusterLevel: 0 }, undefined, false],
  [{ featureLevel: 7, clusterLevel: 6 }, 6, false],
  [{ featureLevel: 7, clusterLevel: 7 }, 7, true],
])('with level 6 held, the report %j gives level %s; too late: %s', (report, level, isLate) => {
  const pods = { default: [pod(0, { reports: brokerReports('b', report) })] };
  const { status } = plan({ ...newClusterSnapshot(cluster({ featureLevel: 6 })), pods });
  expect(status.featureLevel).toBe(level);
  expect(status.conditions!.some(({ reason }) => reason === 'FeatureLevelNotHeld')).toBe(isLate);
});
