/** Runs each call of a tool as a step. */
import { types } from 'node:util';
import type { JSONValue, Tool, ToolExecutionOptions, ToolSet } from 'ai';
import { shared } from '../base/brand.ts';
import type { StepError } from '../tasks/failures.ts';
import { lacksBudget, standsFor, unrecordedErrors } from '../tasks/failures.ts';
import type { RunningStep } from '../steps/context.ts';
import { failureOf, typeOf } from '../tasks/handler-error.ts';
import { hasTimedOut, repeatAbort, withTimeout } from './aborts.ts';
import { passingOnAnswerers } from './approvers.ts';
import type { Patch } from './json-patches.ts';
import { callOnError } from './middleware.ts';
import { Interruption } from './placeholders.ts';
import type { AgentRun } from './runs.ts';
import { runStatefulStep } from './state.ts';
import type { Outcome } from './steps.ts';
import { recordOf, refuse } from './steps.ts';
import { fromStored, isObject, toStored } from './stored-values.ts';
import { inputHashes, inputPatches, recordingSchema } from './tool-inputs.ts';
import { runAsTool } from './tool-step.ts';
import type { Turns } from './turns.ts';
import { noteToolCall, recordedTools } from './unrecorded.ts';
import { isWaitTool, recordingWaits } from './wait-tools.ts';

type Options = ToolExecutionOptions<unknown>;
type ModelOutput = Awaited<ReturnType<NonNullable<Tool['toModelOutput']>>>;

interface ToolNotes {
  /** The hash of an input to which the schema has added values. */
  inputHash?: string | undefined;
  /** How the schema has changed the input. */
  inputPatch?: Patch | undefined;
  /** What a generator has yielded before its output, unless that was too much. */
  earlier?: unknown[] | null | undefined;
  /** The result of `toModelOutput`, if that function may need the class of the output. */
  forModel?: unknown;
  /** Whether the error is that of an agent in the tool. */
  isOfAgent?: boolean;
  /** Whether the program has aborted the agent during the call. */
  isAborted?: boolean;
}

/** Generators often yield a growing value, so the sum of their values may be very large. */
const MAX_EARLIER_CHARS = 256 * 1024;

/** What a tool emits follows the model's response, unless a transform is silent for this long. */
const TAP_SILENCE_MS = 100;

/** The recorded results of `toModelOutput`, by the input of the call. */
const modelOutputs = shared('modelOutputs', () => new WeakMap<object, ModelOutput>());

/** What the program's `onToolExecutionEnd` has returned, by the input of the call. */
export const endCallbacks = shared('endCallbacks', () => new WeakMap<object, unknown>());

/** Wraps the tools' `execute` and `inputSchema`. */
export function recordingTools(turns: Turns, tools: ToolSet): ToolSet {
  const wrap = (name: string, tool: Tool): Tool => {
    const execute = (input: unknown, options: Options): unknown => {
      const call = new ToolCall(turns, name, tool, input, options);
      return types.isGeneratorFunction(tool.execute) ? call.outputs() : call.output();
    };
    recordedTools.add(execute);
    return {
      ...tool,
      execute,
      toModelOutput(result) {
        if (result.output instanceof Interruption) throw result.output.error;
        return (
          modelOutputs.get(result.input as object) ??
          tool.toModelOutput?.(result) ??
          defaultModelOutput(result.output)
        );
      },
    };
  };
  return Object.fromEntries(
    Object.entries(tools).map(([name, tool]) => [
      name,
      {
        ...(tool.execute ? wrap(name, tool) : isWaitTool(tool) ? recordingWaits(turns, tool as Tool) : tool),
        ...(!turns.agent.job.beganInVersion1 &&
          tool.type !== 'provider' && { inputSchema: recordingSchema(turns, name, tool.inputSchema) }),
      },
    ]),
  );
}

