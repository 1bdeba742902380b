import { manyAgents } from '../capacity/agents.ts';
import { backlog } from '../capacity/backlog.ts';
import { measureParts } from '../part.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';

/** Measures how many agents and tasks fit into the memory of one broker. */
export function capacity(rig: Rig): Promise<Report> {
  return measureParts(rig, { agents: manyAgents, backlog });
}
