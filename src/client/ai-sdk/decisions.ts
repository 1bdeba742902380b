/** Records what the program's functions decide about an agent's loop, so that later runs take the same path. */
import { isDeepStrictEqual } from 'node:util';
import type { Output, StopCondition, ToolCallRepairFunction, ToolSet } from 'ai';
import * as ai from 'ai';
import { idempotencyKeyOf } from '../steps/step-ids.ts';
import { hasFinalHooks, mayBeRefusal } from './hook-errors.ts';
import type { AgentRun } from './runs.ts';
import { runStatefulStep } from './state.ts';
import { fingerprintOf } from './state-values.ts';
import { errorOf, recordOf } from './steps.ts';
import { fromStored, isObject, toStored } from './stored-values.ts';
import { runAsTool } from './tool-step.ts';
import type { Turns } from './turns.ts';

type Condition = StopCondition<ToolSet>;
type Repair = ToolCallRepairFunction<ToolSet>;
type Refinements = Readonly<Record<string, ((input: unknown) => unknown) | undefined>>;

/** The settings with such functions, except for approvals and `prepareStep`. */
export interface DecisionSettings {
  readonly stopWhen?: Condition | Condition[];
  readonly output?: Output.Output<unknown>;
  readonly repairToolCall?: Repair;
  readonly experimental_repairToolCall?: Repair;
  readonly experimental_refineToolInput?: Refinements;
}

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
    if (!hasFinalHooks(agent) || !mayBeRefusal(agent, error)) throw error;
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

/** The replacements for those settings. */
export function recordingDecisions(turns: Turns, settings: DecisionSettings): DecisionSettings {
  const {
    stopWhen = [],
    repairToolCall = settings.experimental_repairToolCall,
    experimental_refineToolInput: refinements,
  } = settings;
  const conditions = [stopWhen].flat();
  return {
    ...(!conditions.every(isBuiltIn) && { stopWhen: recordingStop(turns, conditions) }),
    ...(settings.output && { output: recordingOutput(turns, settings.output) }),
    ...(repairToolCall && { repairToolCall: recordingRepair(turns, repairToolCall) }),
    ...(refinements && { experimental_refineToolInput: recordingRefinements(turns, refinements) }),
  };
}

/** These depend only on recorded steps. */
function isBuiltIn(condition: Condition): boolean {
  return [ai.isStepCount(1), ai.hasToolCall(), ai.isLoopFinished()].some(
    (one) => one.toString() === condition.toString(),
  );
}

/** Only a stop needs a step: the next model step shows that the loop has continued. */
function recordingStop(turns: Turns, conditions: readonly Condition[]): Condition {
  const { job } = turns.agent;
  return async (options) => {
    // A condition may count its calls, so it is called in every run.
    const ask = (): Promise<boolean[]> =>
      Promise.all(conditions.map(async (condition) => condition(options)));
    const run = turns.runWithSteps(options.steps);
    if (run === undefined) return (await ask()).some(Boolean);
    const verdicts = await guarded(run, 'stopWhen', options.steps.length, ask);
    const key = run.keyOf(String(options.steps.length));
    const stops =
      recordOf(job, 'stop', key) !== undefined ||
      (verdicts.some(Boolean) && !recordOf(job, ...run.nextModelStep));
    return stops && decide(run, 'stop', key, () => true);
  };
}

/** A schema may add values, such as a random id. An output that only repeats the response needs no step. */
function recordingOutput(turns: Turns, output: Output.Output<unknown>): Output.Output<unknown> {
  const parseCompleteOutput: typeof output.parseCompleteOutput = async (response, context) => {
    const parsed = await output.parseCompleteOutput(response, context);
    const stored = toStored(parsed);
    const { value: json } = await ai.parsePartialJson(response.text);
    const given = [response.text, json, ...(isObject(json) ? Object.values(json) : [])];
    if (given.some((one) => isDeepStrictEqual(one, stored))) return parsed;
    const run = turns.runWithMessages([]);
    const recorded = await decide(run, 'output', run.uniqueKey('output', context.response.id), () => stored);
    return isDeepStrictEqual(recorded, stored) ? parsed : fromStored(recorded);
  };
  return Object.assign(Object.create(output) as typeof output, { parseCompleteOutput });
}

function recordingRepair(turns: Turns, repair: Repair): Repair {
  return (options) => {
    const run = turns.runWithMessages(options.messages);
    return decide(
      run,
      'repair',
      run.uniqueKey('repair', options.toolCall.toolCallId),
      () => repair(options),
      true,
    );
  };
}

/** A refinement gets only the input, so the input identifies its step. */
function recordingRefinements(turns: Turns, refinements: Refinements): Refinements {
  const wrap = (name: string, refine: (input: unknown) => unknown) => (input: unknown) => {
    const run = turns.runWithMessages([]);
    return decide(run, name, run.uniqueKey(name, fingerprintOf(input)), () => refine(input), true);
  };
  return Object.fromEntries(
    Object.entries(refinements).map(([tool, refine]) => [tool, refine && wrap(`refine:${tool}`, refine)]),
  );
}
