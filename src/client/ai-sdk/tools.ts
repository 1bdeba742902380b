/** Runs each call of a tool as a step. */
import type { JSONValue, Tool, ToolExecutionOptions, ToolSet } from 'ai';
import { StepError } from '../failures.ts';
import type { RunningStep } from '../steps/context.ts';
import type { Agent } from './agent.ts';
import { fromStored, toStored } from './stored-values.ts';
import { runningTool } from './tool-step.ts';

type Options = ToolExecutionOptions<unknown>;
type ModelOutput = Awaited<ReturnType<NonNullable<Tool['toModelOutput']>>>;

/**
 * The output of a tool whose error must end the agent, such as `RetryLater`. The AI SDK sends every error of `execute` to
 * the model, but an error of `toModelOutput` reaches the handler.
 */
class Interruption {
  readonly error: unknown;

  constructor(error: unknown) {
    this.error = error;
  }
}

/** Wraps the tools that have `execute`. */
export function recordingTools(agent: Agent, tools: ToolSet): ToolSet {
  const wrap = (name: string, tool: Tool): Tool => ({
    ...tool,
    execute: (input: unknown, call: Options) => run(agent, name, tool, input, call),
    toModelOutput(result) {
      if (result.output instanceof Interruption) throw result.output.error;
      return tool.toModelOutput?.(result) ?? defaultModelOutput(result.output);
    },
  });
  return Object.fromEntries(
    Object.entries(tools).map(([name, tool]) => [name, tool.execute ? wrap(name, tool) : tool]),
  );
}

async function run(agent: Agent, name: string, tool: Tool, input: unknown, call: Options): Promise<unknown> {
  const execute = (step: RunningStep, abortSignal: AbortSignal): Promise<unknown> =>
    runningTool.run({ ...step, signal: step.signal, context: agent.job }, async () =>
      toStored(await lastValue(tool.execute!(input, { ...call, abortSignal }))),
    );
  try {
    const stored = await agent.step(`tool:${name}`, call.abortSignal, execute, {
      key: agent.takeKey(call.toolCallId, input),
    });
    return fromStored(stored);
  } catch (error) {
    if (!isForModel(error)) return new Interruption(error);
    // The model reads the name and the message, which must be the same in every run.
    throw Object.assign(new Error(error.message, { cause: error.cause }), { name: error.type });
  }
}

/** A permanent error, such as a spent budget, must end the agent. After a failed sub-task, the model may find another way. */
function isForModel(error: unknown): error is StepError {
  return error instanceof StepError && (!error.permanent || error.type === 'TaskFailedError');
}

/** The output of a generator is the last value that it yields. */
async function lastValue(output: unknown): Promise<unknown> {
  if (typeof output !== 'object' || output === null || !(Symbol.asyncIterator in output)) return output;
  let last: unknown;
  for await (const value of output as AsyncIterable<unknown>) last = value;
  return last;
}

function defaultModelOutput(output: unknown): ModelOutput {
  if (typeof output === 'string') return { type: 'text', value: output };
  return { type: 'json', value: JSON.parse(JSON.stringify(output ?? null)) as JSONValue };
}
