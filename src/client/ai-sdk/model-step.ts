/** Runs each call of a model as a step. */
import { AISDKError, createIdGenerator } from 'ai';
import { isError, messageOf } from '../../std/errors.ts';
import type { Job } from '../job/job.ts';
import type { RunningStep } from '../steps/context.ts';
import { hasTimedOut } from './aborts.ts';
import type { BackgroundCalls } from './background-calls.ts';
import { reportedError } from './finish-reasons.ts';
import { hasMiddleware } from './forced-streams.ts';
import { rejectionOf, violationOf } from './invalid-responses.ts';
import type { Listener } from './model-request.ts';
import { ModelRequest } from './model-request.ts';
import type { ModelUsage } from './options.ts';
import type { AgentOutput } from './output/agent-output.ts';
import { forcesStream, outputOf, relays } from './output/mode.ts';
import { StepOutput } from './output/step-output.ts';
import type { TappedTurn } from './output/tapped-turn.ts';
import type { ModelCall, ModelResponse, PackedPart } from './response.ts';
import { hasText, pack, ResponseBuilder, unpack } from './response.ts';
import type { AgentRun, RunHashes } from './runs.ts';
import type { Agent, Outcome } from './steps.ts';
import { notesOf, recordOf, refuse, runStep } from './steps.ts';
import { keptHeaders } from './stored-errors.ts';
import { fromStored, INTERIM, toStored } from './stored-values.ts';
import { Verdicts } from './verdicts.ts';

/** Like the AI SDK. */
const generateId = createIdGenerator({ prefix: 'aitxt', size: 24 });

/** A turn of an agent's loop. */
export interface Turn {
  readonly run: AgentRun;
  readonly number: number;
  readonly maxRetries: number;
  readonly include: { readonly requestBody?: boolean; readonly responseBody?: boolean };
  /** What `prepareStep` has decided about the tools. */
  readonly prepared: object | undefined;
  readonly output: AgentOutput;
  /** Whether a `ToolLoopAgent` makes the run. */
  readonly isOfAgent: boolean;
  /** Gets the verdicts on each response. */
  readonly verdicts: Verdicts[];
  /** Gets the tool calls of each response. */
  readonly backgroundOf: Map<string, BackgroundCalls>;
  /** Set by the first call of the model, if the tap emits the response. */
  tapped?: TappedTurn;
}

/** What a model step records beside its response or its error. */
export interface ModelNotes extends Partial<Pick<ModelRequest, 'phase' | 'hasOutput'>>, Partial<RunHashes> {
  readonly prepared: object | undefined;
  readonly isAborted?: boolean;
  /** The agent has had no `output`, so any chunks of the step are the program's own. */
  readonly isSilent?: boolean;
}

/** A step of `streamText` stores its parts instead of its content, so that later runs get the same events. */
export type RecordedResponse = ModelResponse & { readonly parts?: PackedPart[] };

/** Has a failure, a response, or the beginning of a stream that the program has aborted and may use. */
export interface ModelOutcome extends Outcome<ModelNotes> {
  readonly response?: RecordedResponse;
  readonly beginning?: PackedPart[];
}

/** Returns the recorded outcome, or else calls the model. */
export async function modelStep(
  turn: Turn,
  call: ModelCall,
  signal: AbortSignal,
  listener?: Listener,
): Promise<ModelOutcome> {
  const { run, maxRetries, include, prepared } = turn;
  const { agent } = run;
  const { job } = agent;
  const { scope } = job;
  const [name, key] = run.nextModelStep;
  const id = scope.ids.peekStep(name, key);
  const hashes = run.modelCalls === 0 ? run.hashes : undefined;
  const output = turn.tapped ? 'none' : outputOf(agent);
  const prefersStream = hasText(call) && forcesStream(agent);
  const isSilent = agent.options.output === undefined && !relays.has(job);
  const isWithdrawn = isSilent && withdrawOutput(job, name, key);
  let request: ModelRequest;
  let isPartial = false;

  async function body(step: RunningStep, abortSignal: AbortSignal): Promise<unknown> {
    const parts: PackedPart[] = [];
    // Otherwise a call that fails would count with the estimate.
    job.reportCost(0);
    request = new ModelRequest(agent, call, {
      maxRetries,
      prefersStream,
      output: output === 'none' ? undefined : new StepOutput(job, output === 'parts', hasText(call)),
      needsBody: include.responseBody === true,
      signal: abortSignal,
      listener: listener && {
        onOpen: (opened) => listener.onOpen({ ...opened, response: headersOf(opened.response) }),
        onPart(part) {
          pack(parts, part);
          listener.onPart(part);
        },
      },
    });
    const response = await request.send().catch((error: unknown) => {
      isPartial =
        run.isStreamed &&
        request.hasOutput &&
        signal.aborted &&
        !step.signal.aborted &&
        !hasTimedOut(job, signal);
      if (!isPartial) throw error;
    });
    if (!response) return toStored(parts);
    reportCost(agent, call.model.modelId, response.usage);
    const failure = reportedError(response);
    if (failure) throw failure;
    checkUsage(agent, call.model.modelId, response.usage);
    const stored = toStored(kept(response, include, listener && parts)) as object;
    const callsTool = response.content.some((one) => one.type === 'tool-call' && !one.providerExecuted);
    return run.background.hasOpenCalls && !callsTool ? { ...stored, ...INTERIM } : stored;
  }

  run.signal = call.params.abortSignal;
  const end = run.beginModelCall(turn.number, signal);
  const outcome = await runStep<ModelNotes>(agent, {
    name,
    key,
    callsModel: true,
    isOfHook: (error) => !signal.aborted && isOfMiddleware(error, call),
    hasOwnOutput: turn.tapped !== undefined || isWithdrawn,
    signal,
    body,
    notes: (thrown) => ({
      ...hashes,
      prepared,
      ...(isSilent && { isSilent }),
      ...(isPartial && { isAborted: true }),
      ...(thrown && { phase: request.phase, hasOutput: request.hasOutput, isAborted: signal.aborted }),
    }),
  }).finally(end);
  if (outcome.failure) return outcome;
  const step = { id, method: 'step', name, key } as const;
  if (outcome.notes.isAborted) {
    scope.failures.doubt(step, (error) => error === signal.reason);
    return { ...outcome, beginning: fromStored(outcome.value) as PackedPart[] };
  }

  const response = responseOf(outcome.value);
  if (output === 'parts') turn.output.emitted(response);
  const { modelCalls } = run;
  const verdicts = new Verdicts(run, step, response);
  turn.verdicts.push(verdicts);
  const violation = violationOf(response, call);
  // `streamText` only reports this error, and resolves its result. A repair may still correct a call.
  if (violation && !response.content.some(({ type }) => type === 'tool-call')) {
    run.noteFailure(violation);
    verdicts.doubt();
  }
  const isCause = rejectionOf(response, call.params, violation !== undefined);
  scope.failures.doubt(step, (error) => run.modelCalls === modelCalls && isCause(error));
  for (const part of response.content)
    if (part.type === 'tool-call') turn.backgroundOf.set(part.toolCallId, run.background);
  if (run.background.hasOpenCalls) await run.background.responded();
  return { ...outcome, response };
}

