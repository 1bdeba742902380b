import { describe, expect, test } from '@jest/globals';
import { decideScale } from '../../../../operator/plan/autoscale/recommender.ts';
import type { BrokerLoad, ScaleInput } from '../../../../operator/plan/autoscale/pool-load.ts';
import type { ScaleDecision } from '../../../../operator/plan/autoscale/recommender.ts';
import type { ScalingStatus } from '../../../../operator/api/status.ts';
import { formatTime } from '../../../../operator/plan/format.ts';
import type { Capacity } from '../../../../src/wire/documents/capacity.ts';
import { capacity, cluster, shard, START } from '../support.ts';
import fc from '../../../support/fast-check.ts';

const SHARDS = 16;
const NO_BEHAVIOR = {
  scaleUp: { stabilizationWindowSeconds: 0, policies: [] },
  scaleDown: { stabilizationWindowSeconds: 0, policies: [] },
};

/** Enables only the given targets. */
const only = (target: object) => ({
  tasksPerSecond: 0,
  agents: 0,
  cpuPercent: 0,
  memoryPercent: 0,
  ...target,
});

const autoscaling = (spec: object) => cluster({ autoscaling: spec }).spec.autoscaling;

interface Case {
  readonly spec?: object;
  readonly pool?: Partial<ScaleInput['pool']>;
  readonly current: number;
  readonly brokers: readonly BrokerLoad[];
  readonly history?: ScalingStatus;
  readonly now?: number;
}

function decide({ spec = {}, pool = {}, current, brokers, history, now = START }: Case): ScaleDecision {
  return decideScale({
    now,
    spec: autoscaling({ ...NO_BEHAVIOR, ...spec }),
    pool: { minReplicas: 1, maxReplicas: 16, shards: SHARDS, cpuCores: 1, ...pool },
    current,
    brokers,
    history,
  });
}

/** Ready brokers with the given CPU usage in cores. A string stands for a broker in that state. */
function withCpu(...cores: (number | 'missing' | 'unready' | 'stale')[]): BrokerLoad[] {
  return cores.map((cpu, index) => {
    const broker = `hub-default-${index}`;
    if (cpu === 'missing') return { pod: broker, ready: false };
    if (cpu === 'unready')
      return { pod: broker, ready: false, document: capacity(broker, { cpu: 9 }), receivedAt: START };
    if (cpu === 'stale')
      return { pod: broker, ready: true, document: capacity(broker), receivedAt: START - 120_000 };
    return { pod: broker, ready: true, document: capacity(broker, { cpu }), receivedAt: START };
  });
}

/** Brokers with evenly assigned shards that have the given loads. */
function withShards(brokers: number, loads: readonly number[], bytes: readonly number[] = []): BrokerLoad[] {
  return Array.from({ length: brokers }, (_, index) => {
    const broker = `hub-default-${index}`;
    const shards = loads.flatMap((load, number) =>
      number % brokers === index ? [shard(number, load, bytes[number] ?? 0)] : [],
    );
    const held = shards.reduce((sum, each) => sum + each.bytes, 0);
    const document = capacity(broker, { shards, memory: 100 * 2 ** 20 + held });
    return { pod: broker, ready: true, document, receivedAt: START };
  });
}

