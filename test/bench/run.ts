import type { LoadResult } from './load/meter.ts';

const EVERY_MS = 200;

/** A run of a closed loop. */
export interface Run {
  readonly perSecond: number;
  /** The CPU time per task of the servers, and of the load generator, in microseconds. */
  readonly serversUs: number;
  readonly clientsUs: number;
}

interface Reading {
  /** Unix milliseconds. */
  readonly at: number;
  readonly cpuUs: number;
}

/** Runs a load, and samples the CPU time of its servers, so that the warm-up does not count. */
export async function measured(serversCpuUs: () => number, load: () => Promise<LoadResult>): Promise<Run> {
  const readings: Reading[] = [];
  const read = (): void =>
    void readings.push({ at: performance.timeOrigin + performance.now(), cpuUs: serversCpuUs() });
  read();
  using _timer = setInterval(read, EVERY_MS);
  const { tasks, ms, loadCpuUs, from, to } = await load();
  read();
  return {
    perSecond: (tasks / ms) * 1000,
    serversUs: (cpuAt(readings, to) - cpuAt(readings, from)) / tasks,
    clientsUs: loadCpuUs / tasks,
  };
}

/** The CPU time at a moment, interpolated between two readings. */
function cpuAt(readings: readonly Reading[], moment: number): number {
  const next = readings.find(({ at }) => at >= moment) ?? readings.at(-1)!;
  const last = readings.findLast(({ at }) => at < moment) ?? next;
  const part = next === last ? 0 : (moment - last.at) / (next.at - last.at);
  return last.cpuUs + part * (next.cpuUs - last.cpuUs);
}
