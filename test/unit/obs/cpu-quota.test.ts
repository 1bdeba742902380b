import { expect, test } from '@jest/globals';
import { CpuQuota } from '../../../src/obs/cpu-quota.ts';
import { VirtualClock } from '../../support/clock.ts';

const V2 = '30 25 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw';
const CPUSET = '39 36 0:35 / /cg/cpuset rw - cgroup cgroup rw,cpuset';
const v1 = (root: string): string => `37 36 0:33 ${root} /cg/cpu rw - cgroup cgroup rw,cpu,cpuacct`;
const v1Quota = (folder: string, quota: number) => ({
  [`${folder}/cpu.cfs_quota_us`]: `${quota}\n`,
  [`${folder}/cpu.cfs_period_us`]: '100000\n',
});

function quotaOf(files: Record<string, string>, clock = new VirtualClock()): CpuQuota {
  return new CpuQuota(clock, (path) => files[path] ?? '');
}

test.each([
  ['cgroup v2 in a container', V2, '0::/', { '/cg/cpu.max': '50000 100000\n' }, 0.5],
  ['cgroup v2 without a quota', V2, '0::/a', { '/cg/a/cpu.max': 'max 100000\n' }, Infinity],
  [
    'a lower quota of a parent',
    V2,
    '0::/a/b',
    { '/cg/a/cpu.max': '20 100', '/cg/a/b/cpu.max': '300 100' },
    0.2,
  ],
  [
    'cgroup v1 beside v2',
    [V2, CPUSET, v1('/')].join('\n'),
    '3:cpuset:/other\n2:cpu,cpuacct:/a\n0::/',
    { ...v1Quota('/cg/cpu', -1), ...v1Quota('/cg/cpu/a', 15_000) },
    0.15,
  ],
  ['cgroup v1 in a container', v1('/pods/p'), '2:cpu,cpuacct:/pods/p', v1Quota('/cg/cpu', 200_000), 2],
  ['a system without cgroups', '', '', {}, Infinity],
])('the CPU quota of %s', (_, mountinfo, cgroup, files, cores) => {
  const proc = { '/proc/self/mountinfo': mountinfo, '/proc/self/cgroup': `${cgroup}\n` };
  expect(quotaOf({ ...proc, ...files }).cores()).toBe(cores);
});

test('the CPU quota follows a process into another cgroup', () => {
  const clock = new VirtualClock();
  const files = { '/proc/self/mountinfo': V2, '/proc/self/cgroup': '0::/\n', '/cg/a/cpu.max': '25 100' };
  const quota = quotaOf(files, clock);
  expect(quota.cores()).toBe(Infinity);
  files['/proc/self/cgroup'] = '0::/a\n';
  clock.advance(2000);
  expect(quota.cores()).toBe(0.25);
});

test('the last CPU quota stands while no file descriptor is free', () => {
  const clock = new VirtualClock();
  const files = { '/proc/self/mountinfo': V2, '/proc/self/cgroup': '0::/\n', '/cg/cpu.max': '25 100' };
  let isExhausted = true;
  const quota = new CpuQuota(clock, (path) => {
    if (isExhausted) throw new Error('EMFILE');
    return files[path] ?? '';
  });
  const cores = [true, false, true].map((value) => {
    isExhausted = value;
    clock.advance(2000);
    return quota.cores();
  });
  expect(cores).toEqual([Infinity, 0.25, 0.25]);
});
