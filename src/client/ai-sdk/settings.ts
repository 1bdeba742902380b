import type { LanguageModel, PrepareStepFunction, ToolSet } from 'ai';
import { gateway, simulateStreamingMiddleware, wrapLanguageModel } from 'ai';
import { HubError } from '../../std/errors.ts';
import { invalidField } from '../checks.ts';
import type { TaskContext } from '../job.ts';
import { Job } from '../job.ts';
import { Agent } from './agent.ts';
import type { ToolApproval } from './approvals.ts';
import { askingApproval } from './approvals.ts';
import { recordingMiddleware } from './middleware.ts';
import { recordingTools } from './tools.ts';

/** The settings that the adapter reads or replaces. */
interface Settings {
  readonly id?: string;
  readonly maxRetries?: number;
  readonly tools?: ToolSet;
  readonly toolApproval?: ToolApproval;
  readonly prepareStep?: PrepareStepFunction<ToolSet>;
  readonly prepareCall?: (call: Settings) => Settings | undefined | PromiseLike<Settings | undefined>;
}

/** The default of the AI SDK. */
const MAX_RETRIES = 2;
const UNSUPPORTED = {
  schema: 'replace generateObject and streamObject by generateText or streamText with `output`',
  experimental_steering: 'a later run would lack the steering messages',
  experimental_toolCallers: 'a tool that calls other tools would bypass their approvals',
};

/**
 * Adapts the settings of `ToolLoopAgent`, `generateText` or `streamText` to the handler of a task. Model calls and tool
 * calls become steps, the model's text becomes the task's output, its tokens become the task's cost, and tool approvals
 * become questions.
 *
 * Agents that run concurrently need different values of `id` in their settings.
 *
 * @param context the second argument of the handler
 * @throws HubError `invalid` for a setting that can't be made durable.
 */
export function durable<Given extends { readonly model: LanguageModel }>(
  context: TaskContext,
  settings: Given,
): Given {
  if (!(context instanceof Job)) throw invalidField('context', 'must be the second argument of a handler');
  if (simulateStreamingMiddleware().specificationVersion !== 'v4')
    throw new HubError('precondition', 'durable() needs version 7 of the package "ai"');
  const { id, prepareCall } = settings as Settings;
  const agent = new Agent(context, id);
  if (prepareCall === undefined) return adapted(agent, settings as Settings) as Given;
  // `prepareCall` may replace any other setting.
  return {
    ...settings,
    prepareCall: async (call: Settings) => adapted(agent, (await prepareCall(call)) ?? call),
  };
}

function adapted(agent: Agent, settings: Settings): Settings {
  for (const [name, reason] of Object.entries(UNSUPPORTED)) {
    if (Reflect.get(settings, name) !== undefined) throw invalidField(name, `is not supported: ${reason}`);
  }
  const { tools, toolApproval, prepareStep, maxRetries = MAX_RETRIES } = settings;
  return {
    ...settings,
    ...(tools && {
      tools: recordingTools(agent, tools),
      toolApproval: askingApproval(agent, tools, toolApproval),
    }),
    // The model is wrapped last, because `prepareStep` may replace it.
    async prepareStep(step) {
      const prepared = await prepareStep?.(step);
      const middleware = recordingMiddleware({ agent, maxRetries, number: step.stepNumber });
      const model = wrapLanguageModel({ model: resolved(prepared?.model ?? step.model), middleware });
      return { ...prepared, model };
    },
  };
}

function resolved(model: LanguageModel): Exclude<LanguageModel, string> {
  if (typeof model !== 'string') return model;
  return (globalThis.AI_SDK_DEFAULT_PROVIDER ?? gateway).languageModel(model);
}
