import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { formatSSEErrorEvent, formatSSEEvent } from '@a2a-js/sdk';
import type { Clock, Timer } from '../../../std/clock.ts';
import { HubError, toHubError } from '../../../std/errors.ts';
import type { Reservation } from '../../../transport/http/api/buffer-budget.ts';
import { beginEventStream, KEEP_ALIVE } from '../../../transport/http/api/event-stream.ts';
import type { Exchange } from '../../../transport/http/api/exchange.ts';
import { setAdviceHeaders } from '../../../transport/http/api/problem.ts';
import type { Failure } from '../binding/errors.ts';
import type { Binding } from './binding.ts';

/** Writes the response to one request, in the format of its binding and within the buffer budget. */
export class Responder {
  readonly #response: ServerResponse;
  readonly #signal: AbortSignal;
  readonly #binding: Binding;
  readonly #buffer: Reservation;

  constructor({ response, signal }: Exchange, binding: Binding, buffer: Reservation) {
    this.#response = response;
    this.#signal = signal;
    this.#binding = binding;
    this.#buffer = buffer;
  }

  /** Ends the response with a result. */
  result(result: unknown): void {
    const body = JSON.stringify(this.#binding.documentOf(result));
    this.#charge(body, result);
    sendJson(this.#response, 200, this.#binding.mediaType, body);
  }

  /**
   * Sends server-sent events. The next one is read only when the client has taken the previous one. The stream begins
   * with its first event or comment, so that an earlier failure is an ordinary error.
   */
  async events(events: AsyncIterable<unknown>, clock: Clock): Promise<void> {
    const response = this.#response;
    let timer: Timer;
    const keepAlive = (): void => {
      timer = clock.after(KEEP_ALIVE_MS, () => {
        if (response.writableLength === 0) this.#write(KEEP_ALIVE);
        keepAlive();
      });
    };
    keepAlive();
    try {
      for await (const event of events) {
        const frame = formatSSEEvent(this.#binding.documentOf(event));
        this.#charge(frame, event);
        if (!this.#write(frame)) await once(response, 'drain', { signal: this.#signal });
        this.#buffer.resize(0);
      }
    } finally {
      timer!.cancel();
    }
    response.end();
  }

  /** Ends the response with an error, which is the last event if a stream has begun. */
  failure(failure: Failure): void {
    const response = this.#response;
    const { status, document, isEvent = false } = this.#binding.errorOf(failure);
    if (isEvent && !response.headersSent) beginEventStream(response);
    if (response.headersSent) return void response.end(formatSSEErrorEvent(document));
    if (failure instanceof HubError) setAdviceHeaders(response, status, failure);
    sendJson(response, status, this.#binding.mediaType, JSON.stringify(document));
  }

  #write(frame: string): boolean {
    if (!this.#response.headersSent) beginEventStream(this.#response);
    return this.#response.write(frame);
  }

  /** The call has had its effect. So a refusal names the task, or the caller could only send its message again. */
  #charge(text: string, result: unknown): void {
    try {
      this.#buffer.resize(Buffer.byteLength(text));
    } catch (thrown) {
      const error = toHubError(thrown);
      const { task = result } = result as { task?: unknown };
      const { id, status } = task as { id?: string; status?: unknown };
      if (id === undefined || status === undefined) throw error;
      throw new HubError(error.code, `${error.message}; the task ${id} exists, so get it later`, error);
    }
  }
}

/** Ends a response with a JSON text. */
export function sendJson(response: ServerResponse, status: number, mediaType: string, body: string): void {
  response.writeHead(status, { 'content-type': mediaType, 'content-length': Buffer.byteLength(body) });
  response.end(body);
}

/** Below the 5 s after which the Python client gives up on a silent response, in milliseconds. */
const KEEP_ALIVE_MS = 3000;
