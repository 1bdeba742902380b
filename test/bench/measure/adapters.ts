import { growth } from '../adapters/growth.ts';
import { overhead } from '../adapters/overhead.ts';
import { measureParts } from '../part.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';

/** Measures the CPU time that the framework adapters add, and how it grows with a run. */
export function adapters(rig: Rig): Promise<Report> {
  return measureParts(rig, { overhead, growth });
}
