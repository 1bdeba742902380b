/** Runs each call of a model as a step. */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { LanguageModelMiddleware } from 'ai';
import { generateId, simulateStreamingMiddleware } from 'ai';
import type { Agent } from './agent.ts';
import type { ModelCall, ModelResponse, ModelStream, StreamPart } from './response.ts';
import { isProgress, ResponseBuilder } from './response.ts';
import { withRetries } from './retries.ts';
import { fromStored, toStored } from './stored-values.ts';
import { runningTool } from './tool-step.ts';

/** A turn of an agent's loop. */
export interface Turn {
  readonly agent: Agent;
  readonly maxRetries: number;
  readonly number: number;
}

/** Gets the stream of a model call that is not recorded. */
interface Listener {
  readonly onOpen: (stream: ModelStream) => void;
  readonly onPart: (part: StreamPart) => void;
}

/** The middleware for the model call of one turn. */
export function recordingMiddleware(turn: Turn): LanguageModelMiddleware {
  return {
    wrapGenerate: (call) => respond(turn, call, turn.agent.signalWith(call.params.abortSignal)),
    wrapStream: (call) => stream(turn, call),
  };
}

/** Returns the recorded response, or else calls the model. */
async function respond(
  { agent, maxRetries, number }: Turn,
  { model, params }: ModelCall,
  signal: AbortSignal,
  listener?: Listener,
): Promise<ModelResponse> {
  const { job } = agent;
  const emitsText = runningTool.getStore()?.context !== job && params.responseFormat?.type !== 'json';

  async function readStream(abortSignal: AbortSignal): Promise<ModelResponse> {
    const opened = await withRetries(maxRetries, abortSignal, () =>
      model.doStream({ ...params, abortSignal }),
    );
    const { scope } = job;
    scope.signal.throwIfAborted();
    listener?.onOpen(opened);
    const builder = new ResponseBuilder();
    let unsent = '';
    for await (const part of opened.stream) {
      scope.signal.throwIfAborted();
      builder.add(part);
      // The handler has these parts, so the next try needs a new run of the handler.
      if (listener) scope.addOutput(0);
      listener?.onPart(part);
      if (!emitsText || part.type !== 'text-delta') continue;
      // A delta may end within a surrogate pair.
      const [text = '', rest = ''] = (unsent + part.delta).split(/([\uD800-\uDBFF])$/);
      unsent = rest;
      if (text !== '') await job.emit(text.toWellFormed());
    }
    return builder.build();
  }

  const stored = await agent.modelStep(number, signal, async (_step, abortSignal) => {
    // Otherwise a call that fails would count with the estimate.
    job.reportCost(0);
    const { request, response, ...result } = await (emitsText || listener
      ? readStream(abortSignal)
      : withRetries(maxRetries, abortSignal, () => model.doGenerate({ ...params, abortSignal })));
    job.reportCost((result.usage.inputTokens.total ?? 0) + (result.usage.outputTokens.total ?? 0));
    // Otherwise the AI SDK would generate these in every run.
    const { id = generateId(), timestamp = new Date(), modelId } = response ?? {};
    return toStored({ ...result, response: { id, timestamp, modelId } });
  });
  return fromStored(stored) as ModelResponse;
}

/**
 * Forwards the model's parts as they arrive, but its tool calls only after the step has finished. A failure errors the
 * stream: `streamText` would turn a rejection into an `error` part, and resolve its result with the earlier turns.
 */
function stream(turn: Turn, call: ModelCall): Promise<ModelStream> {
  const result = Promise.withResolvers<ModelStream>();
  const cancellation = new AbortController();
  const signal = AbortSignal.any([turn.agent.signalWith(call.params.abortSignal), cancellation.signal]);
  let controller: ReadableStreamDefaultController<StreamPart>;
  const parts = new ReadableStream<StreamPart>({
    start: (given) => void (controller = given),
    cancel: () => cancellation.abort(),
  });
  // The readers of the stream run tools, which must not inherit the model's step.
  const forward = AsyncLocalStorage.bind((part: StreamPart) => controller.enqueue(part));

  async function fill(): Promise<void> {
    let isRecorded = true;
    const held: StreamPart[] = [];
    const response = await respond(turn, call, signal, {
      onOpen(opened) {
        isRecorded = false;
        result.resolve({ ...opened, stream: parts });
      },
      onPart(part) {
        const startsTools = part.type === 'finish' || (part.type === 'tool-call' && !part.providerExecuted);
        if (startsTools || (held.length > 0 && !isProgress(part))) held.push(part);
        else forward(part);
      },
    });
    const metadata = { type: 'response-metadata', ...response.response } as const;
    for await (const part of isRecorded ? await replay(call, response) : [metadata, ...held]) forward(part);
    controller.close();
  }

  void fill()
    .catch((error: unknown) => controller.error(error))
    .then(() => result.resolve({ stream: parts }));
  return result.promise;
}

async function replay(call: ModelCall, response: ModelResponse): Promise<ReadableStream<StreamPart>> {
  const doGenerate = (): Promise<ModelResponse> => Promise.resolve(response);
  return (await simulateStreamingMiddleware().wrapStream!({ ...call, doGenerate })).stream;
}
