import { describe, expect, test } from '@jest/globals';
import { findCpuCgroup } from '../../bench/scale-out/cpu-limits.ts';
import { reportOf } from '../../bench/scale-out/page.ts';
import type { Row } from '../../bench/scale-out/rows.ts';
import { LIMIT } from '../../bench/scale-out/rows.ts';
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

test('the figures of an interval divide the CPU time by the operations and by the limit', () => {
  expect(figuresOf([sample(1000), sample(3000)], { operations: 2, p50: 5, p99: 9 }, 0.2)).toMatchObject({
    perSecond: 1,
    busy: [0.5, 0.5],
    brokersUs: 200_000,
    idle: 0.25,
  });
});

describe('the report', () => {
  const method = {
    quick: false,
    compileMs: { requests: 0, turns: 0, 'keyed-turns': 0 },
    phases: { rampMs: 0, warmMs: 0, measureMs: 0 },
    confirmMs: 0,
    perDoubling: 1,
  };
  const resultsOf = (rows: Row[]): string[] =>
    reportOf(rows, method).results.map(({ name, value }) => `${name}: ${value}`);

  test('compares a cluster with one broker of the same round and the same limit', () => {
    const wholeCore = { ...row(1, [900, 900, 900]), limit: 1 };
    const rows = [wholeCore, row(1, [100, 200, 400]), row(4, [350, 500, 1240])];
    const turns = reportOf(rows, method).tables[0]!;
    const column = turns.columns.indexOf('× one broker');
    expect(turns.rows.map((cells) => cells[column])).toEqual(['–', '3.1 (2.5 – 3.5)']);
  });

  test('compares turns with a serial key only with each other', () => {
    const keyed = [row(1, [50]), row(2, [90])].map((each): Row => ({ ...each, workload: 'keyed-turns' }));
    const { columns, rows } = reportOf([row(1, [100]), ...keyed], method).tables[1]!;
    expect(rows.map((cells) => cells[columns.indexOf('× one broker')])).toEqual(['–', '1.8']);
  });

  test('names the rows whose load has saturated no broker', () => {
    expect(resultsOf([row(2, [10], 0.25, [0.5, 0.8])])).toEqual([expect.stringMatching(/busy: turns on 2$/)]);
  });

  test('names the rows in which the machine was too busy', () => {
    expect(resultsOf([row(4, [10], 0.1)])).toEqual([expect.stringMatching(/idle: turns on 4$/)]);
  });
});

/** Each of two brokers uses a tenth of a core. */
function sample(atMs: number): Sample {
  return {
    atMs,
    brokersCpuUs: [atMs * 100, atMs * 100],
    natsCpuUs: 0,
    clientsCpuUs: 0,
    machine: { all: atMs, idle: atMs / 4 },
  };
}

function row(brokers: number, rates: number[], idle = 0.25, busy = [1]): Row {
  const figures = figuresOf([sample(0), sample(1000)], { operations: 1, p50: 1, p99: 1 }, LIMIT);
  const runs = rates.map((perSecond) => ({ ...figures, users: 1, warnings: [], perSecond, idle, busy }));
  return { workload: 'turns', brokers, replicas: 1, limit: LIMIT, runs };
}