describe('the HorizontalPodAutoscaler algorithm for additive metrics', () => {
  const half = { targets: only({ cpuPercent: 50 }) };
  test.each<[string, number, BrokerLoad[], number]>([
    ['twice the target doubles the brokers', 2, withCpu(1, 1), 4],
    ['half the target halves the brokers', 4, withCpu(0.25, 0.25, 0.25, 0.25), 2],
    ['the ratio is rounded up', 3, withCpu(0.6, 0.6, 0.6), 4],
    ['a load above the target but within the tolerance changes nothing', 3, withCpu(0.54, 0.54, 0.54), 3],
    ['a load below the target but within the tolerance changes nothing', 3, withCpu(0.46, 0.46, 0.46), 3],
    ['a load just beyond the tolerance scales up', 3, withCpu(0.56, 0.56, 0.56), 4],
    ['an idle pool keeps one broker', 2, withCpu(0, 0), 1],
    ['missing brokers count as idle when scaling up', 3, withCpu(1, 1, 'missing'), 4],
    [
      'missing brokers never turn a scale-up into a scale-down',
      4,
      withCpu(0.6, 0.6, 'missing', 'missing'),
      4,
    ],
    [
      'missing brokers count as being at the target when scaling down',
      4,
      withCpu(0.1, 0.1, 0.1, 'missing'),
      2,
    ],
    ['missing brokers never turn a scale-down into a scale-up', 2, withCpu(0.4, 'missing'), 2],
    ['unready brokers count as idle when scaling up, whatever they report', 3, withCpu(1, 1, 'unready'), 4],
    ['brokers that are not created yet count as missing', 4, withCpu(0.8, 0.8), 4],
    ['a broker that does not exist is given up once the others suffice', 3, withCpu(0.3, 0.3), 2],
    ['that also holds if they are exactly at the target', 4, withCpu(0.5, 0.5), 2],
    ['nothing changes if no broker reports its load', 3, withCpu('missing', 'missing', 'missing'), 3],
  ])('%s', (_, current, brokers, expected) => {
    expect(decide({ spec: half, current, brokers }).replicas).toBe(expected);
  });

  test('the CPU usage of brokers that are warming up is ignored', () => {
    const young = withCpu(1, 1).map((broker) => ({ ...broker, readySince: START - 30_000 }));
    expect(decide({ spec: half, current: 2, brokers: young })).toMatchObject({
      replicas: 2,
      reason: 'stays at 2: CPU usage does not count until the brokers have warmed up',
    });
    const [old] = withCpu(1);
    expect(decide({ spec: half, current: 2, brokers: [old!, young[1]!] }).replicas).toBe(2);
    expect(decide({ spec: half, current: 2, brokers: withCpu(1, 1) }).replicas).toBe(4);
  });

  test('the metric that needs the most brokers decides', () => {
    const brokers = [0, 1].map((index) => {
      const broker = `hub-default-${index}`;
      const document = capacity(broker, { cpu: 0.1, activeAgents: 900 });
      return { pod: broker, ready: true, document, receivedAt: START };
    });
    const spec = { targets: only({ cpuPercent: 50, agents: 300 }) };
    const decision = decide({ spec, current: 2, brokers });
    expect(decision).toMatchObject({ replicas: 6, limit: 'nothing' });
    expect(decision.metrics).toEqual([
      { name: 'agents', current: '900', target: '300', replicas: 6 },
      { name: 'cpu', current: '0.10 cores', target: '0.50 cores', replicas: 1 },
    ]);
    expect(decision.reason).toBe('2 → 6: each broker has 900 agents, target 300; 6 brokers are needed');
  });
});

test.each([1, 4])('a constant backlog leads to a stable replica count (%i GiB)', (gib) => {
  const highWater = 0.7 * gib * 2 ** 30;
  const spec = autoscaling({});
  for (let full = 0.6; full < 1.6; full += 0.05) {
    const each = (full * highWater) / SHARDS;
    let current = 3;
    let history: ScalingStatus | undefined;
    const settled = new Set<number>();
    for (let minute = 0; minute < 120; minute++) {
      const now = START + minute * 60_000;
      const brokers = withShards(
        current,
        Array<number>(SHARDS).fill(0),
        Array<number>(SHARDS).fill(each),
      ).map(({ pod, document }) => {
        // As brokers report it: with headroom for the tasks of a failed broker.
        const held = document!.shards.length * each;
        const memory = document!.memory + (current > 1 ? held / (current - 1) : 0);
        return {
          pod,
          ready: true,
          receivedAt: now,
          document: { ...document!, memory, memoryHighWater: highWater },
        };
      });
      const pool = { minReplicas: 1, maxReplicas: 16, shards: SHARDS, cpuCores: 1 };
      ({ replicas: current, history } = decideScale({ now, spec, pool, current, brokers, history }));
      if (minute > 60) settled.add(current);
    }
    expect([full, settled.size]).toEqual([full, 1]);
  }
});

