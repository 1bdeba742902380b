/** Requests one response from a model, and emits it. */
import { InvalidResponseDataError } from 'ai';
import { systemClock } from '../../std/system.ts';
import { unlessAborted } from '../../std/timeout.ts';
import { askingForUsage, asPlainResponse, isStreamRefused, streamsAlike } from './forced-streams.ts';
import { streamOf } from './output/chunks.ts';
import type { StepOutput } from './output/step-output.ts';
import type { ModelCall, ModelResponse, ModelStream, StreamPart } from './response.ts';
import { cutStream, FINISH_ADVICE, ResponseBuilder } from './response.ts';
import { withRetries } from './retries.ts';
import type { Agent } from './steps.ts';

/** Gets the stream of a model call that is not recorded. */
export interface Listener {
  readonly onOpen: (stream: ModelStream) => void;
  readonly onPart: (part: StreamPart) => void;
}

/** What a {@link ModelRequest} needs. Only `streamText` has a listener. */
export interface RequestOptions {
  readonly maxRetries: number;
  /** Whether `generateText` streams too, if the model can. */
  readonly prefersStream: boolean;
  /** Undefined if the step emits nothing. */
  readonly output: StepOutput | undefined;
  readonly needsBody: boolean;
  readonly signal: AbortSignal;
  readonly listener: Listener | undefined;
}

const STALL_TIMEOUT_MS = 120_000;
/** Outside the text of its answer, a silent model may be thinking. */
const THINKING_FACTOR = 5;
const MAX_DOUBLINGS = 3;
const NO_OUTPUT = new Set(['stream-start', 'response-metadata', 'ping', 'raw']);

/** One try of a model step. */
export class ModelRequest {
  /** Where an error has come from. `streamText` treats these differently. */
  phase: 'request' | 'part' | 'transport' = 'request';
  hasOutput = false;
  private readonly agent: Agent;
  private readonly call: ModelCall;
  private readonly options: RequestOptions;

  constructor(agent: Agent, call: ModelCall, options: RequestOptions) {
    this.agent = agent;
    this.call = call;
    this.options = options;
  }

  async send(): Promise<ModelResponse> {
    const { model, params } = this.call;
    const { maxRetries, signal, listener, prefersStream, output, needsBody } = this.options;
    if (listener) return this.stream(model);
    if (prefersStream && !needsBody && streamsAlike(model)) {
      try {
        return asPlainResponse(model, await this.stream(askingForUsage(model)));
      } catch (error) {
        if (this.phase !== 'request' || !isStreamRefused(error)) throw error;
      }
    }
    const response = await withRetries(maxRetries, signal, () =>
      model.doGenerate({ ...params, abortSignal: signal }),
    );
    for (const part of [undefined, ...streamOf(response)]) await output?.add(part);
    return response;
  }

  private async stream(model: ModelCall['model']): Promise<ModelResponse> {
    const { params } = this.call;
    const { maxRetries, signal, listener, output } = this.options;
    const { scope } = this.agent.job;
    const { requiresFinishReason = true } = this.agent.options;
    const stall = new AbortController();
    const abortSignal = AbortSignal.any([signal, stall.signal]);
    const opened = await withRetries(maxRetries, signal, () => model.doStream({ ...params, abortSignal }));
    scope.signal.throwIfAborted();
    listener?.onOpen(opened);
    const builder = new ResponseBuilder();
    let lacksReason = false;
    for await (let part of this.partsOf(opened, stall, abortSignal)) {
      scope.signal.throwIfAborted();
      if (part.type === 'error' && isMissingEnd(part.error)) {
        lacksReason = !requiresFinishReason && part.error.message.includes('finish reason');
        if (lacksReason) continue;
        Object.assign(part.error, { cause: cutStream(), message: `${part.error.message} ${FINISH_ADVICE}` });
      }
      // As in a response without streaming.
      if (lacksReason && part.type === 'finish')
        part = { ...part, finishReason: { unified: 'other', raw: undefined } };
      builder.add(part);
      this.hasOutput ||= !NO_OUTPUT.has(part.type);
      // The handler has these parts, so the next try needs a new run of the handler.
      if (listener && this.hasOutput) scope.addOutput(0);
      listener?.onPart(part);
      if (output && this.hasOutput) await output.add(part);
    }
    const built = builder.build({ requiresFinishReason });
    return { ...built, request: opened.request ?? {}, response: { ...built.response, ...opened.response } };
  }

  private async *partsOf(
    { stream }: ModelStream,
    stall: AbortController,
    signal: AbortSignal,
  ): AsyncGenerator<StreamPart> {
    const { job, options } = this.agent;
    const { failures } = job.currentRun.journal.triesOf(job.scope.id);
    const inTextMs = (options.stallTimeoutMs ?? STALL_TIMEOUT_MS) * 2 ** Math.min(failures, MAX_DOUBLINGS);
    let ms = inTextMs * THINKING_FACTOR;
    const onStall = (): void => {
      this.phase = 'part';
      const message = `the model's stream was silent for ${ms} ms; raise stallTimeoutMs if the model thinks that long`;
      stall.abort(Object.assign(new Error(message), { name: 'TimeoutError' }));
    };
    const reader = stream.getReader();
    try {
      for (;;) {
        this.phase = 'transport';
        const timer = ms < Infinity ? systemClock.after(ms, onStall) : undefined;
        const { done, value } = await unlessAborted(reader.read(), signal).finally(() => timer?.cancel());
        this.phase = 'part';
        if (done) return;
        ms = value.type === 'text-delta' && value.delta !== '' ? inTextMs : inTextMs * THINKING_FACTOR;
        yield value;
      }
    } finally {
      reader.cancel().catch(() => {});
    }
  }
}

function isMissingEnd(error: unknown): error is Error {
  return InvalidResponseDataError.isInstance(error) && /stream ended/i.test(error.message);
}
