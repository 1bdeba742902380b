/** Repeats the end of a run that the program has aborted. */
import { sleep } from '../../std/clock.ts';
import { systemClock } from '../../std/system.ts';
import type { Job } from '../job.ts';
import { relays } from './output/mode.ts';
import type { AgentRun } from './runs.ts';
import { warn } from './steps.ts';
import { isObject } from './stored-values.ts';

const MARGIN_MS = 1_000;

/**
 * Whether a timeout has aborted the signal, as opposed to a decision of the program. In `uiStreamHandler`, a timeout is such
 * a decision, because the page gets its `abort` chunk.
 */
export function hasTimedOut(job: Job, { reason }: AbortSignal): boolean {
  return !relays.has(job) && isObject(reason) && reason['name'] === 'TimeoutError';
}

/**
 * Only the program can make the AI SDK end a stream as aborted, so it gets the time of the aborted step again.
 *
 * @throws the reason of the signal, or else another `AbortError`.
 */
export async function repeatAbort(run: AgentRun, durationMs: number, signal: AbortSignal): Promise<never> {
  if (run.isStreamed) await sleep(systemClock, durationMs + MARGIN_MS, signal);
  signal.throwIfAborted();
  warn(
    run.agent.job,
    'an earlier run has aborted an agent, but this run has not; end the agent with stopWhen, or run it inside a step',
    'changed',
  );
  throw new DOMException('an earlier run has aborted this agent', 'AbortError');
}
