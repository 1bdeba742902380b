/** Records what the program's functions decide about an agent's loop, so that later runs take the same path. */
import { isDeepStrictEqual } from 'node:util';
import type { Output, StopCondition, ToolCallRepairFunction, ToolSet } from 'ai';
import * as ai from 'ai';
import { decide, guarded } from './hook-steps.ts';
import { fingerprintOf } from './state-values.ts';
import { recordOf } from './steps.ts';
import { fromStored, isObject, toStored } from './stored-values.ts';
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
    const results = await guarded(run, 'stopWhen', options.steps.length, ask);
    const key = run.keyOf(String(options.steps.length));
    const stops =
      recordOf(job, 'stop', key) !== undefined ||
      (results.some(Boolean) && !recordOf(job, ...run.nextModelStep));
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
