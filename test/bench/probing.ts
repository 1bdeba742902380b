import type { Probed } from './load/probe.ts';
import type { Rig } from './rig.ts';

/** The two ways to measure the latency of requests. */
export interface Probing {
  /** Sends one request after the other, for that many milliseconds. */
  oneAtATime(ms: number): Promise<Probed>;
  /** Sends requests at a fixed interval while `meanwhile` runs, and returns the latencies of its last `lastMs` milliseconds. */
  during(lastMs: number, meanwhile: () => Promise<unknown>): Promise<Probed>;
}

/** Runs `use` with a warm requester and worker, which have a process of their own. */
export function withProbe<T>(rig: Rig, port: number, use: (probe: Probing) => Promise<T>): Promise<T> {
  return rig.load(async (child) => {
    await child.call('openProbe', { port, warmUp: rig.quick ? 200 : 3000 });
    return use({
      oneAtATime: (ms) => child.call('probeOneAtATime', ms),
      async during(lastMs, meanwhile) {
        await child.call('startProbe', undefined);
        await meanwhile();
        return child.call('stopProbe', lastMs);
      },
    });
  });
}
