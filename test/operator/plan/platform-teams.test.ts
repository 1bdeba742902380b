import { describe, expect, test } from '@jest/globals';
import type { KubeObject } from '../../../operator/api/object.ts';
import { REVISION } from '../../../operator/plan/context.ts';
import { contextOf } from '../../../operator/plan/context-of.ts';
import { imageDefaults } from '../../../operator/plan/image-defaults.ts';
import { plan } from '../../../operator/plan/plan.ts';
import { pullSecretsOf } from '../../../operator/plan/pull-secrets.ts';
import { fingerprint } from '../../../operator/plan/resources/hash.ts';
import {
  metadataPatches,
  withInheritedMetadata,
} from '../../../operator/plan/resources/inherited-metadata.ts';
import { revisionOf } from '../../../operator/plan/resources/revision.ts';
import { strategicMerge } from '../../../operator/plan/resources/strategic-merge.ts';
import { cluster, newClusterSnapshot, pod } from './support.ts';

const OURS = { 'agenthub.io/cluster': 'hub', 'app.kubernetes.io/part-of': 'agenthub' };
const object = (kind: string, labels: object = {}, spec: object = {}) => ({
  apiVersion: 'v1',
  kind,
  metadata: { name: 'hub-default', labels: { ...OURS, ...labels } },
  spec,
});

describe('inherited metadata', () => {
  const labels = { team: 'a', 'app.kubernetes.io/part-of': 'shop' };
  const labelled = cluster({ inheritedMetadata: { labels } });
  const relabel = (owner: typeof labelled, live: KubeObject) =>
    strategicMerge(live, { metadata: metadataPatches(owner, [live])[0]!.metadata });

  test.each(['Pod', 'Job', 'Secret', 'PersistentVolumeClaim'])(
    'is added to a %s once, and can be reverted',
    (kind) => {
      const changed = relabel(labelled, object(kind));
      expect(changed.metadata.labels).toEqual({ ...OURS, ...labels });
      expect(metadataPatches(labelled, [changed])).toEqual([]);
      expect(relabel(cluster(), changed).metadata).toEqual({ ...object(kind).metadata, annotations: {} });
    },
  );

  test("neither replaces nor removes a podTemplate's value", () => {
    expect(relabel(cluster(), relabel(labelled, object('Pod', { team: 'own' }))).metadata.labels).toEqual({
      ...OURS,
      team: 'own',
    });
  });

  test("leaves a user's Secret alone", () => {
    expect(metadataPatches(labelled, [{ ...object('Secret'), metadata: { name: 'tls' } }])).toEqual([]);
  });

  test('reaches the Secret that cert-manager creates', () => {
    expect(withInheritedMetadata(labelled, object('Certificate')).spec).toEqual({
      secretTemplate: { labels },
    });
  });

  test('does not change the immutable claim template of an existing StatefulSet', () => {
    const set = object('StatefulSet', {}, { volumeClaimTemplates: [{ metadata: { name: 'data' } }] });
    expect(withInheritedMetadata(labelled, set, [set]).spec).toEqual(set.spec);
  });
});

test('pods keep the revision that an alias gives them, until their settings change', () => {
  const patches = [{ kind: 'StatefulSet', patch: { metadata: { labels: { team: 'a' } } } }];
  const released = fingerprint({ image: 'one', patches });
  const current = fingerprint({ image: 'one', patches: [], restartedAt: 'Monday' });
  let last = { id: released, annotations: { 'agenthub.io/revision-alias': `${current}=${released}` } };
  const reconcile = (spec: object, image: string, restartedAt: string): string => {
    const annotations = { [REVISION]: last.id, 'kubectl.kubernetes.io/restartedAt': restartedAt };
    const set = strategicMerge(object('StatefulSet', {}, { template: { metadata: { annotations } } }), {
      metadata: { annotations: last.annotations },
    });
    last = revisionOf({ ...contextOf(newClusterSnapshot(cluster(spec))), existing: [set] }, 'hub-default', {
      image,
    });
    return last.id;
  };
  expect(reconcile({ patches }, 'one', 'Monday')).toBe(released);
  expect(reconcile({}, 'one', 'Monday')).toBe(released);
  expect(reconcile({}, 'two', 'Monday')).not.toBe(released);
  expect(reconcile({}, 'one', 'Monday')).toBe(released);
  expect(reconcile({}, 'one', 'Friday')).not.toBe(released);
});

describe('inherited pull Secrets', () => {
  const snapshotOf = (spec: object, children: readonly KubeObject[] = []) => {
    const snapshot = newClusterSnapshot(cluster(spec));
    return {
      ...snapshot,
      children,
      defaultImages: imageDefaults(snapshot.cluster, { ...snapshot.defaultImages, pullSecrets: ['chart'] }),
    };
  };
  const account = { ...object('ServiceAccount'), imagePullSecrets: [{ name: 'account' }] };

  test.each([
    [{ image: 'agenthub:2' }, ['account', 'chart']],
    [{ imagePullSecrets: ['own'] }, ['own']],
  ])('with %j and a Secret of the service account, pods get %j', (spec, names) => {
    expect(pullSecretsOf(contextOf(snapshotOf(spec, [account])))).toEqual(names);
  });

  test.each([
    [[], 1],
    [['chart'], 0],
  ])('a failed pull with %j replaces %i pods, and names the missing Secret', (pullSecrets, replaced) => {
    const { apply } = plan(snapshotOf({}));
    const set = apply.find(
      ({ kind, metadata }) => kind === 'StatefulSet' && metadata.name === 'hub-default',
    )!;
    const revision = (set.spec as { template: KubeObject }).template.metadata.annotations![REVISION]!;
    const problem = { reason: 'ImagePullBackOff', message: 'denied' };
    const failing = pod(0, { revision, pullSecrets, problem, ready: false, running: false, reports: {} });
    const { removePods, status } = plan({ ...snapshotOf({}, apply), pods: { default: [failing] } });
    expect(removePods).toHaveLength(replaced);
    expect(status.conditions!.find(({ type }) => type === 'Degraded')!.message).toContain(
      'pull Secret chart is not in namespace agents',
    );
  });
});
