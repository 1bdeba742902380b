import type { Version } from '../../release/versions.ts';
import type { BaselineRow } from '../baseline/row.ts';
import { onReplicas, withThreeNats } from '../nats.ts';
import type { Rig } from '../rig.ts';
import type { Flags } from '../versions.ts';
import { withVersion } from '../versions.ts';
import { runFleet } from './agents.ts';
import { programOf } from './build.ts';
import { agentsOf, LIGHT_RATE, loadsOf, MEASURE_MS, shortened, STEADY_RATE, usageOf } from './loads.ts';

const FIGURES = [
  'requests/s',
  'broker CPU, µs/request',
  'p99 at saturation, ms',
  `p50 at ${LIGHT_RATE} requests/s, ms`,
  `p50 at ${STEADY_RATE} requests/s, ms`,
  `p99 at ${STEADY_RATE} requests/s, ms`,
  `broker cores at ${STEADY_RATE} requests/s`,
];

/** The rows of `make bench-baseline`. Each version runs with its own Go SDK. */
export const MANY_AGENTS_ROWS: Readonly<Record<string, BaselineRow>> = {
  'many-agents': { figures: FIGURES, measure: (rig, version) => measure(rig, version, {}) },
  replicated: {
    figures: FIGURES,
    measure: (rig, version) =>
      withThreeNats((servers) => measure(rig, version, onReplicas(servers)), { folder: rig.folder }),
  },
};

async function measure(rig: Rig, version: Version, flags: Flags): Promise<number[]> {
  const program = await programOf(rig.folder, version);
  const agents = agentsOf(rig);
  const { slow: _, ...loads } = shortened(rig, loadsOf(agents, MEASURE_MS));
  const { saturation, light, steady } = await withVersion(rig, version, flags, (port, { daemon }) =>
    runFleet(
      program,
      { system: 'agenthub', addresses: [`127.0.0.1:${port}`], agents, loads },
      usageOf([daemon]),
    ),
  );
  return [
    saturation.perSecond,
    saturation.cpuUs!,
    saturation.p99Ms!,
    light.p50Ms!,
    steady.p50Ms!,
    steady.p99Ms!,
    steady.cores,
  ];
}
