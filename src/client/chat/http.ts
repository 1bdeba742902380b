/** Reads the bodies of requests, and writes the UI message stream. */
import type { Timer } from '../../std/clock.ts';
import { systemClock } from '../../std/system.ts';
import type { Chunk } from './parts/message.ts';
import { Refusal } from './request.ts';

/** Proxies close a response that is silent for longer, as while a task waits for a worker. */
const KEEP_ALIVE_MS = 15_000;
const KEEP_ALIVE = ':\n\n';
const JSON_TYPE = /^application\/json\s*(;|$)/i;

const STREAM_HEADERS = {
  'content-type': 'text/event-stream',
  'cache-control': 'no-store, no-transform',
  'x-accel-buffering': 'no',
  'x-vercel-ai-ui-message-stream': 'v1',
};

/** Reads a JSON body. @throws Refusal */
export async function readJson(request: Request, maxBytes: number): Promise<unknown> {
  // A page of another origin can't send this type without the server's consent.
  if (!JSON_TYPE.test(request.headers.get('content-type') ?? ''))
    throw new Refusal(415, 'The content type must be application/json.');
  const pieces: Uint8Array[] = [];
  let size = 0;
  // Cancelling the body would close the connection before the refusal is sent.
  for await (const piece of request.body?.values({ preventCancel: true }) ?? []) {
    size += (piece as Uint8Array).length;
    if (size > maxBytes)
      throw new Refusal(413, `The conversation is too long: the limit is ${maxBytes} bytes.`);
    pieces.push(piece as Uint8Array);
  }
  try {
    return JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(Buffer.concat(pieces)));
  } catch {
    throw new Refusal(400, 'The body is not valid JSON.');
  }
}

/** A response without a body. */
export function emptyResponse(): Response {
  return new Response(null, { status: 204, headers: { 'cache-control': 'no-store' } });
}

/** A response in plain text, which `useChat` uses as the message of its error. */
export function refusalResponse({ status, message }: Refusal): Response {
  const headers = { 'content-type': 'text/plain; charset=utf-8', 'cache-control': 'no-store' };
  return new Response(message, { status, headers });
}

/** A chunk as a server-sent event. */
export function serverSentEvent(chunk: Chunk): string {
  return `data: ${JSON.stringify(chunk)}\n\n`;
}

/** Streams the chunks. Their signal is aborted when the browser leaves. */
export function streamResponse(
  request: Request,
  produce: (signal: AbortSignal) => AsyncGenerator<Chunk[], undefined>,
): Response {
  const cancelled = new AbortController();
  const updates = produce(AbortSignal.any([request.signal, cancelled.signal]));
  let keepAlive: Timer | undefined;
  const body = new ReadableStream<Uint8Array>({
    // Servers send the headers with the first bytes.
    start: (controller) => controller.enqueue(Buffer.from(KEEP_ALIVE)),
    async pull(controller) {
      const arm = (): void => {
        keepAlive = systemClock.after(KEEP_ALIVE_MS, () => {
          controller.enqueue(Buffer.from(KEEP_ALIVE));
          arm();
        });
      };
      arm();
      const chunks = await nextChunks(updates).finally(() => keepAlive?.cancel());
      if (cancelled.signal.aborted) return;
      controller.enqueue(Buffer.from(chunks?.map(serverSentEvent).join('') ?? 'data: [DONE]\n\n'));
      if (chunks === undefined) controller.close();
    },
    async cancel() {
      keepAlive?.cancel();
      cancelled.abort();
      await updates.return(undefined);
    },
  });
  return new Response(body, { headers: STREAM_HEADERS });
}

async function nextChunks(updates: AsyncGenerator<Chunk[], undefined>): Promise<Chunk[] | undefined> {
  for (;;) {
    const { value } = await updates.next();
    if (value?.length !== 0) return value;
  }
}
