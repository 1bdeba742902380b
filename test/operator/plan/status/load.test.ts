import { expect, test } from '@jest/globals';
import { decideScale } from '../../../../operator/plan/autoscale/recommender.ts';
import type { ConditionInput } from '../../../../operator/plan/status/input.ts';
import { shardHot } from '../../../../operator/plan/status/load.ts';
import { capacity, cluster, shard, START } from '../support.ts';

/** The condition for a saturated broker. Most new tasks are for `ping`, but `name` causes the work. */
function condition(name: string, spec: object = {}) {
  const work = { perSecond: 100_000, busiestMailbox: { name } };
  const shards = [{ ...shard(3, 2), busiestMailbox: { name: 'type:ping' }, work }];
  const scale = decideScale({
    now: START,
    spec: cluster().spec.autoscaling,
    pool: { minReplicas: 1, maxReplicas: 3, shards: 16, cpuCores: 1 },
    current: 1,
    brokers: [{ pod: 'a', ready: true, document: capacity('a', { cpu: 1, shards }), receivedAt: START }],
    history: undefined,
  });
  const pools: readonly object[] = [{ pool: { name: 'default' }, scale }];
  return shardHot({ cluster: cluster(spec), pools } as ConditionInput);
}

test.each([
  ['type:chat', 'make { taskTypes: "chat", spread: auto } the first rule of pool default'],
  ['type:chat~1', '{ taskTypes: "chat", spread: auto }'],
  ['planner', 'a pool of their own'],
])('ShardHot names %s, which causes the work, and the remedy', (name, remedy) => {
  const { message } = condition(name);
  expect(message).toContain(`"${name}"`);
  expect(message).toContain(remedy);
  expect(message).not.toContain('ping');
});

test('ShardHot does not claim an even load in mode Manual', () => {
  expect(condition('type:chat', { autoscaling: { mode: 'Manual' } }).reason).toBe('Manual');
});
