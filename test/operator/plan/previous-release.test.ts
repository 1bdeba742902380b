import { describe, expect, test } from '@jest/globals';
import { IMAGE } from '../../../operator/plan/context.ts';
import { plan } from '../../../operator/plan/plan.ts';
import { configMapsOf } from '../../../operator/plan/pod-view.ts';
import { find } from '../../../operator/plan/snapshot.ts';
import type { Snapshot } from '../../../operator/plan/snapshot.ts';
import type { Capacity } from '../../../src/wire/documents/capacity.ts';
import { reconciled, runningCluster, verdict, withBrokers, withSpec } from './running-cluster.ts';
import { SERVING } from './support.ts';

const [OLD, PREVIOUS, NEW] = ['agenthub:0.7.0', 'agenthub:0.8.0', 'agenthub:0.9.0'];
const MANUAL = { autoscaling: { mode: 'Manual' } };

/** Three brokers that run this image with this spec, and report these values. */
function running(image: string, report: Partial<Capacity>, spec: object = {}): Snapshot {
  const created = runningCluster({ ...MANUAL, image });
  const snapshot = reconciled(withSpec(created, { ...MANUAL, image, ...spec }));
  const config = plan(snapshot).apply.find(
    ({ kind, metadata }) => kind === 'ConfigMap' && metadata.name.startsWith('hub-default'),
  )!;
  return withBrokers({ ...snapshot, children: created.children }, ({ reports }) => ({
    image,
    configMaps: [config.metadata.name],
    reports: { ...reports, drain: SERVING, capacity: { ...reports.capacity!, featureLevel: 6, ...report } },
  }));
}

const change = (snapshot: Snapshot, spec: object): Snapshot => withSpec(snapshot, { ...MANUAL, ...spec });
const setOf = (snapshot: Snapshot) => find(plan(snapshot).apply, 'StatefulSet', 'hub-default');
const appliedImage = (snapshot: Snapshot) => setOf(snapshot)?.metadata.annotations?.[IMAGE];
const messageOf = (snapshot: Snapshot) =>
  plan(snapshot).status.conditions?.find(({ type }) => type === 'Degraded')?.message;

describe('brokers older than 0.8.0', () => {
  const old = running(OLD, { liveBrokers: undefined });

  test.each([OLD, NEW, 'agenthub:latest', 'agenthub@sha256:2f', 'own.example:0.8.0/agenthub'])(
    'are left alone with the image %s in the spec',
    (image) => {
      const changed = change(old, { image, replicas: 2, backup: { schedule: '@daily', claimName: 'b' } });
      const { apply, evacuate, removePods, removeObjects } = plan(changed);
      expect([apply, evacuate, removePods, removeObjects]).toEqual([[], [], [], []]);
      expect(verdict(changed, 'Degraded')).toBe('True BrokersTooOld');
      expect(messageOf(changed)).toMatch(
        /^hub-default-0 runs agenthub:0\.7\.0, .*Upgrade to 0\.8\.0 first.*Or stop all brokers/,
      );
    },
  );

  test('are recognized by their tag while none of them reports', () => {
    const silent = withBrokers(old, () => ({ reports: {} }));
    expect(plan(change(silent, { image: NEW })).apply).toEqual([]);
  });

  test.each([PREVIOUS, 'own.example:5000/hub:v0.8.1-custom@sha256:2f'])('are rolled to %s', (image) => {
    const rolling = reconciled(change(old, { image }));
    expect(verdict(rolling, 'Degraded')).toBe('False AsExpected');
    expect(plan(rolling).evacuate.map(({ name }) => name)).toEqual(['hub-default-2']);
  });

  test('keep a new image out until the last of them is replaced', () => {
    const last = withBrokers(
      running(PREVIOUS, {}),
      ({ ordinal }) => ordinal === 0 && old.pods['default']![0]!,
    );
    expect(appliedImage(change(last, { image: NEW }))).toBeUndefined();
  });

  test('can all be stopped, and then start with a new image', () => {
    let snapshot = change(old, { image: NEW, replicas: 0 });
    for (let round = 0; round < 20 && snapshot.pods['default']!.length > 0; round++) {
      const { evacuate, removePods } = plan(snapshot);
      expect(removePods).toEqual([]);
      expect(appliedImage(change(snapshot, { image: NEW, replicas: 3 }))).toBeUndefined();
      const replicas = setOf(snapshot)!.spec!.replicas!;
      const next = withBrokers(
        reconciled(snapshot, 1000),
        ({ uid, reports }) =>
          evacuate.some((pod) => pod.uid === uid) && {
            reports: {
              ...reports,
              drain: { ...SERVING, state: 'drained' },
              capacity: { ...reports.capacity!, shards: [] },
            },
          },
      );
      snapshot = { ...next, pods: { default: next.pods['default']!.slice(0, replicas) } };
    }
    expect(snapshot.pods['default']).toEqual([]);
    const started = change(snapshot, { image: NEW, replicas: 3 });
    expect([appliedImage(started), setOf(started)?.spec?.replicas]).toEqual([NEW, 3]);
  });
});

test('brokers of 0.8.0 get a new image, whatever their own tag and service.version say', () => {
  expect(appliedImage(change(running('own:0.1.0', { version: '0.1.0' }), { image: NEW }))).toBe(NEW);
});

describe.each([4, 5])('a stored pin of level %i', (featureLevel) => {
  const pinned = running(PREVIOUS, { clusterLevel: featureLevel }, { featureLevel });

  test('is reported, and keeps a new image out', () => {
    expect([verdict(pinned, 'Degraded'), appliedImage(pinned)]).toEqual([
      'True FeatureLevelTooLow',
      PREVIOUS,
    ]);
    expect(messageOf(pinned)).toBe(
      `spec.featureLevel is ${featureLevel}, and brokers after 0.8.0 need level 6; remove the field before you change the image`,
    );
    expect(appliedImage(change(pinned, { image: NEW, featureLevel }))).toBeUndefined();
  });

  test('can be removed, but not together with a change of the image', () => {
    expect(appliedImage(change(pinned, { image: PREVIOUS }))).toBe(PREVIOUS);
    const both = change(pinned, { image: NEW });
    expect([verdict(both, 'Degraded'), appliedImage(both)]).toEqual(['True FeatureLevelTooLow', undefined]);
  });

  test('reaches no new broker', () => {
    const current = running(NEW, { featureLevel: 7, clusterLevel: 7 });
    expect(appliedImage(change(current, { image: NEW, featureLevel }))).toBeUndefined();
  });
});

test.each(['maxResetsPerSecond', 'maxPingsPerSecond', 'penaltyMs'])(
  'brokers that run with grpc.%s get a new image only without that key',
  (key) => {
    const config = { grpc: { [key]: 1 } };
    const previous = running(PREVIOUS, {}, { config });
    expect(configMapsOf(setOf(previous)!.spec!.template!.spec)).toEqual(
      previous.pods['default']![0]!.configMaps,
    );
    const upgraded = change(previous, { image: NEW, config });
    expect([verdict(upgraded, 'Degraded'), appliedImage(upgraded)]).toEqual([
      'True InvalidConfig',
      undefined,
    ]);
    expect(messageOf(upgraded)).toContain(`spec.config.grpc.${key} had no effect, and is gone; remove it`);
    expect(appliedImage(change(previous, { image: NEW }))).toBe(NEW);
  },
);
