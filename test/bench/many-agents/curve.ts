import { agentHub, withServers } from '../compare/servers.ts';
import type { Rig } from '../rig.ts';
import type { Figures, Load } from './agents.ts';
import { runFleet } from './agents.ts';
import { programOf } from './build.ts';
import { agentsOf, MEASURE_MS, shortened, usageOf } from './loads.ts';

/** The rates of the open loops, in requests a second. They fall, so that the first compiles the code for all. */
const RATES = [1000, 500, 100, 10];
const QUICK_RATES = [100];

/** The large fleet is so many times the usual one. */
const LARGE_FLEET = 4;

const IDLE: Load = { rampMs: 0, warmMs: 3000, measureMs: MEASURE_MS };

/** The usage of one broker under one load, without that of NATS. */
export interface Point extends Figures {
  /** The connected agents. */
  readonly agents: number;
  /** The requests a second that the agents send. `perSecond` is the answered rate. */
  readonly offered: number | 'saturation';
}

/** Measures a broker on one NATS server at each point once, and returns the points in the order of their load. */
export async function measureCurve(rig: Rig): Promise<Point[]> {
  const program = await programOf(rig.folder);
  const agents = agentsOf(rig);
  const onNewBroker = (fleets: readonly (readonly [number, readonly Load[]])[]): Promise<Point[]> =>
    withServers(rig.folder, agentHub({}, 1), async ({ daemons: [broker] }) => {
      const points: Point[] = [];
      for (const [count, list] of fleets) {
        rig.showProgress(`curve: ${count} agents`);
        const loads = shortened(rig, Object.fromEntries(list.map((load, index) => [`load ${index}`, load])));
        const addresses = [`127.0.0.1:${broker.options.port}`];
        const fleet = { system: 'agenthub', addresses, agents: count, loads } as const;
        const measured = Object.values(await runFleet(program, fleet, usageOf([broker])));
        points.push(
          ...list.map((load, at) => ({ agents: count, offered: offeredBy(load), ...measured[at]! })),
        );
      }
      return points;
    });
  const open = (rig.quick ? QUICK_RATES : RATES).map((perSecond, index): Load => ({
    ...IDLE,
    perSecond,
    warmMs: index === 0 ? 10_000 : 2000,
  }));
  const points = [
    ...(await onNewBroker([
      [0, [IDLE]],
      [agents, [IDLE, ...open, { ...IDLE, inFlight: agents }]],
    ])),
    ...(await onNewBroker([[agents * LARGE_FLEET, [IDLE]]])),
  ];
  const rank = ({ offered }: Point): number => (offered === 'saturation' ? Number.MAX_VALUE : offered);
  return points.toSorted((a, b) => a.agents - b.agents || rank(a) - rank(b));
}

function offeredBy({ inFlight, perSecond = 0 }: Load): Point['offered'] {
  return inFlight === undefined ? perSecond : 'saturation';
}
