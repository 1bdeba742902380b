/** Records what the program's functions decide about an agent's loop, so that later runs take the same path. */
import { isDeepStrictEqual } from 'node:util';
import type { Output, StopCondition, ToolCallRepairFunction, ToolSet } from 'ai';
import * as ai from 'ai';
import { decide, guarded } from './hook-steps.ts';
import { fingerprintOf } from './state-values.ts';
import { recordOf } from './steps.ts';
import { fromStored, isObject, toStored } from './stored-values.ts';
import { inputPatches } from './tool-inputs.ts';
import type { Turns } from './turns.ts';

type Condition = StopCondition<ToolSet>;
type Repair = ToolCallRepairFunction<ToolSet>;
type Refinements = Readonly<Record<string, ((input: unknown) => unknown) | undefined>>;

/** Like the AI SDK. */
const MISMATCH = 'No object generated: response did not match schema.';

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
  const given = [stopWhen].flat();
  // The AI SDK knows its limits of turns by their identity. Any other condition makes it run background tools inline.
  const conditions = given.map((one) => (isLike(ai.hasToolCall(), one) ? ignoringRefusals(turns, one) : one));
  return {
    ...(given.length > 0 && {
      stopWhen: given.every(isBuiltIn) ? conditions : recordingStop(turns, conditions),
    }),
    ...(settings.output && { output: recordingOutput(turns, settings.output) }),
    ...(repairToolCall && { repairToolCall: recordingRepair(turns, repairToolCall) }),
    ...(refinements && { experimental_refineToolInput: recordingRefinements(turns, refinements) }),
  };
}

/** These depend only on recorded steps. */
function isBuiltIn(condition: Condition): boolean {
  return [ai.isStepCount(1), ai.hasToolCall(), ai.isLoopFinished()].some((one) => isLike(one, condition));
}

function isLike(builtIn: Condition, condition: Condition): boolean {
  return builtIn.toString() === condition.toString();
}

/** Without the adapter, the model reads a person's refusal, even if `hasToolCall` names the refused tool. */
function ignoringRefusals(turns: Turns, condition: Condition): Condition {
  const { job } = turns.agent;
  return ({ steps }) => {
    const run = turns.runWithSteps(steps);
    if (!run?.refusals.size) return condition({ steps });
    const refusedAt = Math.max(...run.refusals.values());
    // The journal may show that an earlier run has stopped here, and has continued with the handler.
    const hasStopped =
      !job.currentRun.changes.isKnown(job.scope.ids.peekStep(...run.nextModelStep)) &&
      job.scope.due?.calls.some(({ number, isConcurrent }) => number > refusedAt && !isConcurrent);
    const last = steps.at(-1)!;
    const toolCalls = last.toolCalls.filter(({ input }) => hasStopped || !run.refusals.has(input));
    return condition({ steps: steps.with(-1, { ...last, toolCalls }) });
  };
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
    const { id, timestamp } = context.response;
    const run = turns.runWithMessages([]);
    const verdicts = turns.verdicts.findLast(
      ({ metadata }) => metadata?.id === id && Number(metadata.timestamp) === Number(timestamp),
    );
    const cause = verdicts?.rejectionOf('output');
    let parsed: unknown;
    try {
      parsed = await output.parseCompleteOutput(response, context);
    } catch (error) {
      if (cause) throw error;
      if (verdicts?.isFollowedBy('output', run.nextKeys('output', id, 1)[0]!))
        return fromStored(await decide(run, 'output', run.uniqueKey('output', id), () => undefined));
      verdicts?.reject(
        'output',
        ai.NoObjectGeneratedError.isInstance(error) ? (error.cause ?? error) : error,
      );
      throw error;
    }
    if (cause)
      throw new ai.NoObjectGeneratedError({ ...context, message: MISMATCH, cause, text: response.text });
    const stored = toStored(parsed);
    const { value: json } = await ai.parsePartialJson(response.text);
    const given = [response.text, json, ...(isObject(json) ? Object.values(json) : [])];
    if (given.some((one) => isDeepStrictEqual(one, stored))) return parsed;
    const recorded = await decide(run, 'output', run.uniqueKey('output', id), () => stored);
    return isDeepStrictEqual(recorded, stored) ? parsed : fromStored(recorded);
  };
  return Object.assign(Object.create(output) as typeof output, { parseCompleteOutput });
}

function recordingRepair(turns: Turns, repair: Repair): Repair {
  return async (options) => {
    const run = turns.runWithMessages(options.messages);
    const key = run.uniqueKey('repair', options.toolCall.toolCallId);
    const repaired = await decide(run, 'repair', key, () => repair(options), true);
    if (repaired) turns.verdicts.findLast((one) => one.run === run)?.addRepaired(options.toolCall, repaired);
    return repaired;
  };
}

/** A refinement gets only the input, so the input identifies its step. */
function recordingRefinements(turns: Turns, refinements: Refinements): Refinements {
  const wrap = (name: string, refine: (input: unknown) => unknown) => async (input: unknown) => {
    const run = turns.runWithMessages([]);
    const refined = await decide(
      run,
      name,
      run.uniqueKey(name, fingerprintOf(input)),
      () => refine(input),
      true,
    );
    if (isObject(refined)) inputPatches.set(refined, inputPatches.get(input as object));
    return refined;
  };
  return Object.fromEntries(
    Object.entries(refinements).map(([tool, refine]) => [tool, refine && wrap(`refine:${tool}`, refine)]),
  );
}
