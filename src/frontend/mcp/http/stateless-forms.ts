import type { IncomingMessage, ServerResponse } from 'node:http';
import { isJSONRPCRequest } from '@modelcontextprotocol/server';
import { z } from 'zod';
import type { Clock } from '../../../std/clock.ts';
import { HubError } from '../../../std/errors.ts';
import { systemRandom } from '../../../std/system.ts';
import type { FormRequest } from '../approvals/approvals.ts';
import type { FormOutcome } from '../approvals/decision.ts';
import { recordDecision, UNDECIDED } from '../approvals/decision.ts';
import { decodeState, encodeState, supportsForms } from '../approvals/form.ts';
import type { BrokerClient } from '../broker-client.ts';

const SESSION_HEADER = 'mcp-session-id';
const SESSION_PREFIX = 'forms-';
/** A random part, the Unix millisecond at which the form expires, and its state. */
const REQUEST_ID = /^form\.\w+\.(\d+)\.([\w-]+)$/;
const RESPONSE = z.object({
  id: z.string().regex(REQUEST_ID),
  result: z.unknown().optional(),
  error: z.object({ message: z.string() }).optional(),
});

/**
 * Elicitation over HTTP before protocol version 2026-07-28, where each message may reach another broker. The session id
 * says that the client shows forms, and the id of a form's request names the question. So no broker stores a session.
 */
export class StatelessForms {
  readonly #clock: Clock;
  /** The forms of the calls that wait in this process. A call elsewhere sees only that its question is closed. */
  readonly #open = new Map<string, (outcome: FormOutcome | Promise<FormOutcome>) => void>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Sets a session id, if the message is the `initialize` of a client that shows forms. */
  markClient(message: unknown, response: ServerResponse): void {
    const isInitialize = isJSONRPCRequest(message) && message.method === 'initialize';
    if (isInitialize && supportsForms(message.params?.['capabilities']))
      response.setHeader(SESSION_HEADER, SESSION_PREFIX + systemRandom.token(16));
  }

  /** Whether the request has a session id from {@link markClient}. */
  isMarked({ headers }: IncomingMessage): boolean {
    return String(headers[SESSION_HEADER]).startsWith(SESSION_PREFIX);
  }

  /** Sends a form, and waits for the response or the signal. */
  readonly show = async ({ params, state, timeoutMs, signal, send }: FormRequest): Promise<FormOutcome> => {
    signal.throwIfAborted();
    const id = `form.${systemRandom.token(16)}.${Math.floor(this.#clock.now() + timeoutMs)}.${encodeState(state)}`;
    const { promise, resolve } = Promise.withResolvers<FormOutcome>();
    signal.addEventListener('abort', () => resolve(UNDECIDED));
    this.#open.set(id, resolve);
    try {
      await send({ jsonrpc: '2.0', id, method: 'elicitation/create', params });
      return await promise;
    } finally {
      if (this.#open.delete(id))
        await send({ jsonrpc: '2.0', method: 'notifications/cancelled', params: { requestId: id } });
    }
  };

  /**
   * Records the decision in the response to a form. Returns false for any other message.
   *
   * @throws HubError `precondition` if that fails, and no call in this process can report the failure.
   */
  async receive(message: unknown, broker: BrokerClient): Promise<boolean> {
    const { data } = RESPONSE.safeParse(message);
    if (data === undefined || isJSONRPCRequest(message)) return false;
    const [, expiresAt, state] = REQUEST_ID.exec(data.id)!;
    if (this.#clock.now() > Number(expiresAt)) return true;
    const recorded: Promise<FormOutcome> = data.error
      ? Promise.resolve({ kind: 'failed', reason: data.error.message })
      : recordDecision(broker, this.#clock, decodeState(state!), data.result);
    this.#open.get(data.id)?.(recorded);
    const isReported = this.#open.delete(data.id) || data.error !== undefined;
    const outcome = await recorded;
    if (outcome.kind === 'failed' && !isReported) throw new HubError('precondition', outcome.reason);
    return true;
  }
}
