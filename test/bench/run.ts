import type { LoadResult } from './load/meter.ts';
import type { Watched } from './watch.ts';
import { watched } from './watch.ts';

/** A run of a contender, with the CPU time of a task (or call) in microseconds. */
export interface Run {
  readonly perSecond: number;
  readonly peerCpuUs: number;
  readonly loadCpuUs: number;
}

/** Runs a load, and measures the CPU time of the server and of the load generator. */
export async function measured<D extends LoadResult>(
  peer: Watched,
  load: () => Promise<D>,
): Promise<{ readonly run: Run; readonly done: D }> {
  const { output: done, cpuUs } = await watched(peer, load);
  const { tasks, ms, loadCpuUs, from, to } = done;
  const run = {
    perSecond: (tasks / ms) * 1000,
    peerCpuUs: cpuUs(from, to) / tasks,
    loadCpuUs: loadCpuUs / tasks,
  };
  return { run, done };
}
