import { describe, expect } from '@jest/globals';
import { DEPLOYMENT, NODE, SECRET } from '../../../operator/controller/kinds.ts';
import { longTest } from '../../support/full-form.ts';
import {
  acceleratedClock,
  at,
  change,
  condition,
  direct,
  eventReasons,
  eventually,
  make,
  phase,
  proxy,
  startOperator,
  status,
  stopOperator,
  uids,
  workloads,
} from '../../support/operator/harness.ts';
import { POD } from '../../support/operator/kube-objects.ts';

const BUDGET = {
  apiVersion: 'policy/v1',
  kind: 'PodDisruptionBudget',
  plural: 'poddisruptionbudgets',
  namespaced: true,
};
const STATUS = { subresource: 'status' } as const;

const becomes = (type: string, reason: string) =>
  eventually(async () => (await condition(type))?.reason === reason, 60_000);

describe('the status', () => {
  longTest(
    'reports brokers that are ready without their external NATS, although no object changes',
    async () => {
      await make({
        replicas: 1,
        durability: { sync: 'always' },
        nats: { external: { servers: ['nats:4222'] } },
      });
      await phase('Ready');
      workloads.impaired = 'NATS is unreachable: no task is accepted';
      await becomes('Available', 'NatsUnavailable');
      expect((await condition('Degraded'))?.message).toContain('hub-default-0: NATS is unreachable');
      workloads.impaired = undefined;
      await phase('Ready');
    },
    120_000,
  );

  longTest(
    'reports an indexer that a quota refuses',
    async () => {
      await make({ replicas: 1 });
      await becomes('IndexerUnavailable', 'NotReady');
      const report = (state: object) =>
        direct.patch(DEPLOYMENT, at('hub-indexer'), { status: state }, STATUS);
      await report({
        conditions: [{ type: 'ReplicaFailure', status: 'True', message: 'must specify limits.cpu' }],
      });
      await becomes('IndexerUnavailable', 'PodsRefused');
      expect((await condition('IndexerUnavailable'))?.message).toContain('must specify limits.cpu');
      await report({ conditions: [], replicas: 1, readyReplicas: 1 });
      await becomes('IndexerUnavailable', 'Ready');
    },
    120_000,
  );

  longTest(
    'is Ready after a change of webhookSecrets only with a new broker',
    async () => {
      for (const name of ['a', 'b'])
        await direct.create(SECRET, {
          apiVersion: 'v1',
          kind: 'Secret',
          metadata: at(name),
          data: { secrets: btoa(name) },
        });
      await make({ replicas: 1, webhookSecrets: { secretName: 'a' } });
      await phase('Ready');
      const before = await uids();
      await change({ webhookSecrets: { secretName: 'b' } });
      await eventually(async () => (await status()).observedGeneration === 2);
      await phase('Ready');
      expect(before).not.toContain((await direct.get(POD, at('hub-default-0'))).metadata.uid);
    },
    120_000,
  );

  longTest(
    'warns of servers on one node, until the disruption budget lets one move to an uncordoned node',
    async () => {
      await stopOperator();
      await startOperator(acceleratedClock(3));
      await using nodes = new AsyncDisposableStack();
      for (const name of ['a', 'b', 'c']) {
        await direct.create(NODE, {
          apiVersion: 'v1',
          kind: 'Node',
          metadata: { name },
          spec: { unschedulable: name === 'c' },
          status: { conditions: [{ type: 'Ready', status: 'True' }] },
        });
        nodes.defer(async () => void (await direct.delete(NODE, { name })));
      }
      workloads.nodeOf.set('hub-nats-0', 'a').set('hub-nats-1', 'b').set('hub-nats-2', 'b');
      await make({ replicas: 1, durability: { replicas: 3 }, nats: { managed: { servers: 3 } } });
      await phase('Ready');
      expect(await condition('NatsColocated')).toMatchObject({ status: 'True' });
      expect((await status()).survives).not.toContain('NatsVolumeLoss');
      const before = await uids();

      const allow = (disruptionsAllowed: number) =>
        direct.patch(
          BUDGET,
          at('hub-nats'),
          { status: { observedGeneration: 1, disruptionsAllowed } },
          STATUS,
        );
      await allow(0);
      workloads.nodeOf.set('hub-nats-1', 'c').set('hub-nats-2', 'c');
      await direct.patch(NODE, { name: 'c' }, { spec: { unschedulable: false, taints: [] } });
      await eventually(() => proxy.seen.filter(({ path }) => path.endsWith('/eviction')).length >= 2, 60_000);
      expect(await uids()).toEqual(before);

      await allow(1);
      await eventually(async () => (await status()).survives?.includes('NatsVolumeLoss') === true);
      expect((await uids()).filter((uid) => !before.includes(uid))).toHaveLength(1);
      await eventually(async () => (await eventReasons()).includes('MovingNatsServer'));
      expect(await eventReasons()).not.toContain('PodLost');
    },
    180_000,
  );
});
