import { measureParts } from '../part.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import { againstDbos } from '../steps/against-dbos.ts';
import { longRuns } from '../steps/long-runs.ts';
import { sleeping } from '../steps/sleeping.ts';

/** Measures durable steps with the Python SDK. */
export function steps(rig: Rig): Promise<Report> {
  return measureParts(rig, {
    dbos: againstDbos,
    'long-runs': longRuns,
    sleeping,
  });
}
