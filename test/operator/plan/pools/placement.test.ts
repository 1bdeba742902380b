import { describe, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { brokerPool } from '../../../../operator/plan/context.ts';
import { planPlacement, desiredRules } from '../../../../operator/plan/pools/placement.ts';
import { plan } from '../../../../operator/plan/plan.ts';
import type { Plan } from '../../../../operator/plan/plan.ts';
import type { Snapshot } from '../../../../operator/plan/snapshot.ts';
import type { PodView } from '../../../../operator/plan/pod-view.ts';
import { checkPlacementRules } from '../../../../src/core/placement/rules.ts';
import type { PlacementDocument } from '../../../../src/wire/documents/placement-document.ts';
import { brokerReports, cluster, pod, newClusterSnapshot } from '../support.ts';

const RULES = [
  { range: { prefix: 'agent_', first: 1, last: 1000 } },
  { agents: 'billing-*' },
  { region: 'eu-west' },
  { taskTypes: 'ocr-*', spread: 4 },
];
const SPEC = {
  shards: 4,
  replicas: 1,
  autoscaling: { mode: 'Manual' },
  nats: { external: { servers: ['a:1'] } },
  pools: [
    { name: 'default' },
    { name: 'ocr', shards: 2, replicas: 1, minReplicas: 1, maxReplicas: 2, rules: RULES },
  ],
};
const ONE_POOL = { ...SPEC, pools: [{ name: 'default' }] };
const DESIRED_RULES = desiredRules(cluster(SPEC)) as PlacementDocument['rules'];
const POOLS = [
  { name: 'default', firstShard: 0, shards: 4, brokers: 1 },
  { name: 'ocr', firstShard: 4, shards: 2, brokers: 1 },
];

const known = (rules: PlacementDocument['rules'], pools = POOLS): PlacementDocument => ({
  version: 7,
  defaultPool: 'default',
  rules,
  pools,
});

function snapshot(spec: object, overrides: Partial<Snapshot> = {}, status?: object): Snapshot {
  return { ...newClusterSnapshot(cluster(spec, status === undefined ? {} : { status })), ...overrides };
}

const INITIAL_PLAN = plan(snapshot(SPEC));

/** A broker of a pool that serves these shards, each with the contents in `held`. */
function broker(
  pool: string,
  shards: readonly number[],
  held: { queued?: number; outbox?: number } = {},
): PodView {
  const name = `hub-${pool}-0`;
  const set = INITIAL_PLAN.apply.find(
    ({ kind, metadata }) => kind === 'StatefulSet' && metadata.name === `hub-${pool}`,
  );
  const { metadata } = (set!.spec as { template: { metadata: { annotations: Record<string, string> } } })
    .template;
  return pod(0, {
    name,
    uid: name,
    revision: metadata.annotations['agenthub.io/revision']!,
    reports: brokerReports(name, {
      shards: shards.map((shard) => ({ shard, queued: 0, bytes: 0, tasksPerSecond: 0, ...held })),
    }),
  });
}

const PODS = { default: [broker('default', [0, 1, 2, 3])], ocr: [broker('ocr', [4, 5])] };
const condition = ({ status }: Plan, type: string) => status.conditions!.find((each) => each.type === type);

describe('the placement rules', () => {
  test("are converted to the brokers' format, in the order of the spec", () => {
    expect(DESIRED_RULES).toEqual([
      { pool: 'ocr', range: { prefix: 'agent_', first: 1, last: 1000 } },
      { pool: 'ocr', agents: 'billing-*' },
      { pool: 'ocr', region: 'eu-west' },
      { pool: 'ocr', taskTypes: 'ocr-*', spread: 4 },
    ]);
    checkPlacementRules({ version: 0, defaultPool: 'default', rules: DESIRED_RULES });
  });

  test('wait until every pool has had a broker', () => {
    const waiting = planPlacement(cluster(SPEC), [], known([], POOLS.slice(0, 1)));
    expect(waiting).toMatchObject({
      change: undefined,
      inForce: false,
      pending: 'the placement rules wait for the first broker of pool ocr',
    });
  });

  test('omit a new pool that is scaled to zero, instead of waiting for it', () => {
    const later = { name: 'later', replicas: 0, rules: [{ agents: 'late-*' }] };
    const waiting = cluster({ ...SPEC, pools: [...SPEC.pools, later] });
    expect(planPlacement(waiting, [], known([])).change).toMatchObject({ rules: DESIRED_RULES });
    expect(planPlacement(waiting, [], known(DESIRED_RULES))).toMatchObject({
      change: undefined,
      inForce: true,
    });
  });

  test('are sent to the brokers once, replacing the reported version', () => {
    const first = plan(snapshot(SPEC, { children: INITIAL_PLAN.apply, pods: PODS, placement: known([]) }));
    expect(first.place).toEqual({ version: 7, defaultPool: 'default', rules: DESIRED_RULES });
    expect(condition(first, 'Progressing')).toMatchObject({ status: 'True', reason: 'Placing' });
    const then = plan(
      snapshot(SPEC, { children: INITIAL_PLAN.apply, pods: PODS, placement: known(DESIRED_RULES) }),
    );
    expect(then.place).toBeUndefined();
    expect(condition(then, 'Progressing')).toMatchObject({ status: 'False', reason: 'Complete' });
    expect(condition(then, 'Degraded')).toMatchObject({ status: 'False' });
    expect(then.status).toMatchObject({ phase: 'Ready', placement: { version: 7, rules: 4 } });
  });

  test('are not awaited while the cluster is scaled to zero', () => {
    const pools = [{ name: 'default', rules: [{ taskTypes: 'ocr', spread: 'auto' }] }];
    const planned = plan(snapshot({ ...SPEC, replicas: 0, pools }));
    expect(condition(planned, 'Progressing')).toMatchObject({ status: 'False' });
  });

  test('are not changed while no broker responds', () => {
    const unreported = plan(snapshot(SPEC, { children: INITIAL_PLAN.apply, pods: PODS }));
    expect(unreported.place).toBeUndefined();
    expect(condition(unreported, 'Progressing')).toMatchObject({ status: 'True', reason: 'Placing' });
  });

  test('are kept if they were set manually and the spec has none', () => {
    const byHand = known([{ pool: 'default', taskTypes: 'hot', spread: 8 }], POOLS.slice(0, 1));
    const planned = plan(snapshot(ONE_POOL, { pods: { default: PODS.default }, placement: byHand }));
    expect(planned.place).toBeUndefined();
    expect(planned.status.placement).toBeUndefined();
  });

  test.each([
    [4, 4],
    [1, 1],
    [1024, 256],
  ])('turn auto in a single pool of %i shards into %i partitions, and are sent once', (shards, spread) => {
    const rules = [{ taskTypes: 'ocr', spread: 'auto' }];
    const single = cluster({ ...SPEC, shards, pools: [{ name: 'default', rules }] });
    const pools = [{ ...POOLS[0]!, shards }];
    const { change } = planPlacement(single, [], known([], pools));
    expect(change?.rules).toEqual([{ pool: 'default', taskTypes: 'ocr', spread }]);
    expect(planPlacement(single, [], known(change!.rules, pools))).toMatchObject({
      change: undefined,
      inForce: true,
      status: { version: 7, rules: 1 },
    });
  });

  test('take auto from the shards that a pool has, also if the spec disagrees', () => {
    const ocr = { ...SPEC.pools[1], rules: [{ taskTypes: 'ocr', spread: 'auto' }] };
    const two = cluster({ ...SPEC, pools: [SPEC.pools[0], ocr] });
    expect(planPlacement(two, [], known([], POOLS.slice(0, 1))).change).toBeUndefined();
    const { change } = planPlacement(two, [], known([], [POOLS[0]!, { ...POOLS[1]!, shards: 8 }]));
    expect(change?.rules).toEqual([{ pool: 'ocr', taskTypes: 'ocr', spread: 8 }]);
  });

  test('are removed with the last rule of a single pool', () => {
    const single = cluster(ONE_POOL, { status: { placement: { version: 7, rules: 1 } } });
    const split = known([{ pool: 'default', taskTypes: 'ocr', spread: 4 }]);
    expect(planPlacement(single, [], split).change?.rules).toEqual([]);
    expect(planPlacement(single, [], known([])).status).toBeUndefined();
  });

  test('call the pool without rules default, whatever its name in the spec', () => {
    const named = cluster({ ...SPEC, pools: [{ name: 'main' }, SPEC.pools[1]] });
    expect(named.spec.pools.map((pool) => brokerPool(named, pool))).toEqual(['default', 'ocr']);
  });

  test('report a pool that exists with a different shard count, with a remedy', () => {
    const former = known(DESIRED_RULES, [POOLS[0]!, { ...POOLS[1]!, shards: 8 }]);
    const planned = plan(snapshot(SPEC, { children: INITIAL_PLAN.apply, pods: PODS, placement: former }));
    expect(condition(planned, 'Degraded')).toMatchObject({
      status: 'True',
      reason: 'PoolShardsFixed',
      message: expect.stringContaining('again with shards: 8'),
    });
  });
});

test('brokers are configured with their pool and with the shard count of the default pool', () => {
  const configs = INITIAL_PLAN.apply
    .filter(({ kind }) => kind === 'ConfigMap')
    .map(
      (map) => parse((map as unknown as { data: Record<string, string> }).data['agenthub.yaml']!) as object,
    );
  expect(configs).toEqual([
    expect.objectContaining({ shards: 4 }),
    expect.objectContaining({ shards: 4, cluster: { pool: 'ocr', poolShards: 2 } }),
  ]);
});

test('unowned shards are detected per pool, although shard numbers continue across pools', () => {
  const unserved = { ...PODS, ocr: [broker('ocr', [4])] };
  const planned = plan(
    snapshot(SPEC, { children: INITIAL_PLAN.apply, pods: unserved, placement: known(DESIRED_RULES) }),
  );
  expect(condition(planned, 'Progressing')).toMatchObject({
    reason: 'ShardsMoving',
    message: 'pool ocr: some shards have no owner',
  });
});

test('an additional pool is scaled by the load of its own shards', () => {
  const busy = broker('ocr', [4, 5]);
  const shards = [4, 5].map((shard) => ({ shard, queued: 0, bytes: 0, tasksPerSecond: 900 }));
  const targets = { tasksPerSecond: 1000, agents: 0, cpuPercent: 0, memoryPercent: 0 };
  const spec = { ...SPEC, autoscaling: { targets } };
  const pods = { ...PODS, ocr: [{ ...busy, reports: brokerReports('hub-ocr-0', { shards }) }] };
  const planned = plan(
    snapshot(spec, { children: INITIAL_PLAN.apply, pods, placement: known(DESIRED_RULES) }),
  );
  expect(planned.status.pools?.find(({ name }) => name === 'ocr')).toMatchObject({ desired: 2 });
});

describe('a pool that was removed from the spec', () => {
  const status = { placement: { version: 7, rules: 4 } };
  const gone = (held: PodView[], placement: PlacementDocument | undefined) =>
    plan(
      snapshot(ONE_POOL, { children: INITIAL_PLAN.apply, pods: { ...PODS, ocr: held }, placement }, status),
    );
  const removed = (planned: Plan) =>
    planned.removeObjects.filter(({ kind }) => kind === 'StatefulSet').map(({ metadata }) => metadata.name);

  test('loses its rules first', () => {
    const planned = gone([broker('ocr', [4, 5])], known(DESIRED_RULES));
    expect(planned.place).toMatchObject({ version: 7, rules: [] });
    expect(removed(planned)).toEqual([]);
  });

  test.each<[string, PodView[]]>([
    ['it contains tasks', [broker('ocr', [4, 5], { queued: 1 })]],
    ['its outbox is not empty', [broker('ocr', [4, 5], { outbox: 1 })]],
    ['some of its shards are unreported', [broker('ocr', [4])]],
    ['its broker has not reported', [{ ...broker('ocr', [4, 5]), reports: {} }]],
    [
      "its broker's report is outdated",
      [{ ...broker('ocr', [4, 5]), reports: { ...broker('ocr', [4, 5]).reports, failure: 'no answer' } }],
    ],
    ['it has no broker', []],
  ])('stays while %s', (_, held) => {
    const planned = gone(held, known([]));
    expect(removed(planned)).toEqual([]);
    expect(condition(planned, 'Progressing')).toMatchObject({
      reason: 'PoolEmptying',
      message: 'pool ocr was removed from the spec, and will be deleted when it is empty',
    });
    expect(planned.status.placement).toBeDefined();
  });

  test('stays while no broker of the default pool can take over its shards', () => {
    const pods = { default: [broker('default', [])], ocr: [broker('ocr', [4, 5])] };
    const observed = { children: INITIAL_PLAN.apply, pods, placement: known([]) };
    expect(removed(plan(snapshot(ONE_POOL, observed, status)))).toEqual([]);
    expect(removed(gone(pods.ocr, known([])))).toEqual(['hub-ocr']);
  });

  test.each<[string, Partial<PodView>, object]>([
    ['whose node is lost', { ready: false, deleting: true, nodeLostSince: 0 }, { force: true }],
    ['that rejects the admin token', { reports: { failure: 'x', rejectsToken: true } }, { force: false }],
  ])('replaces a broker %s, so that it can be emptied', (_, overrides, how) => {
    const held = { ...broker('ocr', [4, 5]), ...overrides };
    expect(gone([held], known([])).removePods).toMatchObject([{ pod: { uid: held.uid }, ...how }]);
  });

  test('stays while no broker reports the placement', () => {
    expect(removed(gone([broker('ocr', [4, 5])], undefined))).toEqual([]);
  });

  test('is deleted when it is empty, and the operator stops managing the rules', () => {
    expect(removed(gone([broker('ocr', [4, 5])], known([])))).toEqual(['hub-ocr']);
    const children = INITIAL_PLAN.apply.filter(({ metadata }) => metadata.name !== 'hub-ocr');
    const after = plan(
      snapshot(ONE_POOL, { children, pods: { default: PODS.default }, placement: known([]) }, status),
    );
    expect(after.status.placement).toBeUndefined();
    expect(condition(after, 'Progressing')).toMatchObject({ status: 'False', reason: 'Complete' });
  });

  test('is deleted immediately if it never had a broker', () => {
    expect(removed(gone([], known([], POOLS.slice(0, 1))))).toEqual(['hub-ocr']);
  });

  test("is reported as Degraded if its brokers can't start", () => {
    const problem = { reason: 'CrashLoopBackOff', message: 'exit code 2' };
    const held = { ...broker('ocr', [4, 5]), ready: false, problem, reports: {} };
    expect(condition(gone([held], known([])), 'Degraded')).toMatchObject({ reason: 'PoolWithoutBrokers' });
  });

  test('is not assumed empty if it is scaled to zero, and is reported with a remedy', () => {
    const children = INITIAL_PLAN.apply.map((object) =>
      object.metadata.name === 'hub-ocr' && object.kind === 'StatefulSet'
        ? { ...object, spec: { ...(object.spec as object), replicas: 0 } }
        : object,
    );
    const planned = plan(
      snapshot(ONE_POOL, { children, pods: { default: PODS.default }, placement: known([]) }, status),
    );
    expect(removed(planned)).toEqual([]);
    expect(condition(planned, 'Degraded')).toMatchObject({
      reason: 'PoolWithoutBrokers',
      message: expect.stringContaining('delete StatefulSet hub-ocr'),
    });
  });
});