class ToolCall {
  private readonly turns: Turns;
  private readonly run: AgentRun;
  private readonly toolName: string;
  private readonly name: string;
  private readonly isInBackground: boolean;
  private readonly tool: Tool;
  private readonly input: unknown;
  private readonly options: Options;
  private notes: ToolNotes = {};
  private onValue: ((value: unknown) => void) | undefined;

  constructor(turns: Turns, name: string, tool: Tool, input: unknown, options: Options) {
    this.turns = turns;
    this.run = turns.runWithMessages(options.messages);
    this.toolName = name;
    this.name = `tool:${name}`;
    this.isInBackground = this.run.background.has(options.toolCallId);
    this.tool = tool;
    this.input = input;
    this.options = options;
  }

  /** Rejects with an error for the model. */
  async output(): Promise<unknown> {
    const { run, input } = this;
    const { toolCallId } = this.options;
    const key = run.takeKey(toolCallId, input);
    noteToolCall(run.agent.job, toolCallId);
    if (this.isInBackground)
      return this.step(key).finally(() =>
        run.background.whenDue(toolCallId, () => endCallbacks.get(input as object)),
      );
    run.background.inline.set(key, this.toolName);
    try {
      return await withTimeout(run, run.agent.job.scope.ids.peekStep(this.name, key), () => this.step(key));
    } finally {
      run.background.inline.delete(key);
    }
  }

  private async step(key: string): Promise<unknown> {
    const { run, name, input, options } = this;
    const { abortSignal } = options;
    const record = recordOf(run.agent.job, name, key);
    if (run.interruption && !record) return run.interruption;
    const inputHash = inputHashes.get(input as object);
    let outcome: Outcome<ToolNotes>;
    if (run.tapped) await run.tapped.whenShown(options.toolCallId, TAP_SILENCE_MS);
    try {
      outcome = await runStatefulStep(run, {
        name,
        key,
        signal: abortSignal,
        body: (step, signal) => this.unlessCutOff(() => this.execute(step, signal)),
        notes: (thrown): ToolNotes => ({
          inputHash,
          inputPatch: thrown ? undefined : inputPatches.get(input as object),
          ...(thrown ? { isOfAgent: standsFor.has(thrown.error as Error) } : this.notes),
          ...(abortSignal?.aborted &&
            !this.isInBackground &&
            !hasTimedOut(run.agent.job, abortSignal) && { isAborted: true }),
        }),
      });
      // Otherwise the loop would go on.
      if (record && abortSignal?.aborted === false && outcome.notes.isAborted)
        await repeatAbort(run, record.durationMs, abortSignal);
    } catch (error) {
      if (this.isCutOff || (abortSignal?.aborted && error === abortSignal.reason)) throw error;
      return this.interrupt(error);
    }
    const { value, failure, notes, isLive } = outcome;
    if (failure) {
      const { error, recorded } = failure;
      if (!isForModel(recorded, notes)) return this.interrupt(recorded);
      // The model reads the name and the message, which must be the same in every run.
      throw error === recorded
        ? Object.assign(new Error(recorded.message, { cause: recorded.cause }), { name: recorded.type })
        : error;
    }
    if (notes.forModel && isObject(input)) modelOutputs.set(input, fromStored(notes.forModel) as ModelOutput);
    if (!isLive) for (const stored of [...(notes.earlier ?? []), value]) this.onValue?.(this.read(stored));
    return this.read(value);
  }

  /** Whether the agent has ended without this call. The timeout of a single tool is an error for the model instead. */
  private get isCutOff(): boolean {
    const { abortSignal } = this.options;
    if (!this.isInBackground || !abortSignal?.aborted) return false;
    return this.run.signal?.aborted === true || typeOf(abortSignal.reason) !== 'TimeoutError';
  }

