import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Peer } from '../peer.ts';

/** A request to the API that the port has admitted, with its response. */
export interface Exchange {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly peer: Peer;
  /** Whether the port of the request serves administration. */
  readonly servesAdministration: boolean;
  /** Aborted when the response has closed, or when the server closes and the response must end. */
  readonly signal: AbortSignal;
}

/** Responds to an exchange. A rejection becomes the response. */
export type ExchangeHandler = (exchange: Exchange) => Promise<void>;

/** Creates the signals of a server's exchanges. */
export class ExchangeSignals {
  readonly #open = new Set<AbortController>();

  /** Returns a signal that is aborted when the response closes, or by {@link abortAll}. */
  open(response: ServerResponse): AbortSignal {
    const controller = new AbortController();
    this.#open.add(controller);
    response.once('close', () => {
      this.#open.delete(controller);
      controller.abort(CLOSED);
    });
    return controller.signal;
  }

  /** Tells all handlers to end their responses. */
  abortAll(): void {
    for (const controller of this.#open) controller.abort(CLOSED);
  }
}

/** Shared, because the default reason would capture a stack trace for every request. */
const CLOSED = new Error('the response has closed');
