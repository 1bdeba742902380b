import { expect, test } from '@jest/globals';
import { IMAGE } from '../../../operator/plan/context.ts';
import { plan } from '../../../operator/plan/plan.ts';
import { templateRevision } from '../../../operator/plan/pools/pool.ts';
import { find } from '../../../operator/plan/snapshot.ts';
import type { Snapshot } from '../../../operator/plan/snapshot.ts';
import { reconciled, withBrokers, withSpec } from './running-cluster.ts';
import { brokerReports, cluster, newClusterSnapshot, pod } from './support.ts';

const setOf = ({ children }: Snapshot, pool = 'default') => find(children, 'StatefulSet', `hub-${pool}`)!;
const imageOf = (snapshot: Snapshot, pool?: string) => setOf(snapshot, pool).metadata.annotations![IMAGE];
const applied = (snapshot: Snapshot, spec: object) => reconciled(withSpec(snapshot, spec));
const created = (spec = {}) => reconciled(newClusterSnapshot(cluster(spec)));
const warnings = (snapshot: Snapshot) => plan(snapshot).events.filter(({ reason }) => reason === 'ImageKept');

/** A broker becomes ready with the current template. */
function started(snapshot: Snapshot, featureLevel: number, clusterLevel = featureLevel): Snapshot {
  const reports = brokerReports('b', { featureLevel, clusterLevel });
  const broker = pod(0, { revision: templateRevision(setOf(snapshot))!, image: imageOf(snapshot), reports });
  return reconciled({ ...snapshot, pods: { default: [broker] } });
}

const upgrading = () => applied(started(created(), 6), { image: 'v2' });
const upgraded = () => started(upgrading(), 7);
const down = (snapshot: Snapshot) => withBrokers(snapshot, () => ({ ready: false, reports: {} }));

test.each([
  ['an upgrade that has not started', 'agenthub:1', upgrading],
  ['an upgrade within a level', 'agenthub:1', () => started(upgrading(), 6)],
  ['an upgrade with a held level', 'agenthub:1', () => started(upgrading(), 7, 6)],
  ['an upgrade that has raised the level', 'v2', upgraded],
  ['two upgrades', 'v3', () => started(applied(upgraded(), { image: 'v3' }), 7)],
  ['an upgrade and a broken image', 'v2', () => reconciled(down(applied(upgraded(), { image: 'bad' })))],
  ['a start with another image than the default', 'v2', () => started(created({ image: 'v2' }), 7)],
  ['an earlier removal', 'v2', () => started(applied(applied(upgraded(), {}), { image: 'v3' }), 7)],
])('removing spec.image after %s gives %s', (_, image, before) => {
  const removed = applied(before(), {});
  expect(imageOf(removed)).toBe(image);
  const settled = reconciled(reconciled(removed));
  expect(imageOf(settled)).toBe(image);
  expect(reconciled(settled).children).toEqual(settled.children);
});

test('a kept image replaces no broker, causes one warning, and applies to new pools', () => {
  const removed = withSpec(upgraded(), {});
  expect(plan(removed).status.pools![0]!.updated).toBe(1);
  expect(warnings(removed)).toMatchObject([{ message: expect.stringMatching(/keep v2.*agenthub:1/) }]);
  expect(warnings(reconciled(removed))).toEqual([]);
  const pools = [{ name: 'default' }, { name: 'big', rules: [{ agents: 'box*' }] }];
  expect(imageOf(applied(upgraded(), { pools }), 'big')).toBe('v2');
});

test('an image is kept if its broker raises the level just after the removal', () => {
  const reverted = applied(down(upgrading()), {});
  expect(imageOf(reverted)).toBe('agenthub:1');
  expect(imageOf(reconciled({ ...reverted, pods: upgraded().pods }))).toBe('v2');
});

test('a cluster that never named an image ignores the image of an outdated pod', () => {
  expect(imageOf(reconciled({ ...created(), pods: upgraded().pods }))).toBe('agenthub:1');
});