  /** Such a call gets no record, so it runs again if a later attempt continues the agent, as after an outage of the model. */
  private async unlessCutOff(body: () => Promise<unknown>): Promise<unknown> {
    try {
      if (!this.isCutOff) return await body();
    } catch (error) {
      if (!this.isCutOff) throw error;
    }
    const error = new DOMException(`the agent has ended before its ${this.name}`, 'AbortError');
    unrecordedErrors.add(error);
    throw error;
  }

  /** The model gets only JSON, so a lost field matters only if the program reads it. */
  private read(stored: unknown): unknown {
    return fromStored(stored, (field) =>
      refuse(
        this.run.agent.job,
        `the field ${JSON.stringify(field)} of the output of ${this.name} is not stored; let the tool return plain data`,
      ),
    );
  }

  /** The values of a generator. The AI SDK takes the last one as the output. */
  async *outputs(): AsyncGenerator {
    let output!: Promise<unknown>;
    yield* new ReadableStream({
      start: (controller) => {
        const close = (): void => controller.close();
        this.onValue = (value) => controller.enqueue(value);
        output = this.output();
        output.then(close, close);
      },
    });
    await output;
  }

  private interrupt(error: unknown): Interruption {
    const interruption = (this.run.interruption = new Interruption(error));
    // Without the adapter, the stream would go on. So a program that returns a result does not expect this error.
    this.run.noteFailure(error, failureOf(error).kind !== 'permanent' && typeOf(error) !== 'AbortError');
    if (this.run.isStreamed) void callOnError(this.turns.settings, error);
    this.onValue?.(interruption);
    return interruption;
  }

  private async execute(step: RunningStep, abortSignal: AbortSignal): Promise<unknown> {
    const { tool, input, options } = this;
    const { job } = this.run.agent;
    const notes: ToolNotes = (this.notes = {});
    const output = await runAsTool(job, step, () =>
      passingOnAnswerers(this.run.agent, () =>
        this.lastValue(tool.execute!(input, { ...options, abortSignal }), step, notes),
      ),
    );
    const hidden = job.scope.failureBehind(output);
    if (hidden) throw hidden.error;
    let instances = 0;
    const stored = toStored(output, () => instances++);
    if (instances > 0 && tool.toModelOutput) {
      // An error of the conversion must not repeat the tool. The AI SDK gets that error from its own call.
      const converted = Promise.resolve().then(() =>
        tool.toModelOutput!({ toolCallId: options.toolCallId, input, output }),
      );
      notes.forModel = await converted.then(toStored, () => undefined);
    }
    return stored;
  }

  private async lastValue(output: unknown, step: RunningStep, notes: ToolNotes): Promise<unknown> {
    if (!isObject(output) || !(Symbol.asyncIterator in output)) return output;
    const { isStreamed } = this.run;
    const values: unknown[] = [];
    let room = MAX_EARLIER_CHARS;
    let last: unknown;
    for await (last of output as AsyncIterable<unknown>) {
      step.signal.throwIfAborted();
      const stored = toStored(last);
      this.onValue?.(this.read(stored));
      if (!isStreamed || room < 0) continue;
      room -= JSON.stringify(values.slice(-1)).length;
      values.push(stored ?? null);
    }
    if (values.length > 1) notes.earlier = room < 0 ? null : values.slice(0, -1);
    return last;
  }
}

/**
 * A permanent error, such as a spent budget, must end the agent. So must the outage of an inner agent, for whose end the
 * task waits. After a failed sub-task or a refused request of an inner agent, the model may find another way.
 */
function isForModel(error: StepError, { isOfAgent = false }: ToolNotes): boolean {
  if (error.outageMs !== undefined) return false;
  if (!error.permanent) return true;
  return (isOfAgent || error.type === 'TaskFailedError') && !lacksBudget(error);
}

function defaultModelOutput(output: unknown): ModelOutput {
  if (typeof output === 'string') return { type: 'text', value: output };
  return { type: 'json', value: JSON.parse(JSON.stringify(output ?? null)) as JSONValue };
}
