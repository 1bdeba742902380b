import { describe, expect, test } from '@jest/globals';
import type { KubeObject } from '../../../operator/api/object.ts';
import {
  BROKER_CLUSTER,
  CHILDREN,
  CLAIM,
  DEPLOYMENT,
  JOB,
  SECRET,
} from '../../../operator/controller/kinds.ts';
import type { KubeType } from '../../../operator/kube/kube.ts';
import { systemClock } from '../../../src/std/system.ts';
import { longTest } from '../../support/full-form.ts';
import {
  at,
  change,
  direct,
  eventually,
  images,
  make,
  namespace,
  phase,
  QUICK,
  startOperator,
  status,
  stopOperator,
  uids,
  workloads,
} from '../../support/operator/harness.ts';
import { POD, STATEFUL_SET } from '../../support/operator/kube-objects.ts';

interface Templates {
  template: KubeObject<{ imagePullSecrets?: object[] }>;
  jobTemplate: KubeObject;
  volumeClaimTemplates: KubeObject[];
}

const CRON_JOB = { apiVersion: 'batch/v1', kind: 'CronJob', plural: 'cronjobs', namespaced: true };
const TYPES: KubeType[] = [...CHILDREN, DEPLOYMENT, CRON_JOB, JOB, POD, SECRET, CLAIM];

const list = async (type: KubeType) =>
  (await direct.list(type, { namespace, labelSelector: 'agenthub.io/cluster=hub' })).items;
const everything = async () => (await Promise.all(TYPES.map(list))).flat();
const specOf = async (type: KubeType, name: string) => (await direct.get(type, at(name))).spec as Templates;
const hasIndexer = async () => (await list(DEPLOYMENT)).length === 1;

/** Creates an object from a template, as the controllers of Kubernetes do. */
const instantiate = (type: KubeType, name: string, { metadata, spec }: KubeObject) =>
  direct.create(type, {
    apiVersion: type.apiVersion,
    kind: type.kind,
    metadata: { ...metadata, ...at(name) },
    spec,
  });

async function changeAndSettle(spec: object): Promise<void> {
  const { generation } = (await change(spec)).metadata;
  await eventually(async () => (await status()).observedGeneration === generation);
  await phase('Ready');
}

describe('spec.inheritedMetadata', () => {
  const owned = (team: string) => ({ labels: { team }, annotations: { 'example.org/owner': team } });
  const lacking = async (team: string | undefined) =>
    (await everything())
      .filter(
        ({ metadata }) =>
          metadata.labels?.['team'] !== team || metadata.annotations?.['example.org/owner'] !== team,
      )
      .map(({ kind, metadata }) => `${kind} ${metadata.name}`);

  longTest(
    'reaches every object, follows changes and is removed again, without a restart',
    async () => {
      await make({
        replicas: 1,
        inheritedMetadata: owned('a'),
        backup: { schedule: '@daily', claimName: 'vault' },
      });
      await phase('Ready');
      await eventually(hasIndexer);
      await stopOperator();
      await instantiate(
        CLAIM,
        'data-hub-nats-0',
        (await specOf(STATEFUL_SET, 'hub-nats')).volumeClaimTemplates[0]!,
      );
      await instantiate(JOB, 'hub-backup-1', (await specOf(CRON_JOB, 'hub-backup')).jobTemplate);
      await direct.patch(CLAIM, at('data-hub-nats-0'), { metadata: { labels: { foreign: 'stays' } } });
      await startOperator();
      expect(new Set((await everything()).map(({ kind }) => kind))).toEqual(
        new Set(TYPES.map(({ kind }) => kind)),
      );
      expect(await lacking('a')).toEqual([]);
      const before = await uids();

      for (const team of ['b', undefined, 'c', undefined]) {
        await changeAndSettle({ inheritedMetadata: team === undefined ? null : owned(team) });
        await eventually(async () => (await lacking(team)).length === 0);
      }
      await changeAndSettle({ patches: [{ kind: 'StatefulSet', patch: { metadata: owned('d') } }] });
      expect((await direct.get(STATEFUL_SET, at('hub-nats'))).metadata).toMatchObject(owned('d'));
      expect(await uids()).toEqual(before);
      expect((await list(CLAIM))[0]!.metadata.labels).toMatchObject({ foreign: 'stays' });
    },
    180_000,
  );

  longTest(
    'lets a cluster start under an admission policy that requires a label',
    async () => {
      const apiVersion = 'admissionregistration.k8s.io/v1';
      const create = (kind: string, plural: string, spec: object) =>
        direct.create(
          { apiVersion, kind, plural, namespaced: false },
          { apiVersion, kind, metadata: { name: namespace }, spec },
        );
      const resources = TYPES.map(({ plural }) => plural);
      await create('ValidatingAdmissionPolicy', 'validatingadmissionpolicies', {
        matchConstraints: {
          namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': namespace } },
          resourceRules: [
            { apiGroups: ['*'], apiVersions: ['*'], operations: ['CREATE', 'UPDATE'], resources },
          ],
        },
        validations: [{ expression: 'object.metadata.?labels.team.hasValue()', message: 'needs a team' }],
      });
      await create('ValidatingAdmissionPolicyBinding', 'validatingadmissionpolicybindings', {
        policyName: namespace,
        validationActions: ['Deny'],
      });
      await eventually(() =>
        direct.create(SECRET, { apiVersion: 'v1', kind: 'Secret', metadata: at('unlabelled') }).then(
          () => false,
          ({ message }: Error) => message.includes('needs a team'),
        ),
      );
      await make({ replicas: 1, inheritedMetadata: owned('a') });
      await phase('Ready');
      expect(await lacking('a')).toEqual([]);
    },
    120_000,
  );

  test('is refused with an invalid or reserved entry', async () => {
    for (const [inheritedMetadata, message] of [
      [{ labels: { 'cost centre': 'a' } }, 'a key must have'],
      [{ labels: { team: 'a b' } }, 'labels.team'],
      [{ labels: { 'app.kubernetes.io/component': 'a' } }, 'are reserved'],
      [{ annotations: { 'agenthub.io/revision': 'a' } }, 'are reserved'],
    ] as const)
      await expect(make({ inheritedMetadata })).rejects.toThrow(message);
  });
});

