import { measureParts } from '../part.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import { history } from '../throughput/history.ts';
import { smallTasks } from '../throughput/small-tasks.ts';
import { unary } from '../throughput/unary.ts';

/** Measures small tasks against other queues, unary publishes, and the cost of the history. */
export function throughput(rig: Rig): Promise<Report> {
  return measureParts(rig, { 'small-tasks': smallTasks, unary, history });
}
