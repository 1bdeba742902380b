import { measureParts } from '../part.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import { againstDbos } from '../steps/against-dbos.ts';
import { subtasks } from '../steps/subtasks.ts';

/** Measures durable steps against DBOS, and sub-tasks against plain requests. */
export function steps(rig: Rig): Promise<Report> {
  return measureParts(rig, { dbos: againstDbos, subtasks });
}
