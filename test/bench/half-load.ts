import { short } from './figures.ts';
import type { Span } from './load/meter.ts';
import type { Latencies } from './load/open.ts';
import { openLoad } from './load/open.ts';
import { agents, standardShape } from './load/shapes.ts';
import type { Rig } from './rig.ts';

/** The latency at a rate, in tasks per second. */
export interface LatencyAtRate extends Latencies {
  readonly rate: number;
}

/** Saturates the broker at that port, and then measures its latency at half that rate. */
export async function latencyAtHalfLoad(
  rig: Rig,
  port: number,
  span: Span,
  showProgress: Rig['showProgress'],
): Promise<LatencyAtRate> {
  const load = { ...standardShape(agents(16)), ...span, port };
  showProgress('saturated');
  const saturated = await rig.load((child) =>
    child.call('nativeLoad', { ...load, outstanding: 128, first: 1e9 }),
  );
  const rate = (saturated.tasks / saturated.ms) * 500;
  showProgress(`${short(rate)} tasks/s`);
  // When the first sessions of a broker end, V8 discards much of what it has compiled.
  const warmMs = 2 * span.warmMs;
  return { rate, ...(await openLoad({ ...load, warmMs, tasksPerSecond: rate, first: 2e9 })) };
}
