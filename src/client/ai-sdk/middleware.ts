/** Gives the AI SDK the outcome of a model step, in the form in which the model has given it. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { setImmediate } from 'node:timers/promises';
import type { LanguageModelMiddleware } from 'ai';
import { simulateStreamingMiddleware } from 'ai';
import { isError } from '../../std/errors.ts';
import { hasTimedOut, recordedTimeout, repeatAbort } from './aborts.ts';
import type { ModelNotes, ModelOutcome, RecordedResponse, Turn } from './model-step.ts';
import { modelStep } from './model-step.ts';
import { outputOf, relays } from './output/mode.ts';
import { TappedTurn } from './output/tapped-turn.ts';
import { DISCARDED_ID } from './placeholders.ts';
import type { ModelCall, ModelResponse, ModelStream, StreamPart } from './response.ts';
import { hasText, isOfBlock, isProgress, unpack } from './response.ts';
import type { Outcome } from './steps.ts';
import { errorOf, recordOf } from './steps.ts';

/** The settings with which `streamText` reacts to errors. */
export interface ErrorSettings {
  readonly streamRetries?: number | undefined;
  readonly onError?: ((event: { error: unknown }) => unknown) | undefined;
}

/** More parts than the AI SDK reads ahead while it waits for `onError`. */
const READ_AHEAD = 32;

/** The middleware for the model calls of one turn. */
export function recordingMiddleware(turn: Turn, settings: ErrorSettings): LanguageModelMiddleware {
  return {
    async wrapGenerate(call) {
      const { response, failure } = await modelStep(turn, call, signalOf(turn, call));
      if (failure) throw errorOf(failure);
      return response!;
    },
    wrapStream: (call) => new StepStream(turn, call, settings).open(),
  };
}

/**
 * Forwards the model's parts as they arrive, but its tool calls only after the step has finished. A failure that the
 * program does not retry errors the stream, because `streamText` would resolve its result with half an answer.
 */
class StepStream {
  private readonly turn: Turn;
  private readonly call: ModelCall;
  private readonly settings: ErrorSettings;
  private readonly opened = Promise.withResolvers<Omit<ModelStream, 'stream'>>();
  private readonly cancellation = new AbortController();
  private readonly held: StreamPart[] = [];
  private controller!: ReadableStreamDefaultController<StreamPart>;
  private onDrained: (() => void) | undefined;
  /** The readers of the stream run tools, which must not inherit the model's step. */
  private readonly forward = AsyncLocalStorage.bind((part: StreamPart) => this.controller.enqueue(part));

  constructor(turn: Turn, call: ModelCall, settings: ErrorSettings) {
    this.turn = turn;
    this.call = call;
    this.settings = settings;
  }

  async open(): Promise<ModelStream> {
    const { run } = this.turn;
    run.isStreamed = true;
    run.hasTap ??= this.turn.isOfAgent || this.turn.output.claimTap();
    const { journal } = run.agent.job.currentRun;
    if (run.hasTap && journal.loadKeptOutput) await journal.loadKeptOutput();
    const tapped = this.tap();
    const stream = new ReadableStream<StreamPart>({
      start: (controller) => void (this.controller = controller),
      pull: () => this.onDrained?.(),
      cancel: () => {
        this.cancellation.abort();
        this.onDrained?.();
      },
    });
    this.fill().catch((error: unknown) => this.fail(error));
    const opened = await this.opened.promise;
    const request = tapped && { ...opened.request, ...this.turn.output.linkTo(tapped) };
    return { ...opened, ...(request && { request }), stream };
  }

  private fail(error: unknown): void {
    if (!this.cancellation.signal.aborted && !this.call.params.abortSignal?.aborted && !isAbort(error))
      this.turn.run.noteFailure(error);
    this.controller.error(error);
    this.opened.resolve({});
  }

  /** A call that the AI SDK retries continues its turn. */
  private tap(): TappedTurn | undefined {
    const { turn, call } = this;
    const { run } = turn;
    if (!run.hasTap) return undefined;
    const { job } = run.agent;
    const step = job.scope.ids.peekStep(...run.nextModelStep);
    turn.tapped ??= new TappedTurn(job, step, outputOf(run.agent), hasText(call));
    turn.tapped.isRecorded = job.currentRun.journal.steps.has(step);
    return (run.tapped = turn.tapped);
  }

