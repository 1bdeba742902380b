import { hash } from 'node:crypto';
import { AgentCard } from '@a2a-js/sdk';
import { LegacyRestTransportHandler } from '@a2a-js/sdk/compat/v0_3/server';
import type { A2ARequestHandler } from '@a2a-js/sdk/server';
import { ServerCallContext } from '@a2a-js/sdk/server';
import type { Reservation } from '../../../transport/http/api/buffer-budget.ts';
import type { Exchange } from '../../../transport/http/api/exchange.ts';
import { methodNotAllowed } from './binding.ts';
import { isObject, JSON_MEDIA_TYPE } from './json-body.ts';
import { sendJson } from './responder.ts';

/**
 * Responds with the card of an agent. A client that names no version may speak 0.3 or 1.0, so it gets the fields of
 * both. A client of any later version gets those of 1.0, from which it learns what the agent supports.
 */
export async function sendCard(
  { request, response }: Exchange,
  agent: A2ARequestHandler,
  version: string | undefined,
  buffer: Reservation,
): Promise<void> {
  if (request.method !== 'GET' && request.method !== 'HEAD')
    throw methodNotAllowed(response, ['GET', 'HEAD']);
  const card = await agent.getAgentCard();
  const current = AgentCard.toJSON(card);
  const isCurrent = version !== undefined && /^[1-9]/.test(version);
  const body = JSON.stringify(isCurrent ? current : merge(current, await legacyCardOf(card)));
  buffer.resize(Buffer.byteLength(body));
  const tag = `"${hash('sha256', body, 'base64url')}"`;
  response.setHeaders(new Map([...CACHE_HEADERS, ['etag', tag]]));
  if (request.headers['if-none-match']?.includes(tag)) response.writeHead(304).end();
  else sendJson(response, 200, JSON_MEDIA_TYPE, body);
}

/** A card depends on the caller and on `Host`, so no shared cache may store it. */
const CACHE_HEADERS = [
  ['cache-control', 'private, max-age=60'],
  ['vary', 'A2A-Version, Authorization, AgentHub-Namespace, Origin'],
] as const;

/** The SDK exports its translation only as part of a transport. */
function legacyCardOf(card: AgentCard): Promise<unknown> {
  const agent: Partial<A2ARequestHandler> = {
    getAuthenticatedExtendedAgentCard: () => Promise.resolve(card),
  };
  const transport = new LegacyRestTransportHandler(agent as A2ARequestHandler);
  return transport.getAuthenticatedExtendedAgentCard(new ServerCallContext());
}

/** The versions differ in the names of their fields, also within skills and security schemes, but not in values. */
function merge(current: unknown, legacy: unknown): unknown {
  if (Array.isArray(current) && Array.isArray(legacy))
    return current.map((item, index) => merge(item, legacy[index]));
  if (!isObject(current) || !isObject(legacy)) return current === undefined ? legacy : current;
  const merged = Object.entries(current).map(([name, value]) => [name, merge(value, legacy[name])]);
  return { ...legacy, ...Object.fromEntries(merged) };
}
