import type { Span } from './load/meter.ts';
import type { OpenLoad } from './load/open.ts';
import { agents, standardShape } from './load/shapes.ts';
import type { Rig } from './rig.ts';

/** Saturates the broker at that port, and returns an open loop with half that rate. */
export async function halfLoadOf(rig: Rig, port: number, span: Span): Promise<OpenLoad> {
  const load = { ...standardShape(agents(16)), ...span, port };
  const { tasks, ms } = await rig.load((child) => child.call('nativeLoad', { ...load, outstanding: 128 }));
  // When the first sessions of a broker end, V8 discards much of what it has compiled.
  return { ...load, warmMs: 1.5 * span.warmMs, tasksPerSecond: (tasks / ms) * 500, first: 1e9 };
}
