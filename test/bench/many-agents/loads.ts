import type { Daemon } from '../compare/daemon.ts';
import type { Rig } from '../rig.ts';
import type { Load, Servers } from './agents.ts';

/** The rates of the open loops, in requests a second. On three replicas, the higher one nearly fills two cores. */
export const LIGHT_RATE = 100;
export const STEADY_RATE = 500;

/** The time of a slow handler, and the requests that each agent then has in flight. */
export const SLOW = { workMs: 1000, inFlightPerAgent: 6 } as const;

/** Two periods of the agents' heartbeats. */
export const MEASURE_MS = 6000;

const QUICK = { rampMs: 100, warmMs: 100, measureMs: 1000 };

/** The loads that the systems are compared with. */
export type LoadName = 'saturation' | 'light' | 'steady' | 'slow';

/** The number of agents. */
export function agentsOf({ quick }: Pick<Rig, 'quick'>): number {
  return quick ? 20 : 1000;
}

/** The loads, in their order. The first also warms up the server, which settles during the warm-up of the second. */
export function loadsOf(agents: number, saturationMs: number): Record<LoadName, Load> {
  return {
    saturation: { inFlight: agents, rampMs: 1000, warmMs: 12_000, measureMs: saturationMs },
    light: { perSecond: LIGHT_RATE, rampMs: 0, warmMs: 4000, measureMs: 4000 },
    steady: { perSecond: STEADY_RATE, rampMs: 0, warmMs: 2000, measureMs: MEASURE_MS },
    slow: {
      inFlight: agents * SLOW.inFlightPerAgent,
      workMs: SLOW.workMs,
      rampMs: 2000,
      warmMs: 2000,
      measureMs: MEASURE_MS,
    },
  };
}

/** The loads, which a quick run shortens. */
export function shortened<Name extends string>(
  { quick }: Pick<Rig, 'quick'>,
  loads: Readonly<Record<Name, Load>>,
): Readonly<Record<Name, Load>> {
  if (!quick) return loads;
  const short = Object.entries<Load>(loads).map(([name, load]) => [
    name,
    { ...load, ...QUICK, measureMs: QUICK.measureMs + (load.workMs ?? 0) },
  ]);
  return Object.fromEntries(short) as Record<Name, Load>;
}

/** The usage of these servers together. */
export function usageOf(daemons: readonly Daemon[]): Servers {
  return {
    cpuUs: () => daemons.reduce((sum, daemon) => sum + daemon.usage().cpuUs, 0),
    rssMib: () => daemons.reduce((sum, daemon) => sum + daemon.rssMib(), 0),
  };
}