describe('scaling by shard load', () => {
  const spec = { targets: only({ tasksPerSecond: 1000 }) };

  test('chooses the fewest brokers that keep the busiest one within the target', () => {
    const even = Array<number>(16).fill(500);
    expect(decide({ spec, current: 4, brokers: withShards(4, even) }).replicas).toBe(8);
  });

  test('uses the loads of whole shards, not an average', () => {
    // The average would fit on 3 brokers, but no broker can hold two of the 4 busy shards.
    const loads = Array.from({ length: 16 }, (_, number) => (number % 4 === 0 ? 600 : 0));
    const decision = decide({ spec, current: 3, brokers: withShards(3, loads) });
    expect(decision.replicas).toBe(4);
    expect(decision.reason).toMatch(
      /^3 → 4: with balanced load, the busiest broker handles 1,200 tasks\/s, target 1,000/,
    );
  });

  test('never chooses more brokers than shards', () => {
    const decision = decide({
      spec: { targets: only({ agents: 1 }) },
      current: 4,
      pool: { shards: 6 },
      brokers: withCpu(0, 0, 0, 0).map((broker) => ({
        ...broker,
        document: capacity(broker.pod, { activeAgents: 100 }),
      })),
    });
    expect(decision).toMatchObject({ replicas: 6, limit: 'shards' });
    expect(decision.reason).toContain('but there are only 6 shards');
  });

  describe('with several processes per pod', () => {
    /** Brokers whose processes have evenly assigned shards. */
    const withWorkers = (pods: number, workers: number, loads: readonly number[]): BrokerLoad[] =>
      Array.from({ length: pods }, (_, index) => {
        const broker = `hub-default-${index}`;
        const shards = loads.flatMap((load, number) => {
          const member = number % (pods * workers);
          if (Math.floor(member / workers) !== index) return [];
          return [{ ...shard(number, load), worker: (member % workers) + 1 }];
        });
        const document = capacity(broker, { workers, shards });
        return { pod: broker, ready: true, document, receivedAt: START };
      });

    test('uses the busiest process, not the busiest pod', () => {
      const loads = Array<number>(16).fill(200);
      const one = decide({ spec, current: 2, brokers: withShards(2, loads) });
      expect(one.replicas).toBe(4);
      const two = decide({ spec, pool: { workers: 2 }, current: 2, brokers: withWorkers(2, 2, loads) });
      expect(two).toMatchObject({ replicas: 2, limit: 'nothing' });
    });

    test('limits the pods so that each process has a shard', () => {
      const decision = decide({
        spec: { targets: only({ agents: 1 }) },
        pool: { workers: 5 },
        current: 2,
        brokers: withWorkers(2, 5, Array<number>(16).fill(0)).map((broker) => ({
          ...broker,
          document: { ...broker.document!, activeAgents: 100 },
        })),
      });
      expect(decision).toMatchObject({ replicas: 3, limit: 'shards' });
      expect(decision.reason).toContain('there are only 16 shards for 5 workers each');
    });

    test('applies the agent target per process', () => {
      const brokers = withWorkers(2, 4, Array<number>(16).fill(0)).map((broker) => ({
        ...broker,
        document: { ...broker.document!, activeAgents: 40 },
      }));
      const agents = { spec: { targets: only({ agents: 10 }) }, current: 2, brokers };
      expect(decide({ ...agents, pool: { workers: 4 } }).replicas).toBe(2);
      expect(decide(agents).replicas).toBe(8);
    });
  });

  test('reports a single hot shard, and adds no brokers for it', () => {
    const loads = [5000, ...Array<number>(15).fill(100)];
    const decision = decide({ spec, current: 2, brokers: withShards(2, loads) });
    expect(decision.hot).toEqual([{ shard: 0, target: '1,000 tasks/s' }]);
    expect(decision.replicas).toBe(2);
  });

  test.each([950, 1001, 5000])(
    'keeps the brokers while a shard with %i tasks/s has busy neighbors',
    (load) => {
      const loads = [load, ...Array<number>(15).fill(60)];
      expect(decide({ spec, current: 4, brokers: withShards(4, loads) }).replicas).toBe(4);
    },
  );

  test('adds brokers to separate hot shards', () => {
    const loads = Array.from({ length: 16 }, (_, number) => (number < 5 ? 5000 : 10));
    const few = decide({ spec, current: 2, brokers: withShards(2, loads) });
    expect(few.hot).toHaveLength(5);
    expect(few.replicas).toBeGreaterThanOrEqual(5);
    expect(few.reason).toMatch(
      /^2 → \d+: with balanced load, the busiest broker handles 15,050 tasks\/s, target 1,000/,
    );
    const bounded = decide({ spec, pool: { maxReplicas: 4 }, current: 2, brokers: withShards(2, loads) });
    expect(bounded.replicas).toBe(4);
    const many = decide({ spec, current: 16, brokers: withShards(16, loads) });
    expect(many.replicas).toBeGreaterThanOrEqual(5);
  });

  test('assumes the worst for unreported shards when scaling down', () => {
    const idle = Array<number>(16).fill(10);
    const [first, second, third, ...rest] = withShards(4, idle);
    const missing = rest.map(({ pod }) => ({ pod, ready: false }));
    const all = decide({ spec, current: 4, brokers: withShards(4, idle) }).replicas;
    const some = decide({ spec, current: 4, brokers: [first!, second!, third!, ...missing] }).replicas;
    expect(all).toBe(1);
    expect(some).toBe(2);
  });

  test('keeps enough brokers to hold the backlog in memory', () => {
    const idle = Array<number>(16).fill(1);
    const bytes = Array<number>(16).fill(60 * 2 ** 20);
    const decision = decide({ spec, current: 8, brokers: withShards(8, idle, bytes) });
    // 100 MiB idle + 6 × 60 MiB, plus half of that as headroom for a failed broker, fit into 90 % of 700 MiB.
    expect(decision).toMatchObject({ replicas: 3, limit: 'backlog' });
    expect(decision.reason).toBe(
      '8 → 3: 1 would be enough for the load, but could not hold the backlog in memory',
    );
  });

  test.each([
    ['a small index', { index: 1, cached: 16, cache: 64, first: 64 }, 1],
    ['a large index', { index: 60, cached: 16, cache: 64, first: 64 }, 4],
    ['a large cache', { index: 20, cached: 16, cache: 400, first: 400 }, 4],
    ['offloading that is stuck', { index: 1, cached: 60, cache: 64, first: 64 }, 8],
    ['a broker that does not offload', { index: 1, cached: 16, cache: 64, first: undefined }, 8],
  ])(
    'a backlog of 16 GiB with %s (%j MiB) keeps %i brokers',
    (_, { index, cached, cache, first }, replicas) => {
      const MIB = 2 ** 20;
      const sizes = {
        bytes: 2 ** 30,
        indexBytes: index * MIB,
        cachedBytes: cached * MIB,
        offloadedBytes: (1024 - index - cached) * MIB,
      };
      const brokers = withShards(8, Array<number>(16).fill(1)).map((broker, at) => ({
        ...broker,
        document: {
          ...broker.document!,
          memory: (100 + 2 * (index + cached) * (8 / 7)) * MIB,
          cacheBytes: at === 0 ? first && first * MIB : cache * MIB,
          shards: broker.document!.shards.map((each) => ({ ...each, ...sizes })),
        },
      }));
      expect(decide({ spec, current: 8, brokers }).replicas).toBe(replicas);
    },
  );
});

