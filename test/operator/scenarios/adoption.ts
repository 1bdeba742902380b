import { describe, expect, test } from '@jest/globals';
import { controllerOf } from '../../../operator/api/object.ts';
import type { KubeObject } from '../../../operator/api/object.ts';
import { BROKER_CLUSTER, CHILDREN, DEPLOYMENT, SECRET } from '../../../operator/controller/kinds.ts';
import type { KubeType } from '../../../operator/kube/kube.ts';
import { ROTATE_NATS } from '../../../operator/plan/context.ts';
import { NATS_KEYS } from '../../../operator/plan/nats/keys.ts';
import { systemClock } from '../../../src/std/system.ts';
import { longTest } from '../../support/full-form.ts';
import { makeClaim, setCapacity } from '../../support/operator/claims.ts';
import {
  allowOwnerChanges,
  at,
  change,
  condition,
  direct,
  eventReasons,
  eventually,
  images,
  make,
  namespace,
  phase,
  startOperator,
  stopOperator,
  textsOf,
  uids,
  workloads,
} from '../../support/operator/harness.ts';
import { STATEFUL_SET } from '../../support/operator/kube-objects.ts';

const SMALL = { replicas: 1, image: undefined };
const POOLS = [{ name: 'default' }, { name: 'big', replicas: 1, rules: [{ agents: 'box*' }] }];

async function ownedObjects(): Promise<{ type: KubeType; object: KubeObject }[]> {
  const lists = [SECRET, DEPLOYMENT, ...CHILDREN].map(async (type) =>
    (await direct.list(type, { namespace })).items.map((object) => ({ type, object })),
  );
  return (await Promise.all(lists)).flat().filter(({ object }) => controllerOf(object) !== undefined);
}

const ownedNames = async (): Promise<string[]> =>
  (await ownedObjects())
    .filter(({ type }) => type.kind !== 'ConfigMap')
    .map(({ type, object }) => `${type.kind} ${object.metadata.name}`);

/** Deletes the cluster and the children of some kinds, orphans the others, and starts an operator with newer images. */
async function deleteCluster(deletes: (kind: string) => boolean = () => false): Promise<void> {
  await stopOperator();
  await direct.delete(BROKER_CLUSTER, at('hub'));
  for (const { type, object } of await ownedObjects()) {
    if (deletes(type.kind)) await direct.delete(type, object.metadata);
    else await direct.patch(type, object.metadata, { metadata: { ownerReferences: null } });
  }
  if (deletes('StatefulSet')) await eventually(async () => (await uids()).length === 0);
  await startOperator(systemClock, {
    AGENTHUB_OPERATOR_BROKER_IMAGE: 'agenthub:newer',
    AGENTHUB_OPERATOR_NATS_IMAGE: 'nats:newer',
  });
}

describe('a cluster that meets the state of a former one', () => {
  test('starts no three servers on the unlabelled claim of one server', async () => {
    await makeClaim();
    await make({ nats: { managed: { servers: 3 } } });
    await phase('Degraded');
    expect(await condition('Ready')).toMatchObject({ status: 'False', reason: 'VolumesOfOthers' });
    expect((await direct.list(STATEFUL_SET, { namespace })).items).toEqual([]);
  });

  longTest(
    'uses the Secrets and the ServiceAccount that it may not adopt, and adopts them once it may',
    async () => {
      await make(SMALL);
      await phase('Ready');
      const before = { pods: await uids(), names: await ownedNames() };
      await deleteCluster();
      await make({ ...SMALL, inheritedMetadata: { labels: { team: 'a' } } });
      await phase('Ready');
      expect(await uids()).toEqual(before.pods);
      await eventually(async () => (await eventReasons()).includes('OwnerNotChanged'));

      const credentials = (await direct.list(SECRET, { namespace })).items.find(
        (secret) => NATS_KEYS.rotation in textsOf(secret),
      )!;
      const seed = async () => textsOf(await direct.get(SECRET, credentials.metadata))[NATS_KEYS.seed];
      const first = await seed();
      await direct.patch(BROKER_CLUSTER, at('hub'), { metadata: { annotations: { [ROTATE_NATS]: '1' } } });
      await eventually(async () => (await seed()) !== first, 60_000);

      await allowOwnerChanges();
      await eventually(async () => (await ownedNames()).join() === before.names.join());
    },
    180_000,
  );

  longTest(
    'adopts its objects with their images and expanded volumes, unless the spec would lose tasks',
    async () => {
      const larger = { nats: { managed: { servers: 1, volume: { size: '20Gi' } } } };
      await allowOwnerChanges();
      await makeClaim({ allowVolumeExpansion: true });
      await make(SMALL);
      await phase('Ready');
      await change(larger);
      await eventually(async () => (await condition('Ready'))?.reason === 'VolumesExpanding');
      await setCapacity('20Gi');
      await phase('Ready');
      const before = { pods: await uids(), names: await ownedNames() };

      await deleteCluster();
      await make({ ...SMALL, nats: { managed: { servers: 3, volume: { onDelete: 'Delete' } } } });
      await phase('Degraded');
      expect(await condition('Degraded')).toMatchObject({ reason: 'AdoptionRefused' });
      expect(await ownedNames()).toEqual([]);

      await direct.delete(BROKER_CLUSTER, at('hub'));
      await make({ ...SMALL, ...larger });
      await phase('Ready');
      expect({ pods: await uids(), names: await ownedNames() }).toEqual(before);
    },
    240_000,
  );

  longTest(
    'keeps its image if a restore creates the BrokerCluster before the StatefulSets',
    async () => {
      await make(SMALL);
      await phase('Ready');
      const before = await images();
      await deleteCluster((kind) => kind === 'StatefulSet');
      await make(SMALL);
      await phase('Ready');
      expect(await images()).toEqual(before);
    },
    120_000,
  );

  longTest(
    "removes the pools and objects that the new spec lacks, but not a user's copy of an object",
    async () => {
      await make({ ...SMALL, pools: POOLS });
      await phase('Ready');
      await deleteCluster();
      const policies = CHILDREN.find(({ kind }) => kind === 'NetworkPolicy')!;
      const policy = await direct.get(policies, at('hub-brokers'));
      const { labels = {}, annotations = {} } = policy.metadata;
      await direct.create(policies, { ...policy, metadata: { ...at('hub-copy'), labels, annotations } });
      await make({ ...SMALL, networkPolicy: { enabled: false } });
      await phase('Ready');
      const names = async (type: KubeType) =>
        (await direct.list(type, { namespace })).items.map(({ metadata }) => metadata.name);
      expect(workloads.rules.rules).toEqual([]);
      expect(await names(STATEFUL_SET)).toEqual(['hub-default', 'hub-nats']);
      expect(await names(policies)).toEqual(['hub-copy']);
    },
    120_000,
  );

  longTest(
    'names a pool that has stored rules but no broker, until the spec has the pool',
    async () => {
      await make({ ...SMALL, pools: POOLS });
      await phase('Ready');
      await deleteCluster(() => true);
      await make(SMALL);
      await phase('Degraded');
      expect(await condition('Ready')).toMatchObject({
        reason: 'PoolWithoutBrokers',
        message: expect.stringContaining('pool big'),
      });
      await change({ pools: POOLS });
      await phase('Ready');
    },
    120_000,
  );
});
