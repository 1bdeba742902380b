import { describe, expect, test } from '@jest/globals';
import { findCpuCgroup } from '../../bench/scale-out/cpu-limits.ts';
import { reportOf } from '../../bench/scale-out/page.ts';
import type { Row } from '../../bench/scale-out/rows.ts';
import type { Sample } from '../../bench/scale-out/samples.ts';
import { figuresOf } from '../../bench/scale-out/samples.ts';

const V1 = [
  '30 25 0:26 / /sys/fs/cgroup/cpuset rw - cgroup cgroup rw,cpuset',
  '31 25 0:27 / /sys/fs/cgroup/cpu,cpuacct rw shared:9 - cgroup cgroup rw,cpu,cpuacct',
  '32 25 0:28 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw',
].join('\n');
const V2 = '30 25 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw,nsdelegate';
const CONTAINER = '31 25 0:27 /docker/a1 /sys/fs/cgroup/cpu ro - cgroup cgroup rw,cpu';

test.each([
  [
    'version 1 beside version 2',
    '3:cpuset:/x\n2:cpu,cpuacct:/a\n0::/b\n',
    V1,
    { version: 1, path: '/sys/fs/cgroup/cpu,cpuacct/a' },
  ],
  ['version 2', '0::/user.slice/a.scope\n', V2, { version: 2, path: '/sys/fs/cgroup/user.slice/a.scope' }],
  [
    'a container that sees its own part',
    '1:cpu:/docker/a1\n',
    CONTAINER,
    { version: 1, path: '/sys/fs/cgroup/cpu' },
  ],
  ['a hierarchy that is not mounted', '1:cpu:/\n', V2, undefined],
  ['a system without cgroups', '', '', undefined],
])('the cgroup for CPU limits is found with %s', (_name, cgroups, mounts, expected) => {
  expect(findCpuCgroup(cgroups, mounts)).toEqual(expected);
});

describe('the figures of an interval', () => {
  const samples = [sample(1000, [[0, 1], [2]]), sample(2000, [[0], [1, 2]]), sample(3000, [[0, 1], [2]])];

  test('count the part of each operation that lies in the interval', () => {
    const operations = [
      [0, 900],
      [0, 2000],
      [2000, 2500],
      [0, 4000],
      [3000, 3500],
    ].map(([fromMs, toMs]) => ({ fromMs: fromMs!, toMs: toMs! }));
    expect(figuresOf(samples, operations, 0.2)).toMatchObject({
      perSecond: 1,
      busy: [0.5, 0.5],
      brokersUs: 200_000,
      idle: 0.25,
    });
  });

  test('count a shard that moves away and back as two moves', () => {
    expect(figuresOf(samples, [], 0.2).moves).toBe(2);
  });
});

describe('the report', () => {
  const method = { rounds: 3, compileMs: 0, warmMs: 0, settleMs: 0, rebalanceMs: 0, measureMs: 0 };
  const resultsOf = (rows: Row[]): string[] => reportOf(rows, method, 0.2).results.map(({ value }) => value);

  test('compares runs of the same round, and omits goals that were not measured', () => {
    const rows = [
      row('requests', 1, [100, 200, 400]),
      row('requests', 4, [350, 500, 1240]),
      row('ingress', 4, [200, 400, 800]),
    ];
    expect(resultsOf(rows)).toEqual([
      '3.10 × (2.5 – 3.5); goal ≥ 3: met',
      '2.00 × (2 – 2); goal ≥ 2.4: missed',
      '25 %',
    ]);
  });

  test('names the rows whose load has saturated no broker', () => {
    expect(resultsOf([row('turns', 2, [10], 0.25, [0.5, 0.8])])).toContain('agent turns on 2');
  });

  test('says if the machine was too busy', () => {
    expect(resultsOf([row('turns', 6, [10], 0.1)])).toEqual([expect.stringMatching(/^10 %; below 20 %/)]);
  });
});

/** Each broker uses a tenth of a core. */
function sample(atMs: number, shardsByBroker: number[][]): Sample {
  return {
    atMs,
    brokers: shardsByBroker.map((shards) => ({ shards, sessions: 0, warnings: [], cpuUs: atMs * 100 })),
    natsCpuUs: 0,
    clientsCpuUs: 0,
    probe: { loops: atMs, cpuUs: atMs },
    machine: { all: atMs, idle: atMs / 4 },
  };
}

function row(scenario: Row['scenario'], brokers: number, rates: number[], idle = 0.25, busy = [1]): Row {
  const figures = figuresOf([sample(0, [[0]]), sample(1000, [[0]])], [{ fromMs: 0, toMs: 1 }], 0.2);
  return {
    scenario,
    brokers,
    limit: 0.2,
    runs: rates.map((perSecond) => ({ ...figures, perSecond, idle, busy })),
  };
}