describe('a broker is added only if that can help', () => {
  const spec = { targets: only({ cpuPercent: 70 }) };
  const limited = { cpuCores: 0.2, cpuLimit: 0.2 };

  /** Brokers that use these shares of their limit. `busy` has the tasks per second of shards, and their spread. */
  function brokersAt(
    shares: readonly number[],
    busy: Readonly<Record<number, number | [number, number]>>,
    differs: Partial<Capacity> = {},
  ): BrokerLoad[] {
    return withShards(shares.length, Array<number>(SHARDS).fill(0)).map((broker, index) => {
      const shards = broker.document!.shards.map((each) => {
        const [tasksPerSecond, spread] = [busy[each.shard] ?? 0].flat() as [number, number?];
        const partitions = spread === undefined ? [] : [{ number: each.shard, spread, share: 1 }];
        const busyShard = shard(each.shard, tasksPerSecond);
        return { ...busyShard, partitions, work: { ...busyShard.work!, partitions } };
      });
      const cpu = shares[index]! * limited.cpuLimit;
      return { ...broker, document: { ...broker.document!, cpu, shards, ...differs } };
    });
  }
  const others = (load: number) => Object.fromEntries([...Array(SHARDS).keys()].map((each) => [each, load]));

  test.each<[string, number[], Parameters<typeof brokersAt>[1], number, number[]]>([
    ['one unsplit capability', [1], { 0: 500 }, 1, [0]],
    ['one unsplit capability, and a broker that relays', [1, 0.7], { 0: 500 }, 2, [0]],
    ['one unsplit capability, and a saturated relay', [1, 1], { 0: 500 }, 3, [0]],
    ['a hot shard on each broker', [1, 1, 1], { 0: 500, 1: 500, 2: 500 }, 3, [0, 1, 2]],
    ['a hot shard, and idle brokers', [1, 0, 0], { 0: 500 }, 2, [0]],
    ['a large shard beside small ones', [0.8, 0.2], { ...others(10), 0: 400 }, 2, []],
    ['two busy shards on one broker', [1], { 0: 250, 1: 250 }, 2, []],
    ['three busy shards on two brokers', [1, 0.5], { 0: 250, 2: 250, 1: 250 }, 3, []],
    ['two busy shards that the brokers can separate', [1, 0], { 0: 250, 2: 250 }, 2, []],
    ['three busy shards that two brokers could not hold', [0.45, 0.45, 0.45], { 0: 20, 1: 20, 2: 20 }, 3, []],
    ['a split capability on one broker', [1], { 0: [500, 16] }, 2, []],
    ['a split capability with one busy partition each', [1, 1], { 0: [500, 16], 1: [500, 16] }, 3, []],
    ['a split capability that fewer brokers can serve', [0.3, 0.3], { 0: [99, 16], 1: [99, 16] }, 1, []],
    ['four partitions on two brokers', [1, 1], { 0: [500, 4], 1: [500, 4] }, 4, []],
    ['two partitions on two brokers', [1, 1], { 0: [500, 2], 1: [500, 2] }, 2, [0, 1]],
    ['CPU time that few tasks do not explain', [1], { 0: 1 }, 2, []],
  ])('%s', (_, shares, busy, replicas, hot) => {
    const decision = decide({
      spec,
      pool: limited,
      current: shares.length,
      brokers: brokersAt(shares, busy),
    });
    expect([decision.replicas, decision.hot.map(({ shard }) => shard)]).toEqual([replicas, hot]);
  });

  describe('with work that has no new tasks', () => {
    /** `busy` has the work of shards, and their spread. No task is new. */
    function working(shares: number[], busy: Parameters<typeof brokersAt>[1]): BrokerLoad[] {
      return brokersAt(shares, busy).map((broker) => {
        const shards = broker.document!.shards.map(({ shard: number, tasksPerSecond, partitions }) => ({
          ...shard(number, 0),
          work: { perSecond: tasksPerSecond, partitions },
        }));
        return { ...broker, document: { ...broker.document!, shards } };
      });
    }

    test.each<[string, BrokerLoad[], number, number[]]>([
      ['long streams of one capability', working([1], { 0: 30_000 }), 1, [0]],
      ['long streams of a split capability', working([1], { 0: [30_000, 16] }), 2, []],
      ['long streams in two shards', working([1], { 0: 15_000, 1: 15_000 }), 2, []],
      ['a saturated relay with a quiet shard', working([1, 1], { 0: 30_000, 1: 3000 }), 3, [0]],
      ['cheaper work on another broker', working([1, 0.5], { 0: 10_000, 1: 20_000 }), 2, [0]],
      ['CPU time that little work does not explain', working([1], { 0: 200 }), 2, []],
    ])('%s', (_, brokers, replicas, hot) => {
      const decision = decide({ spec, pool: limited, current: brokers.length, brokers });
      expect([decision.replicas, decision.hot.map(({ shard }) => shard)]).toEqual([replicas, hot]);
    });

    test.each([
      [0.95, 1],
      [0.6, 0],
    ])('a shard gets only the CPU time of its own process (%f cores)', (cores, hot) => {
      const shards = [
        { ...shard(0, 0), worker: 1, workerCpu: cores, work: { perSecond: 100_000 } },
        { ...shard(1, 0), worker: 2, workerCpu: 1.2 - cores, work: { perSecond: 0 } },
      ];
      const brokers = brokersAt([0], {}, { workers: 2, cpu: 1.2, shards });
      expect(decide({ spec, pool: { workers: 2, cpuCores: 2 }, current: 1, brokers }).hot).toHaveLength(hot);
    });
  });

  test('the reason names the hot shard as the limit', () => {
    const { reason, hot } = decide({ spec, pool: limited, current: 1, brokers: brokersAt([1], { 0: 500 }) });
    expect(reason).toMatch(/^stays at 1: .*more brokers can't relieve a hot shard$/);
    expect(hot).toEqual([{ shard: 0, target: '0.14 cores of CPU' }]);
  });

  test('a partition above the target for tasks is not hot while it can be divided', () => {
    const brokers = brokersAt([0, 0], { 0: [2000, 16], 1: [2000, 16] });
    const decision = decide({ spec: { targets: only({ tasksPerSecond: 1000 }) }, current: 2, brokers });
    expect(decision).toMatchObject({ replicas: 4, hot: [] });
  });

  test('a backlog behind slow workers or slow NATS adds no broker', () => {
    const waiting = { backlog: 1e6, oldestTaskAgeSeconds: 600, activeTasks: 5000 };
    const brokers = brokersAt([0.5, 0.5], { 0: [200, 16], 1: [200, 16] }, waiting);
    expect(decide({ pool: limited, current: 2, brokers }).replicas).toBe(2);
  });

  test.each<[string, object, number, number]>([
    ['the limit', { cpuCores: 0.1, cpuLimit: 0.2 }, 300, 0.19],
    ['one core', { cpuCores: 2 }, 70, 0.95],
  ])('saturated brokers scale up although the target is above %s', (_, pool, cpuPercent, cpu) => {
    const brokers = brokersAt([1, 1], { 0: [500, 16], 1: [500, 16] }, { cpu });
    expect(decide({ spec: { targets: only({ cpuPercent }) }, pool, current: 2, brokers }).replicas).toBe(3);
  });
});

describe('scaling behavior', () => {
  const spec = { targets: only({ cpuPercent: 50 }) };
  const idle = withCpu(0.1, 0.1, 0.1, 0.1, 0.1, 0.1);
  const at = (seconds: number) => formatTime(START + seconds * 1000);

  test('never scales down while the report of a ready broker is stale', () => {
    const decision = decide({ spec, current: 4, brokers: withCpu(0.05, 0.05, 0.05, 'stale') });
    expect(decision).toMatchObject({ replicas: 4, limit: 'stale', stale: ['hub-default-3'] });
    expect(decision.reason).toContain('no recent load report from hub-default-3');
  });

  test('gives a broker that has just become ready time for its first report', () => {
    const young = { pod: 'hub-default-3', ready: true, readySince: START - 10_000 };
    const brokers = [...withCpu(0.05, 0.05, 0.05), young];
    expect(decide({ spec, current: 4, brokers })).toMatchObject({ stale: [], replicas: 2 });
  });

  test('scales up even while the report of a ready broker is stale', () => {
    expect(decide({ spec, current: 4, brokers: withCpu(1, 1, 1, 'stale') }).replicas).toBe(6);
  });

  test('respects the bounds, and immediately corrects a count outside them', () => {
    const pool = { minReplicas: 3, maxReplicas: 5 };
    expect(decide({ spec, pool, current: 4, brokers: withCpu(3, 3, 3, 3) })).toMatchObject({
      replicas: 5,
      limit: 'bounds',
    });
    expect(decide({ spec, pool, current: 4, brokers: withCpu(0, 0, 0, 0) })).toMatchObject({
      replicas: 3,
      limit: 'bounds',
    });
    expect(decide({ spec, pool, current: 9, brokers: [] }).replicas).toBe(5);
    expect(decide({ spec, pool, current: 1, brokers: [] }).replicas).toBe(3);
  });

  test('scales down only after the stabilization window', () => {
    const down = { ...spec, scaleDown: { stabilizationWindowSeconds: 300, policies: [] } };
    let history: ScalingStatus | undefined;
    let current = 6;
    const curve: number[] = [];
    for (let seconds = 0; seconds <= 330; seconds += 15) {
      const now = START + seconds * 1000;
      const brokers = idle.slice(0, current).map((broker) => ({ ...broker, receivedAt: now }));
      const decision = decide({ spec: down, current, brokers, now, ...(history && { history }) });
      ({ replicas: current, history } = decision);
      curve.push(current);
    }
    expect(curve.slice(0, 20)).toEqual(Array<number>(20).fill(6));
    expect(curve.at(-1)).toBe(2);
  });

  test('keeps the window across operator restarts, and restarts it if the history is lost', () => {
    const down = { ...spec, scaleDown: { stabilizationWindowSeconds: 300, policies: [] } };
    const asked = (seconds: number): ScalingStatus => ({
      recommended: 2,
      reason: '',
      recommendations: [
        { time: at(-900), replicas: 6 },
        { time: at(-seconds), replicas: 2 },
      ],
    });
    expect(decide({ spec: down, current: 6, brokers: idle, history: asked(299) })).toMatchObject({
      replicas: 6,
      limit: 'window',
    });
    expect(decide({ spec: down, current: 6, brokers: idle, history: asked(301) }).replicas).toBe(2);
    expect(decide({ spec: down, current: 6, brokers: idle }).replicas).toBe(6);
  });

  test('scales up immediately, or after the scale-up window if there is one', () => {
    const busy = withCpu(1, 1);
    const slow = { ...spec, scaleUp: { stabilizationWindowSeconds: 60, policies: [] } };
    const history: ScalingStatus = {
      recommended: 4,
      reason: '',
      recommendations: [
        { time: at(-600), replicas: 2 },
        { time: at(-30), replicas: 4 },
      ],
    };
    expect(decide({ spec, current: 2, brokers: busy, history }).replicas).toBe(4);
    expect(decide({ spec: slow, current: 2, brokers: busy, history })).toMatchObject({
      replicas: 2,
      limit: 'window',
    });
  });

  const policy = (type: string, value: number, periodSeconds = 60) => ({ type, value, periodSeconds });
  const change = (seconds: number, from: number, to: number): ScalingStatus => ({
    recommended: to,
    reason: '',
    recommendations: [{ time: at(-3600), replicas: to }],
    changes: [{ time: at(-seconds), from, to, reason: '' }],
  });
  test.each<[string, object, number, number, ScalingStatus | undefined, number]>([
    ['a number of pods', { policies: [policy('Pods', 2)] }, 2, 3, undefined, 4],
    ['a percentage, rounded up', { policies: [policy('Percent', 50)] }, 3, 3, undefined, 5],
    [
      'the most permissive policy',
      { policies: [policy('Pods', 1), policy('Percent', 100)] },
      3,
      3,
      undefined,
      6,
    ],
    [
      'the strictest policy if selectPolicy is Min',
      { selectPolicy: 'Min', policies: [policy('Pods', 1), policy('Percent', 100)] },
      3,
      3,
      undefined,
      4,
    ],
    [
      'nothing if selectPolicy is Disabled',
      { selectPolicy: 'Disabled', policies: [policy('Pods', 9)] },
      3,
      3,
      undefined,
      3,
    ],
    [
      'the rest of the allowance after a change within the period',
      { policies: [policy('Pods', 4)] },
      5,
      3,
      change(30, 2, 5),
      6,
    ],
    [
      'the full allowance after a change before the period',
      { policies: [policy('Pods', 4)] },
      5,
      3,
      change(61, 2, 5),
      9,
    ],
  ])('scales up by %s', (_, scaleUp, current, cpu, history, expected) => {
    const brokers = withCpu(...Array<number>(current).fill(cpu));
    const behavior = { ...spec, scaleUp: { stabilizationWindowSeconds: 0, ...scaleUp } };
    expect(decide({ spec: behavior, current, brokers, ...(history && { history }) }).replicas).toBe(expected);
  });

  test.each<[string, object, number, ScalingStatus | undefined, number]>([
    ['a number of pods', { policies: [policy('Pods', 2)] }, 6, undefined, 4],
    ['a percentage', { policies: [policy('Percent', 50)] }, 6, undefined, 3],
    ['the most permissive policy', { policies: [policy('Pods', 1), policy('Percent', 50)] }, 6, undefined, 3],
    [
      'the strictest policy if selectPolicy is Min',
      { selectPolicy: 'Min', policies: [policy('Pods', 1), policy('Percent', 50)] },
      6,
      undefined,
      5,
    ],
    [
      'nothing if selectPolicy is Disabled',
      { selectPolicy: 'Disabled', policies: [policy('Pods', 9)] },
      6,
      undefined,
      6,
    ],
    [
      'the rest of the allowance after a change within the period',
      { policies: [policy('Pods', 2)] },
      5,
      change(30, 6, 5),
      4,
    ],
    [
      'the full allowance after a change before the period',
      { policies: [policy('Pods', 2)] },
      5,
      change(61, 6, 5),
      3,
    ],
  ])('scales down by %s', (_, scaleDown, current, history, expected) => {
    const behavior = { ...spec, scaleDown: { stabilizationWindowSeconds: 0, ...scaleDown } };
    const brokers = withCpu(...Array<number>(current).fill(0.01));
    expect(decide({ spec: behavior, current, brokers, ...(history && { history }) }).replicas).toBe(expected);
  });

  test('ignores history entries dated in the future', () => {
    const time = (minutes: number): string => formatTime(START + minutes * 60_000);
    const history = {
      recommended: 4,
      reason: '',
      recommendations: [
        { time: time(50), replicas: 2 },
        { time: time(55), replicas: 4 },
      ],
      changes: [{ time: time(55), from: 2, to: 4, reason: '' }],
    };
    const behavior = autoscaling({}).scaleUp;
    const decision = decide({
      spec: { ...spec, scaleUp: behavior },
      current: 4,
      brokers: withCpu(1, 1, 1, 1),
      history,
    });
    expect(decision).toMatchObject({ replicas: 8, history: { changes: [{ from: 4, to: 8 }] } });
  });

  test('treats a report as stale if the clock was set back after it', () => {
    const [first, ...others] = withCpu(0.1, 0.1, 0.1);
    const brokers = [{ ...first!, receivedAt: START + 3_600_000 }, ...others];
    expect(decide({ spec, current: 3, brokers })).toMatchObject({ replicas: 3, limit: 'stale' });
  });

  test('updates the history when the first metrics arrive', () => {
    const [broker] = withCpu(0.5);
    const spec = { targets: only({ cpuPercent: 50 }) };
    const { history } = decide({ spec, current: 1, brokers: [{ ...broker!, document: undefined }] });
    expect(history.reason).toContain('no broker has reported its load');
    expect(decide({ spec, current: 1, brokers: [broker!], history }).history.reason).toContain('0.50 cores');
  });

  test('shows the current load although the recommendation stays, and ignores noise', () => {
    const { history } = decide({ current: 1, brokers: withCpu(0.02) });
    expect(decide({ current: 1, brokers: withCpu(0.04), history }).history).toBe(history);
    const busy = decide({ current: 1, brokers: withCpu(0.6), history }).history;
    expect(busy.reason).toBe('stays at 1: each broker has 0.60 cores of CPU, target 0.70 cores');
    expect(busy.metrics).toContainEqual(expect.objectContaining({ name: 'cpu', current: '0.60 cores' }));
    expect(busy.recommendations).toEqual(history.recommendations);
    for (const cpu of [0.55, 0.65])
      expect(decide({ current: 1, brokers: withCpu(cpu), history: busy }).history).toBe(busy);
  });

  test('keeps the reason for a finished change only in the list of changes', () => {
    const { history } = decide({ spec, current: 1, brokers: withCpu(1) });
    expect(decide({ spec, current: 2, brokers: withCpu(0.5, 0.5), history }).history).toMatchObject({
      reason: expect.stringMatching(/^stays at 2: .* 0.50 cores/),
      changes: [{ reason: expect.stringMatching(/^1 → 2: .* 1.00 cores/) }],
    });
  });

  test('keeps the same history while nothing changes, so that no status is written', () => {
    const brokers = withCpu(0.5, 0.5, 0.5);
    const first = decide({ spec, current: 3, brokers });
    const later = decide({
      spec,
      current: 3,
      brokers: brokers.map((broker) => ({ ...broker, receivedAt: START + 3_600_000 })),
      now: START + 3_600_000,
      history: first.history,
    });
    expect(later.history).toBe(first.history);
  });
});

describe('for any input', () => {
  const broker = fc.record({
    cpu: fc.double({ min: 0, max: 2, noNaN: true }),
    activeAgents: fc.nat(50_000),
    memory: fc.integer({ min: 50, max: 900 }).map((mib) => mib * 2 ** 20),
    kind: fc.constantFrom('ready', 'ready', 'ready', 'missing', 'stale'),
  });
  const arbitraryInput = fc.record({
    brokers: fc.array(broker, { minLength: 1, maxLength: 12 }),
    loads: fc.array(fc.nat(80_000), { minLength: SHARDS, maxLength: SHARDS }),
    current: fc.integer({ min: 1, max: 14 }),
    min: fc.integer({ min: 1, max: 4 }),
    max: fc.integer({ min: 4, max: 16 }),
  });
  const input = ({
    brokers,
    loads,
    current,
    min,
    max,
  }: typeof arbitraryInput extends fc.Arbitrary<infer T> ? T : never): ScaleInput => ({
    now: START,
    spec: autoscaling({}),
    pool: { minReplicas: min, maxReplicas: max, shards: SHARDS, cpuCores: 0.5 },
    current,
    brokers: brokers.map(({ kind, ...figures }, index) => {
      const pod = `hub-default-${index}`;
      if (kind === 'missing') return { pod, ready: false };
      const shards = loads.flatMap((load, number) =>
        number % brokers.length === index ? [shard(number, load)] : [],
      );
      const receivedAt = kind === 'stale' ? START - 600_000 : START;
      return { pod, ready: true, document: capacity(pod, { ...figures, shards }), receivedAt };
    }),
    history: undefined,
  });

  test('the replica count is within the bounds, and has a reason', () => {
    fc.assert(
      fc.property(arbitraryInput, (given) => {
        const { replicas, reason } = decideScale(input(given));
        expect(replicas).toBeGreaterThanOrEqual(given.min);
        expect(replicas).toBeLessThanOrEqual(given.max);
        expect(reason).not.toBe('');
      }),
    );
  });

  test('there is no scale-down while a report is stale', () => {
    fc.assert(
      fc.property(arbitraryInput, (given) => {
        const asked = input(given);
        const decision = decideScale(asked);
        const bounded = Math.min(asked.current, given.max);
        if (decision.stale.length > 0) expect(decision.replicas).toBeGreaterThanOrEqual(bounded);
      }),
    );
  });

  test('more load never recommends fewer brokers', () => {
    fc.assert(
      fc.property(arbitraryInput, fc.double({ min: 1, max: 5, noNaN: true }), (given, factor) => {
        const spec = autoscaling({ targets: only({ cpuPercent: 70, agents: 10_000 }) });
        const more = given.brokers.map((each) => ({
          ...each,
          cpu: each.cpu * factor,
          activeAgents: Math.ceil(each.activeAgents * factor),
        }));
        const before = decideScale({ ...input(given), spec });
        const after = decideScale({ ...input({ ...given, brokers: more }), spec });
        // No brokers are added for a hot shard, so a shard that becomes hot may end a scale-up.
        const atMost = after.hot.length > before.hot.length ? given.current : Infinity;
        expect(after.recommended).toBeGreaterThanOrEqual(Math.min(before.recommended, atMost));
      }),
    );
  });

  test('the history converges when decisions are repeated', () => {
    fc.assert(
      fc.property(arbitraryInput, (given) => {
        const first = decideScale(input(given));
        const again = { ...input(given), current: first.replicas, history: first.history };
        const second = decideScale(again);
        const third = decideScale({ ...again, current: second.replicas, history: second.history });
        expect(third.history).toBe(
          decideScale({ ...again, current: third.replicas, history: third.history }).history,
        );
      }),
    );
  });
});
