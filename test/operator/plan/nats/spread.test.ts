import { expect, test } from '@jest/globals';
import { spareNodes } from '../../../../operator/plan/nats/spread.ts';
import { plan } from '../../../../operator/plan/plan.ts';
import { reconciled, runningCluster, verdict, withBrokers, withServers } from '../running-cluster.ts';
import { START } from '../support.ts';

const node = (n: number, more = {}) => ({
  name: `node-${n}`,
  labels: {},
  taints: [],
  schedulable: true,
  unreachable: false,
  ...more,
});
const topology = (settings: object) => ({ nats: { managed: { topology: settings } } });
const TAINTED = { taints: [{ key: 'gpu', effect: 'NoSchedule' }] };

/** A drain of node-2 has moved its server to node-1. */
function afterDrain({ spec = {}, spare = {}, servers = {} } = {}) {
  const moved = withServers(runningCluster(spec), ({ ordinal }) => ({
    spareNodes: 'none',
    ...(ordinal === 2 && { node: 'node-1', createdAt: START - 60_000 }),
    ...servers,
  }));
  return { ...moved, nodes: [node(0), node(1), node(2, spare)] };
}

test('servers on one node cause a warning, and the cluster stays ready without surviving that node', () => {
  const { status, events } = plan(afterDrain());
  expect([status.phase, status.survives]).toEqual(['Ready', ['BrokerLoss', 'NatsRestart', 'PowerFailure']]);
  expect(events).toMatchObject([
    { type: 'Warning', message: expect.stringContaining('hub-nats-1 and hub-nats-2 share node node-1') },
  ]);
});

test.each([
  [1, undefined],
  [3, 'True SharedNode'],
  [5, 'False Apart'],
])('with %i copies and two of five servers on one node, NatsColocated is %s', (replicas, expected) => {
  const spec = { durability: { replicas }, nats: { managed: { servers: 5 } } };
  expect(verdict(afterDrain({ spec }), 'NatsColocated')).toBe(expected);
});

test.each([{}, { spare: TAINTED, spec: topology({ tolerations: [{ key: 'gpu', operator: 'Exists' }] }) }])(
  'the newest server moves to a spare node, and does not count as lost: %j',
  (situation) => {
    const noticed = reconciled(afterDrain(situation));
    expect(plan(noticed).evict?.name).toBe('hub-nats-2');
    const moving = plan(withServers(reconciled(noticed), ({ ordinal }) => ({ ready: ordinal < 2 })));
    expect([moving.evict, moving.status.phase]).toEqual([undefined, 'Rebalancing']);
  },
);

test.each([
  ['the spare node is cordoned', { spare: { schedulable: false } }],
  ['the spare node is tainted', { spare: TAINTED }],
  ['the spare node is not selected', { spec: topology({ nodeSelector: { disk: 'ssd' } }) }],
  ['the spec asks for no spread', { spec: topology({ spread: [] }) }],
  ['only the user replaces pods', { spec: { update: { strategy: 'OnDelete' } } }],
  ['a server has just become ready', { servers: { since: START - 1000 } }],
  ['an older operator has created the pods', { servers: { spareNodes: undefined } }],
])('no server moves if %s', (_, situation) => {
  expect(plan(reconciled(afterDrain(situation))).evict).toBeUndefined();
});

test('servers that return to their node are evicted only once', () => {
  let snapshot = reconciled(afterDrain());
  const evicted = [];
  for (let day = 0; day < 4; day++) {
    const { name } = plan(snapshot).evict ?? {};
    evicted.push(name);
    const value = spareNodes({ ...snapshot, natsPods: snapshot.natsPods.filter((pod) => pod.name !== name) });
    snapshot = reconciled(
      withServers(snapshot, (pod) => pod.name === name && { spareNodes: value }),
      86_400_000,
    );
  }
  expect(evicted).toEqual(['hub-nats-2', 'hub-nats-1', undefined, undefined]);
});

test.each([
  ['the nodes of the pods', undefined, ['hub-default-1']],
  ['a list with one unreachable node', [false, true, false], ['hub-default-1']],
  ['a list in which most nodes are unreachable', [false, true, true], []],
])('a lost node that has most pods is judged by %s', (_, states, removed) => {
  const lose = (pod) => pod.node === 'node-1' && { ready: false, nodeLostSince: START - 61_000 };
  const lost = withBrokers(withServers(afterDrain({ spec: { replicas: 2 } }), lose), lose);
  const nodes = states?.map((unreachable, n) => node(n, { unreachable }));
  expect(plan({ ...lost, nodes }).removePods.map(({ pod }) => pod.name)).toEqual(removed);
});
