/** Decides what a model call adds to the task's output. */
import { shared } from '../../brand.ts';
import { OUTPUT_HEADER, PARTS } from '../../chat/parts/output.ts';
import type { Job } from '../../job.ts';
import type { Output } from '../options.ts';
import type { Agent } from '../steps.ts';
import { runningTool } from '../tool-step.ts';
import type { StreamRelay } from './stream-relay.ts';

/** The jobs whose handlers give their own UI message stream. */
export const relays = shared('relays', () => new WeakMap<Job, StreamRelay>());

/** The output of a model call that the caller makes. */
export function outputOf({ job, options: { output } }: Agent): Output {
  if (output !== undefined) return output;
  if (relays.has(job) || runningTool.getStore()?.context === job) return 'none';
  return job.task!.headers[OUTPUT_HEADER] === PARTS ? 'parts' : 'text';
}
