import type { SendMessageRequest, StreamResponse, Task } from '@a2a-js/sdk';
import { AgentCard, HTTP_EXTENSION_HEADER } from '@a2a-js/sdk';
import type { Client, RequestOptions } from '@a2a-js/sdk/client';
import {
  ClientFactory,
  DefaultAgentCardResolver,
  JsonRpcTransportFactory,
  RestTransportFactory,
} from '@a2a-js/sdk/client';
import { isRestError, TaskNotCancelableError, TaskNotFoundError } from '@a2a-js/sdk/errors';
import { requiredExtensionsOf } from '../wire/a2a/agent-card.ts';
import { cardUrlOf, endpointOf } from './urls.ts';

/** The operations of an A2A server, whichever version and binding it speaks. */
export class A2aServer {
  readonly card: AgentCard;
  readonly #client: Client;

  private constructor(card: AgentCard, client: Client) {
    this.card = card;
    this.#client = client;
  }

  /** Fetches the card, and selects an interface. Rejects if the card is missing or has no usable interface. */
  static async discover(url: URL, fetchImpl: typeof fetch, signal: AbortSignal): Promise<A2aServer> {
    const legacyCompat = { enabled: true };
    const fetchCard: typeof fetch = (input, init) => fetchImpl(input, { ...init, signal });
    const resolver = new DefaultAgentCardResolver({ fetchImpl: fetchCard, legacyCompat });
    // The resolver leaves out the defaults of absent fields.
    const card = AgentCard.fromJSON({
      ...(await resolver.resolve(cardUrlOf(url).href, '')),
      securitySchemes: undefined,
    });
    const supportedInterfaces = card.supportedInterfaces
      .filter(({ protocolBinding }) => BINDINGS.has(protocolBinding.toUpperCase()))
      .map((one) => ({ ...one, url: endpointOf(url, one.url) }));
    if (supportedInterfaces.length === 0) throw new Error('its card has no JSONRPC or HTTP+JSON interface');
    const options = { fetchImpl, legacyCompat };
    const transports = [new JsonRpcTransportFactory(options), new RestTransportFactory(options)];
    const client = await new ClientFactory({ transports }).createFromAgentCard({
      ...card,
      supportedInterfaces,
    });
    return new A2aServer(card, client);
  }

  get canStream(): boolean {
    return this.card.capabilities?.streaming === true;
  }

  /** Sends a message, and yields the responses: those of a stream, or the only one. */
  async *send(
    request: SendMessageRequest,
    extensions: readonly string[],
    signal: AbortSignal,
  ): AsyncGenerator<StreamResponse> {
    const configuration = {
      acceptedOutputModes: request.configuration?.acceptedOutputModes ?? [],
      taskPushNotificationConfig: undefined,
      // The id of a new task is needed at once. After a follow-up, an immediate response may still show the old question.
      returnImmediately: !this.canStream && !request.message?.taskId,
    };
    const options = { signal, serviceParameters: this.#extensionHeader(extensions) };
    yield* this.#client.sendMessageStream({ ...request, tenant: '', configuration }, options);
  }

  /** The events of a running task, which should begin with a snapshot. */
  subscribe(id: string, signal: AbortSignal): AsyncGenerator<StreamResponse> {
    return this.#client.resubscribeTask({ tenant: '', id }, this.#taskOptions(signal));
  }

  /** A task with its last `historyLength` messages; undefined if the server does not know the task. */
  async get(id: string, historyLength: number, signal: AbortSignal): Promise<Task | undefined> {
    try {
      return await this.#client.getTask({ tenant: '', id, historyLength }, this.#taskOptions(signal));
    } catch (error) {
      if (isNotFound(error)) return undefined;
      throw error;
    }
  }

  /** Cancels a task, unless it is unknown or can't be cancelled. */
  async cancel(id: string, signal: AbortSignal): Promise<void> {
    try {
      await this.#client.cancelTask({ tenant: '', id, metadata: undefined }, this.#taskOptions(signal));
    } catch (error) {
      if (!isNotFound(error) && !(error instanceof TaskNotCancelableError)) throw error;
    }
  }

  /** Some servers want their required extensions in every call. The message that created the task has declared them. */
  #taskOptions(signal: AbortSignal): RequestOptions {
    return { signal, serviceParameters: this.#extensionHeader(requiredExtensionsOf(this.card)) };
  }

  /** Only URIs from the server's own card get into the header. */
  #extensionHeader(requested: readonly string[]): Record<string, string> {
    const offered = this.card.capabilities?.extensions.map(({ uri }) => uri) ?? [];
    const uris = offered.filter((uri) => requested.includes(uri));
    return uris.length === 0 ? {} : { [HTTP_EXTENSION_HEADER]: uris.join(',') };
  }
}

const BINDINGS = new Set(['JSONRPC', 'HTTP+JSON']);

/** The REST errors of 0.3 servers have no common body, so the SDK often has only their status, in its message. */
function isNotFound(error: unknown): boolean {
  if (error instanceof TaskNotFoundError) return true;
  if (isRestError(error)) return error.statusCode === 404;
  return Error.isError(error) && /^HTTP error for \/\S*! Status: 404 /.test(error.message);
}
