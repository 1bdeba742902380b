/** Runs the autoscaler against a model of brokers, whose reports follow the number that it chooses. */
import { readFileSync } from 'node:fs';
import { describe, expect, test } from '@jest/globals';
import { parseAllDocuments } from 'yaml';
import { decideScale } from '../../../../operator/plan/autoscale/recommender.ts';
import { parseQuantity } from '../../../../operator/plan/quantity.ts';
import fc from '../../../support/fast-check.ts';
import { modelReport } from '../../../support/operator/broker-model.ts';
import { capacity, cluster, START } from '../support.ts';

const MIB = 2 ** 20;
const SHARDS = [...Array(16).keys()];
const MAX = 8;
const AT_ONCE = { stabilizationWindowSeconds: 0, policies: [] };

interface Setup {
  readonly request?: number;
  readonly cpuLimit?: number | undefined;
  readonly limitMib?: number;
  readonly targets?: object;
  readonly baseCores?: number;
  readonly baseMib?: number;
  readonly workers?: number;
  readonly rate?: number;
  readonly agents?: number;
  readonly connectionLimit?: number;
  readonly maxReplicas?: number;
}

/** The decision after enough rounds, the busiest broker's CPU, and whether the number of brokers has stopped changing. */
function settle(setup: Setup, from: number) {
  const { request = 0.5, cpuLimit, limitMib = 1024, targets = {}, workers = 1, maxReplicas = MAX } = setup;
  const { baseCores = 0.05, baseMib = 170, rate = 0, agents = 0 } = setup;
  const spec = cluster({ autoscaling: { targets, scaleUp: AT_ONCE, scaleDown: AT_ONCE } }).spec.autoscaling;
  const pool = { minReplicas: 1, maxReplicas, shards: SHARDS.length, cpuCores: request, cpuLimit, workers };
  const base = { cores: workers * baseCores, bytes: workers * baseMib * MIB };
  for (let round = 0, current = from; ; round++) {
    const brokers = Array.from({ length: current }, (_, index) => {
      const shards = SHARDS.filter((shard) => shard % current === index);
      const requestsPerSecond = (rate * shards.length) / SHARDS.length;
      const report = modelReport(base, { requestsPerSecond, agents: agents / current, shards });
      const document = capacity(`hub-${index}`, {
        ...report,
        cpu: Math.min(report.cpu, cpuLimit ?? Infinity),
        memoryHighWater: 0.7 * limitMib * MIB,
        connectionLimit: setup.connectionLimit,
        workers,
      });
      return { pod: document.broker, ready: true, document, receivedAt: START };
    });
    const decision = decideScale({ now: START, spec, pool, current, brokers, history: undefined });
    const isStable = decision.replicas === current;
    const cpu = brokers.reduce((sum, { document }) => sum + document.cpu, 0) / current;
    if (isStable || round === 2 * MAX) return { ...decision, isStable, cpu };
    current = decision.replicas;
  }
}

/** The number of brokers at the end, for a pool that starts with one, and for one that starts at its maximum. */
const fromBothEnds = (setup: Setup) =>
  [1, setup.maxReplicas ?? MAX].map((from) => settle(setup, from).replicas);

describe('the base usage of brokers', () => {
  test.each<[string, Setup]>([
    ['a CPU request that equals it', { request: 0.05 }],
    ['a CPU request below it', { request: 0.01, baseCores: 0.12 }],
    ['a CPU limit that two idle brokers exceed together', { request: 0.1, cpuLimit: 0.1, baseCores: 0.07 }],
    ['several processes in a pod', { workers: 2, baseCores: 0.1, limitMib: 2048, request: 0.25 }],
    ['a small request and a few tasks', { request: 0.1, rate: 13, agents: 20 }],
    ['a memory limit of 512 MiB', { limitMib: 512 }],
    ['the same with uncollected garbage', { limitMib: 512, baseMib: 230, agents: 70, rate: 13 }],
    ['a memory limit of 256 MiB', { limitMib: 256 }],
    ['a target for memory below it', { targets: { memoryPercent: 10 } }],
  ])('needs one broker with %s', (_, setup) => {
    expect(fromBothEnds(setup)).toEqual([1, 1]);
  });

  test.each<[string, Setup, string]>([
    ['CPU', { request: 0.05, baseCores: 0.06 }, '0.06 cores of CPU, target 0.03 cores'],
    ['memory', { targets: { memoryPercent: 10 } }, '170 MiB of memory, target 72 MiB'],
  ])('is named in the reason if it exceeds the target for %s', (_, setup, figures) => {
    expect(settle(setup, 1).reason).toBe(
      `stays at 1: each broker has ${figures} (what every broker uses without load does not count)`,
    );
  });

  test('makes no shard hot', () => {
    const shards = [{ shard: 0, queued: 0, bytes: 0, tasksPerSecond: 10, work: { perSecond: 700 } }];
    const { hot } = decideScale({
      now: START,
      spec: cluster().spec.autoscaling,
      pool: { minReplicas: 1, maxReplicas: 3, shards: 16, cpuCores: 0.05 },
      current: 1,
      brokers: [{ pod: 'a', ready: true, document: capacity('a', { cpu: 0.07, shards }), receivedAt: START }],
      history: undefined,
    });
    expect(hot).toEqual([]);
  });

  test.each<[string, Setup, number]>([
    ['requests, with a low target', { request: 0.1, rate: 100 }, 5],
    ['requests, with a target below the base usage', { request: 0.05, rate: 2000 }, MAX],
    ['requests, with a small limit', { request: 0.1, cpuLimit: 0.1, rate: 500 }, MAX],
    ['the CPU of idle agents', { request: 0.2, agents: 4000 }, 2],
    ['usage that no load accounts for', { request: 0.1, baseCores: 0.9 }, MAX],
    ['the memory of agents', { limitMib: 512, agents: 2700 }, 2],
    ['the same with a target below the base usage', { targets: { memoryPercent: 10 }, agents: 3000 }, MAX],
  ])('does not hide %s', (_, setup, replicas) => {
    expect(settle(setup, 1).replicas).toBe(replicas);
  });
});

