/** Runs the program's hooks so that each decides only once. */
import { idempotencyKeyOf } from '../steps/step-ids.ts';
import { mayBeRefusal } from './hook-errors.ts';
import type { AgentRun } from './runs.ts';
import { runStatefulStep } from './state.ts';
import { errorOf, recordOf } from './steps.ts';
import { fromStored, toStored } from './stored-values.ts';
import { runAsTool } from './tool-step.ts';

/**
 * Runs a function of the program as a step.
 *
 * @param mayRunAgain whether later runs call a function again that has changed an undeclared context. Its recorded result stands.
 */
export async function decide<T>(
  run: Pick<AgentRun, 'agent' | 'contexts'>,
  name: string,
  key: string,
  decision: () => T | PromiseLike<T>,
  mayRunAgain = false,
): Promise<T> {
  const { job } = run.agent;
  const id = job.scope.ids.peekStep(name, key);
  const ownNotes: { runsAgain?: boolean } = {};
  // Outside its step, the function would repeat its inner calls and its output.
  const onUndeclared = (): boolean => (ownNotes.runsAgain = !job.scope.scheduler && !job.scope.hasOutput);
  const { value, failure, notes, isLive } = await runStatefulStep(
    run,
    {
      name,
      key,
      body: async (step) => toStored(await runAsTool(job, step, decision)),
      isOfHook: () => true,
      notes: () => ownNotes,
    },
    mayRunAgain ? onUndeclared : undefined,
  );
  if (notes.runsAgain && !isLive) {
    const idempotencyKey = idempotencyKeyOf(job.currentRun.host.origin, id);
    try {
      await runAsTool(job, { idempotencyKey, attempt: 1, isLastAttempt: true, signal: job.signal }, decision);
    } catch (error) {
      // The AI SDK would send the error to the model, and continue without the context.
      if (!failure) job.currentRun.fail(error);
    }
  }
  if (failure) throw errorOf(failure);
  return fromStored(value) as T;
}

/** Calls a function that runs in every run. Only its final error needs a step, so that no later run passes. */
export async function guarded<T>(
  run: AgentRun,
  name: string,
  turn: number,
  hook: () => T | PromiseLike<T>,
): Promise<T> {
  const { agent } = run;
  const key = run.keyOf(String(turn));
  let result: T;
  try {
    result = await hook();
  } catch (error) {
    if (!mayBeRefusal(agent.job, error)) throw error;
    return refuseRun(run, name, key, error);
  }
  return recordOf(agent.job, name, key) ? refuseRun(run, name, key) : result;
}

async function refuseRun(run: AgentRun, name: string, key: string, thrown?: unknown): Promise<never> {
  try {
    return await decide<never>(run, name, key, () => {
      throw thrown;
    });
  } catch (error) {
    run.noteFailure(error);
    throw error;
  }
}
