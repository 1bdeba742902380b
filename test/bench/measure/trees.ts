import { measureParts } from '../part.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import { cancellation } from '../trees/cancellation.ts';
import { onFileLog, onThreeReplicas } from '../trees/overhead.ts';

/** Measures what a sub-task costs, and how long the cancellation of a tree takes. */
export function trees(rig: Rig): Promise<Report> {
  return measureParts(rig, { 'file-log': onFileLog, replicas: onThreeReplicas, cancellation });
}
