import type { BaselineRow } from '../baseline/row.ts';
import { withVersion } from '../versions.ts';
import { runFleet } from './agents.ts';
import { programOf } from './build.ts';
import { agentsOf, loadsOf, MEASURE_MS, shortened, STEADY_RATE, usageOf } from './loads.ts';

/** The row of `make bench-baseline`. Each version runs with its own Go SDK. */
export const MANY_AGENTS_ROW: BaselineRow = {
  figures: ['requests/s', 'broker CPU, µs/request', `broker cores at ${STEADY_RATE} requests/s`],
  async measure(rig, version) {
    const program = await programOf(rig.folder, version);
    const agents = agentsOf(rig);
    const { saturation, steady } = shortened(rig, loadsOf(agents, MEASURE_MS));
    const figures = await withVersion(rig, version, {}, (port, { daemon }) =>
      runFleet(
        program,
        { system: 'agenthub', addresses: [`127.0.0.1:${port}`], agents, loads: { saturation, steady } },
        usageOf([daemon]),
      ),
    );
    return [figures.saturation.perSecond, figures.saturation.cpuUs!, figures.steady.cores];
  },
};
