import type { UIMessageChunk } from 'ai';
import * as ai from 'ai';
import { HubError } from '../../std/errors.ts';
import type { Chunk } from '../chat/parts/message.ts';
import { checkHandler } from '../base/checks.ts';
import { PermanentError, TaskSuspended } from '../tasks/failures.ts';
import type { Job } from '../job/job.ts';
import type { TaskContext } from '../job/task-context.ts';
import { checkContext } from '../job/job.ts';
import type { ReceivedTask } from '../tasks/messages.ts';
import type { Thrown } from '../steps/host.ts';
import type { Handler } from '../workers/worker.ts';
import { relays } from './output/mode.ts';
import { StreamRelay } from './output/stream-relay.ts';

const ANSWER_CHUNK = /^(text-start|tool-input-|data-)/;

/** A UI message stream, or the response that a route would send it in. */
export type UiStream = Response | ReadableStream<UIMessageChunk>;

/**
 * Makes a handler from a function that returns a UI message stream, as the route of an AI SDK app does. That stream is the
 * task's only output: `durable` emits nothing here, so the page sees only what the function shows.
 *
 * An error in the stream fails the attempt, and a response with an error status fails the task. The page gets their text if
 * the task fails. The error of a tool becomes a fixed text, unless the stream's `onError` has replaced it.
 *
 * @throws HubError `invalid` if `respond` is no function.
 */
export function uiStreamHandler(
  respond: (task: ReceivedTask, context: TaskContext) => UiStream | PromiseLike<UiStream>,
): Handler {
  checkHandler(respond, 'respond');
  return async (task, context) => {
    checkContext(context);
    await context.currentRun.journal.loadKeptOutput?.();
    const relay = new StreamRelay(context);
    relays.set(context, relay);
    const chunks = await chunksOf(context, await respond(task, context));
    let failure: Thrown | undefined;
    let hasParts = false;
    // As without AgentHub, the stream goes on after an error. Steps that still run may write to it.
    const write = (chunk: Chunk): void => {
      hasParts ||= ANSWER_CHUNK.test(chunk.type);
      if (chunk.type !== 'error') relay.add(chunk);
      else failure ??= { error: failureOf(context, String(chunk['errorText'])) };
    };
    await chunks.pipeTo(new WritableStream({ write }), { signal: context.signal });
    if (failure) throw failure.error;
    // The app has hidden any failure of an agent, as it does for a fallback.
    context.currentRun.root.hasAnswer = hasParts;
  };
}

async function chunksOf(job: Job, given: UiStream): Promise<ReadableStream<Chunk>> {
  if (typeof given === 'object' && given !== null && 'pipeTo' in given) return given;
  const response = given as Partial<Response> | undefined;
  if (response?.ok === false) {
    const errorText = await given.text();
    await job.emit({ type: 'error', errorText });
    throw new PermanentError(`the response has the status ${given.status}: ${errorText}`);
  }
  if (!response?.body || !response.headers?.has('x-vercel-ai-ui-message-stream'))
    throw new HubError(
      'invalid',
      'the function of uiStreamHandler() must return a UI message stream, or its response',
    );
  return ai.parseJsonEventStream({ stream: response.body, schema: ai.uiMessageChunkSchema }).pipeThrough(
    new TransformStream({
      transform(parsed, controller) {
        if (!parsed.success)
          throw new HubError('invalid', `the stream has an invalid chunk: ${parsed.error.message}`);
        controller.enqueue(parsed.value);
      },
    }),
  );
}

/** The AI SDK replaces an error by a text, but only the error tells whether the task waits, fails or is tried again. */
function failureOf(job: Job, errorText: string): unknown {
  const { root, recentError } = job.currentRun;
  if (job.continuesLater) return job.currentRun.suspensionError ?? new TaskSuspended();
  void job.relay(root, { type: 'error', errorText });
  return root.streamFailure?.error ?? recentError ?? new Error(`the stream has an error: ${errorText}`);
}