/**
 * Whether readers must lose what the agent has emitted in a step, before it lost its `output`. They would otherwise keep the
 * beginning of an answer, and a chat page would show that instead of the result.
 */
function withdrawOutput(job: Job, name: string, key: string): boolean {
  const record = recordOf(job, name, key);
  if (!record?.hasChunks || record.error || 'isSilent' in notesOf(record)) return false;
  if (record.hasUncommittedChunks) {
    // After a sleep, readers discard the output only at a new run, and only if this run has emitted.
    const { recorder, suspender } = job.currentRun;
    void recorder.emit({ case: 'text', value: '' });
    suspender.restart();
  }
  return true;
}

/** Providers throw the errors of the AI SDK. Those of the AI Gateway have other classes, and a status. */
function isOfMiddleware(error: unknown, { model }: ModelCall): boolean {
  return hasMiddleware(model) && isError(error) && !AISDKError.isInstance(error) && !('statusCode' in error);
}

function kept(
  { request, response = {}, ...result }: ModelResponse,
  include: Turn['include'],
  parts: PackedPart[] | undefined,
): object {
  // Otherwise the AI SDK would generate these in every run.
  const { id = generateId(), timestamp = new Date(), modelId, body } = response;
  return {
    ...(parts ? { parts } : result),
    ...(include.requestBody && { request: { body: request?.body } }),
    response: { id, timestamp, modelId, ...headersOf(response), ...(include.responseBody && { body }) },
  };
}

/** The others may be cookies, which the journal must not have. The first run must not see more than a later one. */
function headersOf({ headers }: { headers?: object | undefined } = {}): { headers?: Record<string, string> } {
  return headers ? { headers: keptHeaders(headers) } : {};
}

function responseOf(stored: unknown): RecordedResponse {
  const response = fromStored(stored) as RecordedResponse;
  if (response.parts === undefined) return response;
  const builder = new ResponseBuilder();
  for (const part of unpack(response.parts)) builder.add(part);
  return { ...builder.build({ requiresFinishReason: false }), ...response };
}

function reportCost({ job, options }: Agent, model: string, raw: ModelResponse['usage']): void {
  const usage: ModelUsage = {
    inputTokens: raw.inputTokens.total ?? 0,
    outputTokens: raw.outputTokens.total ?? 0,
    cachedInputTokens: raw.inputTokens.cacheRead ?? 0,
    raw,
  };
  if (options.cost === undefined) return job.reportCost(usage.inputTokens + usage.outputTokens);
  try {
    const cost = options.cost(model, usage);
    if (typeof cost !== 'number' || !(cost >= 0)) throw new Error(`it has returned ${messageOf(cost)}`);
    // Without the rounding, 100 * 0.07 would become 8.
    job.reportCost(Math.ceil(Number(cost.toPrecision(15))));
  } catch (error) {
    refuse(
      job,
      `the option cost must give a number of at least 0 for ${JSON.stringify(model)}: ${messageOf(error)}`,
    );
  }
}

function checkUsage(
  { job, options }: Agent,
  model: string,
  { inputTokens, outputTokens }: ModelResponse['usage'],
): void {
  if (job.mayHaveBudget && !options.cost && !job.scope.cost && !inputTokens.total && !outputTokens.total)
    refuse(
      job,
      `the model ${JSON.stringify(model)} has reported no usage, so its calls don't count against the budget; make the provider report usage, for example with includeUsage, or return an estimate from the option cost`,
    );
}
