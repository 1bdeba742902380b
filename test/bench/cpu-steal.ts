import { existsSync, readFileSync } from 'node:fs';

/**
 * Starts measuring CPU steal. The returned function gives the share of CPU time that the hypervisor has withheld from this
 * machine since then, or zero if the system does not report it. Such pauses are part of every measured latency.
 */
export function measureCpuSteal(): () => number {
  const before = processorTime();
  return () => {
    const after = processorTime();
    return (after.withheld - before.withheld) / Math.max(1, after.all - before.all);
  };
}

/** The CPU time of all cores, in ticks since the start of the machine: https://man7.org/linux/man-pages/man5/proc_stat.5.html */
export function processorTime(): { readonly all: number; readonly idle: number; readonly withheld: number } {
  if (!existsSync('/proc/stat')) return { all: 0, idle: 0, withheld: 0 };
  const [line = ''] = readFileSync('/proc/stat', 'utf8').split('\n');
  // user, nice, system, idle, iowait, irq, softirq, steal; the guest fields that follow are included in user and nice.
  const times = line.trim().split(/\s+/).slice(1, 9).map(Number);
  const [, , , idle = 0, iowait = 0, , , withheld = 0] = times;
  return { all: times.reduce((sum, time) => sum + time, 0), idle: idle + iowait, withheld };
}
