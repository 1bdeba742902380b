import { short } from './figures.ts';
import type { Span } from './load/meter.ts';
import type { Delays } from './load/open.ts';
import { openLoad } from './load/open.ts';
import { agents, usual } from './load/shapes.ts';
import type { Rig } from './rig.ts';

/** The latency at a rate, in tasks per second. */
export interface DelaysAt extends Delays {
  readonly rate: number;
}

/** Saturates the broker at that port, and then measures its latency at half that rate. */
export async function atHalf(rig: Rig, port: number, span: Span, tell: Rig['tell']): Promise<DelaysAt> {
  const load = { ...usual(agents(16)), ...span, port };
  tell('saturated');
  const most = await rig.load((child) => child.ask('nativeLoad', { ...load, outstanding: 128, first: 1e9 }));
  const rate = (most.tasks / most.ms) * 500;
  tell(`${short(rate)} tasks/s`);
  // When the first sessions of a broker end, V8 discards much of what it has compiled.
  const warmMs = 2 * span.warmMs;
  return { rate, ...(await openLoad({ ...load, warmMs, tasksPerSecond: rate, first: 2e9 })) };
}