describe('kubectl rollout restart', () => {
  longTest(
    'replaces the pods of that StatefulSet only, with drains, and stays in effect for the indexer',
    async () => {
      const annotations = { 'kubectl.kubernetes.io/restartedAt': '2026-01-01T00:00:00Z' };
      const restart = (type: KubeType, name: string) =>
        direct.patch(type, at(name), { spec: { template: { metadata: { annotations } } } });
      await make({ replicas: 2 });
      await phase('Ready');
      await eventually(hasIndexer);
      const indexer = await restart(DEPLOYMENT, 'hub-indexer');
      for (const [set, pods] of [
        ['hub-default', ['hub-default-0', 'hub-default-1']],
        ['hub-nats', ['hub-nats-0']],
      ] as const) {
        const before = await uids();
        const replaced = async () =>
          (await list(POD)).flatMap(({ metadata }) => (before.includes(metadata.uid) ? [] : [metadata.name]));
        await restart(STATEFUL_SET, set);
        await eventually(async () => (await replaced()).length >= pods.length, 60_000);
        await phase('Ready');
        expect(await replaced()).toEqual(pods);
      }
      expect(workloads.history.lossy).toEqual([]);
      expect(await specOf(DEPLOYMENT, 'hub-indexer')).toEqual(indexer.spec);
    },
    180_000,
  );
});

describe("the chart's defaults", () => {
  longTest(
    'give a new cluster its image, and an upgrade adds pull Secrets without a restart',
    async () => {
      const chart = (image: string) => ({
        ...at('hub'),
        annotations: { 'agenthub.io/default-image': image },
      });
      const { apiVersion, kind } = BROKER_CLUSTER;
      await direct.create(BROKER_CLUSTER, {
        apiVersion,
        kind,
        metadata: chart('agenthub:own'),
        spec: { ...QUICK, image: undefined, replicas: 1 },
      });
      await phase('Ready');
      const before = await uids();
      await stopOperator();
      await direct.patch(BROKER_CLUSTER, at('hub'), { metadata: chart('agenthub:next') });
      await startOperator(systemClock, { AGENTHUB_OPERATOR_PULL_SECRETS: 'registry' });
      await changeAndSettle({ disruption: { maxUnavailable: 2 } });
      for (const set of ['hub-default', 'hub-nats'])
        expect((await specOf(STATEFUL_SET, set)).template.spec!.imagePullSecrets).toEqual([
          { name: 'registry' },
        ]);
      expect(await images()).toEqual(['agenthub:own']);
      expect(await uids()).toEqual(before);
    },
    120_000,
  );
});
