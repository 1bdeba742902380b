import type {
  GenerateTextOnStartCallback,
  GenerateTextOnStepEndCallback,
  LanguageModel,
  OnToolExecutionEndCallback,
  StreamTextOnChunkCallback,
  StreamTextTransform,
  ToolSet,
} from 'ai';
import type { HubError } from '../../std/errors.ts';
import { invalidField } from '../base/checks.ts';
import { TaskSuspended } from '../tasks/failures.ts';
import type { Job } from '../job/job.ts';
import type { TaskContext } from '../job/task-context.ts';
import { checkContext } from '../job/job.ts';
import type { ToolApproval } from './approvals.ts';
import { askingApproval } from './approvals.ts';
import type { DecisionSettings } from './decisions.ts';
import { recordingDecisions } from './decisions.ts';
import type { DurableOptions } from './options.ts';
import { checkOptions } from './options.ts';
import { AgentOutput } from './output/agent-output.ts';
import type { Agent } from './steps.ts';
import { refuse } from './steps.ts';
import { isObject } from './stored-values.ts';
import { endCallbacks, recordingTools } from './tools.ts';
import type { TurnSettings } from './turns.ts';
import { Turns } from './turns.ts';
import { checkTools } from './unrecorded.ts';
import { checkVersion } from './version.ts';

// At import, so that a worker does not start and then fail every task.
checkVersion();

/** The settings that the adapter reads or replaces. */
interface Settings extends Omit<TurnSettings, 'stopWhen'>, DecisionSettings {
  readonly id?: string;
  readonly toolApproval?: ToolApproval;
  readonly onStart?: GenerateTextOnStartCallback;
  readonly experimental_onStart?: GenerateTextOnStartCallback;
  readonly onStepEnd?: GenerateTextOnStepEndCallback;
  readonly onStepFinish?: GenerateTextOnStepEndCallback;
  readonly onToolExecutionEnd?: OnToolExecutionEndCallback<ToolSet>;
  readonly experimental_onToolCallFinish?: OnToolExecutionEndCallback<ToolSet>;
  readonly onStepError?: TurnSettings['onError'];
  readonly experimental_transform?: StreamTextTransform<ToolSet> | StreamTextTransform<ToolSet>[];
  readonly onChunk?: StreamTextOnChunkCallback<ToolSet>;
  readonly prepareCall?: (call: Settings) => Settings | undefined | PromiseLike<Settings | undefined>;
}

const UNSUPPORTED = {
  schema: 'replace generateObject and streamObject by generateText or streamText with `output`',
  experimental_steering: 'a later run would lack the steering messages',
  experimental_toolCallers: 'a tool that calls other tools would bypass their approvals',
};

/**
 * Adapts the settings of `ToolLoopAgent`, `generateText` or `streamText` to the handler of a task. Model calls and tool
 * calls become steps, the model's text becomes the task's output, its tokens become the task's cost, and tool approvals
 * become questions. Any number of runs may use the result at once.
 *
 * @param context the second argument of the handler
 * @throws HubError `invalid` for an invalid option, and for a setting that can't be made durable. The task then fails, even
 * if the handler catches the error.
 */
export function durable<Given extends { readonly model: LanguageModel }>(
  context: TaskContext,
  settings: Given,
  options: DurableOptions = {},
): Given {
  checkContext(context);
  try {
    checkOptions(options);
  } catch (error) {
    refuse(context, error as HubError);
  }
  const { id = '' } = settings as Settings;
  const agent = { job: context, id, options };
  const output = new AgentOutput(agent);
  const given = {
    ...settings,
    ...errorCallbacksOf(context, settings as Settings),
    ...endingTurns(context, settings as Settings, output),
    ...endingToolCalls(settings as Settings),
  };
  const { prepareCall, onError } = given;
  if (prepareCall === undefined) return adapted(agent, given, output) as Given;
  // `prepareCall` may replace any other setting.
  return {
    ...given,
    async prepareCall(call: Settings) {
      const prepared = adapted(agent, { ...((await prepareCall(call)) ?? call), onError }, output);
      return prepared.prepareCall!(prepared);
    },
  };
}

function adapted(agent: Agent, settings: Settings, output: AgentOutput): Settings {
  const { job } = agent;
  for (const [name, reason] of Object.entries(UNSUPPORTED)) {
    if (Reflect.get(settings, name) !== undefined)
      refuse(job, invalidField(name, `is not supported: ${reason}`));
  }
  if (typeof Reflect.get(settings, 'output') === 'string')
    refuse(job, invalidField('output', `is not supported: ${UNSUPPORTED.schema}`));
  const {
    tools,
    toolApproval,
    experimental_transform: transforms,
    onStart = settings.experimental_onStart,
  } = settings;
  const turns = new Turns(agent, settings, output);
  const prepareStep: Settings['prepareStep'] = (step) => turns.prepare(step, false);
  return {
    ...settings,
    ...(tools && {
      tools: recordingTools(turns, tools),
      toolApproval: askingApproval(turns, tools, toolApproval),
    }),
    ...(!job.beganInVersion1 && recordingDecisions(turns, settings)),
    ...((transforms ?? output.needsTap) && {
      experimental_transform: [transforms ?? [], output.transform].flat(),
    }),
    prepareStep,
    // The transform of `agent.stream()` is not among the settings, but `onChunk` follows it.
    prepareCall: (call) =>
      call.prepareStep === prepareStep
        ? { ...call, onChunk: output.tapBefore(call), prepareStep: (step) => turns.prepare(step, true) }
        : call,
    onStart(event) {
      output.tools = event.tools ?? {};
      turns.maxRetries.set(event.messages, event.maxRetries);
      return onStart?.(event);
    },
  };
}

function endingTurns(job: Job, settings: Settings, output: AgentOutput): Settings {
  // A new `onStepEnd` would disable an `onStepFinish` that the program adds later.
  const name = settings.onStepEnd ? 'onStepEnd' : 'onStepFinish';
  const callback: GenerateTextOnStepEndCallback = (step) => {
    checkTools(job, output.tools, step);
    output.turnEnded(step);
    return settings[name]?.(step);
  };
  return { [name]: callback };
}

function endingToolCalls(settings: Settings): Settings {
  const name = settings.onToolExecutionEnd ? 'onToolExecutionEnd' : 'experimental_onToolCallFinish';
  const given = settings[name];
  if (given === undefined) return {};
  const callback: OnToolExecutionEndCallback<ToolSet> = (event) => {
    const input: unknown = event.toolCall.input;
    const result = given(event);
    if (isObject(input)) endCallbacks.set(input, result);
    return result;
  };
  return { [name]: callback };
}

/** A suspension and the abort of the task are no errors of the agent. */
function errorCallbacksOf(job: Job, { onError, onStepError }: Settings): Settings {
  const filtered = (callback: NonNullable<Settings['onError']>) => (event: { error: unknown }) =>
    event.error instanceof TaskSuspended || job.signal.aborted ? undefined : callback(event);
  return {
    ...(onError && { onError: filtered(onError) }),
    ...(onStepError && { onStepError: filtered(onStepError) }),
  };
}