  private async fill(): Promise<void> {
    const { turn, call } = this;
    const signal = AbortSignal.any([signalOf(turn, call), this.cancellation.signal]);
    const record = recordOf(turn.run.agent.job, ...turn.run.nextModelStep);
    // The AI SDK ends the program's stream at once, and without an error.
    const onAbort = AsyncLocalStorage.bind(
      () => hasTimedOut(turn.run.agent.job, signal) && turn.run.noteFailure(signal.reason),
    );
    signal.addEventListener('abort', onAbort);
    // So the program's next call may have preceded the outcome of the step, and must do that again.
    const timeout = record && recordedTimeout(turn.run.agent.job, record);
    if (timeout) this.fail(timeout);
    let outcome: ModelOutcome;
    try {
      outcome = await modelStep(turn, call, signal, {
        onOpen: this.opened.resolve,
        onPart: (part) => this.add(part),
      });
    } catch (error) {
      await callOnError(this.settings, error);
      throw error;
    } finally {
      signal.removeEventListener('abort', onAbort);
    }
    const { response, failure, beginning } = outcome;
    if (beginning) {
      this.opened.resolve({});
      if (record) for (const part of unpack(beginning)) this.add(part);
      return repeatAbort(turn.run, record?.durationMs ?? 0, signal);
    }
    if (failure) {
      const error = errorOf({ ...failure, error: timeout ?? failure.error });
      if (timeout) return;
      await this.report(failure.error, outcome);
      throw error;
    }
    const { headers, ...metadata } = response!.response ?? {};
    this.opened.resolve({ request: response!.request ?? {}, response: headers ? { headers } : {} });
    if (!outcome.isLive) for (const part of await partsOf(call, response!)) this.add(part);
    for (const part of [{ type: 'response-metadata', ...metadata } as const, ...this.held])
      this.forward(part);
    this.controller.close();
  }

  private add(given: StreamPart): void {
    const { run, tapped } = this.turn;
    const relay = tapped && relays.get(run.agent.job);
    const part = relay && isOfBlock(given) ? { ...given, id: relay.uniqueId(given.id, tapped.step) } : given;
    const startsTools = part.type === 'finish' || (part.type === 'tool-call' && !part.providerExecuted);
    if (startsTools || (this.held.length > 0 && !isProgress(part))) this.held.push(part);
    else this.forward(part);
  }

  /** Lets the AI SDK call `onError` and apply its retries, for which it cancels this stream. */
  private async report(error: unknown, { notes, isLive }: Outcome<ModelNotes>): Promise<void> {
    const { run } = this.turn;
    const { job } = run.agent;
    const { phase = 'request', hasOutput = false, isAborted = isAbort(error) } = notes;
    if (isAborted) return;
    // The AI SDK would retry an error part, but it does not retry a failed request or a lost connection.
    if (phase === 'transport' || (phase === 'request' && this.settings.streamRetries !== undefined))
      return callOnError(this.settings, error);
    const wasRetried = recordOf(job, ...run.nextModelStep) !== undefined;
    this.opened.resolve(wasRetried ? { response: { headers: { 'retry-after-ms': '0' } } } : {});
    // `maxRetries` applies to an error before any output, and `streamRetries` to a later one.
    if (hasOutput && (!isLive || this.held.length > 0))
      for (const type of ['text-start', 'text-end'] as const) this.forward({ type, id: DISCARDED_ID });
    this.turn.output.failed(this.turn.tapped);
    this.forward({ type: 'error', error });
    for (let count = 0; count < READ_AHEAD; count++) this.forward({ type: 'response-metadata' });
    while (!this.cancellation.signal.aborted && this.controller.desiredSize! <= 0)
      await new Promise<void>((resolve) => (this.onDrained = resolve));
    // An error discards the parts that are still on their way to the program.
    await setImmediate();
  }
}

/** For an error of a stream that the AI SDK does not report. */
export async function callOnError({ onError }: ErrorSettings, error: unknown): Promise<void> {
  try {
    await onError?.({ error });
  } catch {
    // The AI SDK also ignores the errors of callbacks.
  }
}

function signalOf({ run }: Turn, { params: { abortSignal } }: ModelCall): AbortSignal {
  return AbortSignal.any([run.agent.job.signal, ...(abortSignal ? [abortSignal] : [])]);
}

function isAbort(error: unknown): boolean {
  return isError(error) && [error.name, Reflect.get(error, 'type')].includes('AbortError');
}

async function partsOf(call: ModelCall, response: RecordedResponse): Promise<StreamPart[]> {
  if (response.parts) return unpack(response.parts);
  const doGenerate = (): Promise<ModelResponse> => Promise.resolve(response);
  return Array.fromAsync((await simulateStreamingMiddleware().wrapStream!({ ...call, doGenerate })).stream);
}
