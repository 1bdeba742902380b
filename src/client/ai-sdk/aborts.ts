/** Repeats the end of a run that the program has aborted. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { sleep } from '../../std/clock.ts';
import { systemClock } from '../../std/system.ts';
import type { Job } from '../job/job.ts';
import type { RecordedStep } from '../steps/journal.ts';
import { relays } from './output/mode.ts';
import { Interruption } from './placeholders.ts';
import type { AgentRun } from './runs.ts';
import { notesOf, recordOf, runStep } from './steps.ts';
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
  throw new DOMException('an earlier run has aborted this agent', 'AbortError');
}

/** The error of a model's step that a timeout of the program has aborted. */
export function recordedTimeout(job: Job, record: RecordedStep): Error | undefined {
  const { type, message } = record.error ?? {};
  if (type !== 'TimeoutError' || relays.has(job) || !(notesOf(record) as { isAborted?: boolean }).isAborted)
    return undefined;
  return new DOMException(message, type);
}

/** Runs a tool call. If the agent times out meanwhile, the step `timeout` makes later runs end the agent there too. */
export async function withTimeout(
  run: AgentRun,
  step: string,
  call: () => Promise<unknown>,
): Promise<unknown> {
  const { agent, signal } = run;
  const { job } = agent;
  if (job.beganInVersion1) return call();
  const key = run.keyOf(String(run.modelCalls));
  const [record, own] = [recordOf(job, 'timeout', key), job.currentRun.journal.steps.get(step)];
  const onAbort = AsyncLocalStorage.bind(
    () => signal && hasTimedOut(job, signal) && timeOut(run, key, signal.reason as Error),
  );
  run.toolSteps.add(step);
  if (record) timeOut(run, key, new DOMException((notesOf(record) as Error).message, 'TimeoutError'));
  // A stream has ended without waiting for its tools.
  if (record && run.isStreamed && (own?.number ?? Infinity) > record.number) {
    if (own) call().catch(() => {});
    else job.scope.due?.dropAll(({ id }) => id === step);
    return new Interruption(run.timeout!.error);
  }
  onAbort();
  signal?.addEventListener('abort', onAbort);
  return call().finally(
    () => (signal?.removeEventListener('abort', onAbort), run.isStreamed || run.timeout?.stored),
  );
}

/** The next attempt continues the agent if the timeout has ended the handler, or if no call has followed. */
function timeOut(run: AgentRun, key: string, error: Error): void {
  if (run.timeout) return;
  const { ids, failures } = run.agent.job.scope;
  const step = { id: ids.peekStep('timeout', key), method: 'step', name: 'timeout', key } as const;
  run.toolSteps.add(step.id);
  failures.doubt(step, (thrown) => thrown === error || run.toolSteps.has([...failures.ids].at(-1)!));
  const stored = runStep(run.agent, {
    ...step,
    body: () => Promise.resolve(null),
    notes: () => ({ message: error.message }),
  });
  run.timeout = { error, stored: stored.catch(() => {}) };
}