describe('for any machine and any resources', () => {
  const between = (min: number, max: number) => fc.integer({ min, max }).map((milli) => milli / 1000);
  const machine = {
    request: between(5, 2000),
    limitMib: fc.integer({ min: 384, max: 4096 }),
    baseCores: between(5, 120),
    baseMib: fc.integer({ min: 110, max: 250 }),
    targets: fc.record({
      cpuPercent: fc.integer({ min: 1, max: 200 }),
      memoryPercent: fc.integer({ min: 1, max: 100 }),
    }),
  };
  const load = { rate: fc.oneof(fc.nat(50), fc.nat(5000)), agents: fc.oneof(fc.nat(100), fc.nat(20_000)) };
  const start = fc.integer({ min: 1, max: MAX });

  test('an idle pool ends at its minimum', () => {
    const cpuLimit = fc.option(between(140, 2000), { nil: undefined });
    fc.assert(
      fc.property(fc.record({ ...machine, cpuLimit }), start, (setup, from) => {
        expect(settle(setup, from).replicas).toBe(1);
      }),
    );
  });

  test('a constant load leads to a constant number of brokers', () => {
    fc.assert(
      fc.property(fc.record({ ...machine, ...load }), start, (setup, from) => {
        expect(settle(setup, from).isStable).toBe(true);
      }),
    );
  });

  test('a pool stops growing only within its target for CPU, or with nearly idle brokers', () => {
    fc.assert(
      fc.property(fc.record({ ...machine, ...load }), start, (setup, from) => {
        const { replicas, cpu, hot } = settle(setup, from);
        fc.pre(replicas < MAX && hot.length === 0);
        const target = (setup.request * setup.targets.cpuPercent) / 100;
        expect(cpu).toBeLessThanOrEqual(1.1 * Math.max(target, 0.25));
      }),
    );
  });
});

describe('the connections of a failed broker', () => {
  const roomy = { limitMib: 4096, request: 2 };
  test.each<[string, Setup, number]>([
    ['one broker could hold all', { ...roomy, agents: 9000, connectionLimit: 10_000 }, 1],
    ['two brokers would not be enough', { ...roomy, agents: 9500, connectionLimit: 10_000 }, 3],
    [
      'a higher target for agents',
      { ...roomy, agents: 30_000, connectionLimit: 10_000, targets: { agents: 20_000 } },
      5,
    ],
    ['a raised limit', { ...roomy, agents: 9500, connectionLimit: 20_000 }, 1],
    ['the memory of brokers that report no limit', { request: 2, agents: 10_000 }, 3],
    ['agents are ignored', { ...roomy, agents: 9500, connectionLimit: 10_000, targets: { agents: 0 } }, 1],
  ])('fit on the others: %s', (_, setup, replicas) => {
    expect(fromBothEnds(setup)).toEqual([replicas, replicas]);
  });

  test('are in the reason if the pool may not grow', () => {
    expect(settle({ ...roomy, agents: 12_000, connectionLimit: 10_000, maxReplicas: 2 }, 2).reason).toBe(
      'stays at 2: after the failure of a broker, one broker would have 12,000 connections, target 9,000; 3 brokers are needed, but maxReplicas is 2',
    );
  });
});

test.each([
  ...['small', 'medium', 'large', 'high-throughput'].map((name) => `charts/agenthub/values/${name}.yaml`),
  ...['production', 'scaling', 'pools', 'single-node'].map((name) => `charts/agenthub/samples/${name}.yaml`),
  'examples/kubernetes/hub.yaml',
])('%s needs one broker for 300 requests a second, and more for a load that saturates it', (path) => {
  const document = parseAllDocuments(readFileSync(path, 'utf8'))[0]!.toJS();
  const { pools, autoscaling } = cluster(document.spec ?? document.cluster.spec).spec;
  const { requests, limits } = pools[0]!.resources;
  const setup = {
    request: parseQuantity(requests!['cpu']!)!,
    limitMib: parseQuantity(limits!['memory']!)! / MIB,
    targets: autoscaling.targets,
    agents: 1000,
  };
  expect(settle({ ...setup, rate: 300 }, 1).replicas).toBe(1);
  expect(settle({ ...setup, rate: 2000 }, 1).replicas).toBeGreaterThan(1);
});
