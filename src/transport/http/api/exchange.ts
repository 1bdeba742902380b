import type { IncomingMessage, ServerResponse } from 'node:http';
import type { CallInfo } from '../../call-info.ts';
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

/** What authenticates an exchange. `action` names the call in the audit log. */
export function callInfoOf({ peer, request }: Exchange, action: string): CallInfo {
  const { authorization, 'agenthub-namespace': namespace } = request.headers;
  return {
    ...peer,
    authorization,
    namespace: typeof namespace === 'string' && namespace !== '' ? namespace : undefined,
    action,
  };
}

/** Creates the signals of a server's exchanges. */
export class ExchangeSignals {
  readonly #open = new Map<ServerResponse, AbortController>();

  /** Returns a signal that is aborted when the response closes, or by {@link abortAll}. */
  open(response: ServerResponse): AbortSignal {
    const controller = new AbortController();
    this.#open.set(response, controller);
    response.once('close', () => {
      this.#open.delete(response);
      controller.abort(CLOSED);
    });
    return controller.signal;
  }

  /** Tells all handlers to end their responses, and resolves when those have closed. */
  async abortAll(): Promise<void> {
    const closed = [...this.#open.keys()].map(
      (response) => new Promise((resolve) => response.once('close', resolve)),
    );
    for (const controller of this.#open.values()) controller.abort(CLOSED);
    await Promise.all(closed);
  }
}

/** Shared, because the default reason would capture a stack trace for every request. */
const CLOSED = new Error('the response has closed');
