import type { IncomingMessage, ServerResponse } from 'node:http';
import { createMcpHandler, isJSONRPCRequest, ProtocolError } from '@modelcontextprotocol/server';
import type { Api } from '../../../api/api.ts';
import type { Client } from '../../../api/client.ts';
import { advice, duration } from '../../../config/kinds.ts';
import type { Clock } from '../../../std/clock.ts';
import { promised } from '../../../std/done.ts';
import { HubError, invalid, toHubError } from '../../../std/errors.ts';
import type { Logger } from '../../../std/logger.ts';
import { readBody } from '../../../transport/http/api/body.ts';
import type { BufferBudget, Reservation } from '../../../transport/http/api/buffer-budget.ts';
import { acceptsEventStream } from '../../../transport/http/api/event-stream.ts';
import type { Exchange, ExchangeHandler } from '../../../transport/http/api/exchange.ts';
import { callInfoOf } from '../../../transport/http/api/exchange.ts';
import { setAdviceHeaders, statusOf } from '../../../transport/http/api/problem.ts';
import type { CardTool } from '../cards/card-tool.ts';
import { listCardTools } from '../cards/card-tools.ts';
import { parseMessage } from '../message.ts';
import { TaskRunner } from '../tasks/task-runner.ts';
import { TOOL_PREFIX } from '../cards/tool-name.ts';
import { mcpServer } from '../tools.ts';
import { expandAccept } from './accept.ts';
import { ApiBroker } from './api-broker.ts';
import type { ProtectedResource } from './protected-resource.ts';
import { challengeOf, resourceUrl } from './protected-resource.ts';
import { StatelessForms } from './stateless-forms.ts';

/** MCP over Streamable HTTP. Each request gets its own server, so nothing ties a client to this broker. */
export function mcpEndpoint(options: McpEndpointOptions): ExchangeHandler {
  const forms = new StatelessForms(options.clock);
  return (exchange) =>
    serve(exchange, forms, options).catch((error: unknown) => sendError(exchange, error, options));
}

/** The dependencies and limits of {@link mcpEndpoint}. */
export interface McpEndpointOptions {
  readonly api: Api;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly version: string;
  /** The largest request body. */
  readonly taskBytes: number;
  /** The memory for request bodies and unread responses. */
  readonly budget: BufferBudget;
  /** Where clients sign in, if they can. */
  readonly resource: ProtectedResource | undefined;
}

const WAIT = duration(0, 3_600_000);
const DEFAULT_WAIT = '45s';
/** The interval of comments in the response to a waiting call, in milliseconds. Proxies may close it after 5 s of silence. */
const KEEP_ALIVE_MS = 3000;
/** The JSON-RPC code with which the MCP SDK, too, refuses a request at the level of HTTP. */
const REFUSED = -32000;
/** The port decides about these headers of a response. */
const PORT_HEADERS = new Set(['cache-control', 'connection']);

async function serve(exchange: Exchange, forms: StatelessForms, options: McpEndpointOptions): Promise<void> {
  const { api, clock, version, taskBytes, budget, resource } = options;
  const { request, response, signal } = exchange;
  const call = {
    ...callInfoOf(exchange, `${request.method} /mcp`),
    resource: resource && resourceUrl(resource),
  };
  const client = await promised<Client>((done) => api.authenticate(call, done));
  if (request.method !== 'POST') {
    response.setHeader('allow', 'POST');
    throw new HubError('unimplemented', 'use POST; this server has no sessions');
  }
  const url = new URL(request.url ?? '', 'http://localhost');
  const waitMs = WAIT.parse(url.searchParams.get('wait') ?? DEFAULT_WAIT);
  if (waitMs === undefined) throw invalid('wait', advice(WAIT));
  const elicitation = elicitationIn(url);
  const requester = url.searchParams.get('agent') ?? client.defaultRequester;
  const buffer = budget.reserve(signal);
  buffer.chargeTo(client.tenant);
  const parsedBody = parseMessage(await readBody({ request, buffer, taskBytes }));
  const broker = new ApiBroker(client, requester, exchange);
  if (await forms.receive(parsedBody, broker)) return void response.writeHead(202).end();
  if (elicitation) forms.markClient(parsedBody, response);
  const showForm = forms.isMarked(request) ? forms.show : undefined;
  const cardTools = await cardToolsFor(parsedBody, broker);
  const tasks = new TaskRunner(clock, signal);
  const connection = (): Promise<ApiBroker> => Promise.resolve(broker);
  const mayWait = isJSONRPCRequest(parsedBody) && parsedBody.method === 'tools/call';
  const handler = createMcpHandler(
    () => mcpServer({ connection, tasks, cardTools, clock, version, waitMs, elicitation, showForm }),
    {
      // This server sends no notifications outside of calls.
      maxSubscriptions: 0,
      // Only an event stream can carry comments.
      responseMode: mayWait && acceptsEventStream(request.headers.accept) ? 'sse' : 'auto',
      keepAliveMs: KEEP_ALIVE_MS,
    },
  );
  await send(await handler.fetch(fetchRequestOf(url, request, response), { parsedBody }), response, buffer);
}

function elicitationIn({ searchParams }: URL): boolean {
  const value = searchParams.get('elicitation') ?? 'true';
  if (value !== 'true' && value !== 'false') throw invalid('elicitation', 'must be true or false');
  return value === 'true';
}

/** Reads the registry only for the messages that need it. A failure of the registry does not hide the other tools. */
async function cardToolsFor(message: unknown, broker: ApiBroker): Promise<CardTool[]> {
  if (!isJSONRPCRequest(message)) return [];
  if (message.method === 'tools/list') return listCardTools(broker).catch(() => []);
  const name = message.method === 'tools/call' && message.params?.['name'];
  return typeof name === 'string' && name.startsWith(TOOL_PREFIX) ? listCardTools(broker) : [];
}

/** The request without its body. Its signal outlasts that of the exchange, after which a response is still sent. */
function fetchRequestOf(url: URL, { headersDistinct }: IncomingMessage, response: ServerResponse): Request {
  const closed = new AbortController();
  if (response.closed) closed.abort();
  response.once('close', () => closed.abort());
  const headers = new Headers();
  for (const [name, values = []] of Object.entries(headersDistinct)) headers.set(name, values.join(', '));
  headers.set('accept', expandAccept(headers.get('accept') ?? undefined));
  return new Request(url, { method: 'POST', headers, signal: closed.signal });
}

async function send(
  { status, headers, body }: Response,
  response: ServerResponse,
  buffer: Reservation,
): Promise<void> {
  for (const [name, value] of headers) if (!PORT_HEADERS.has(name)) response.setHeader(name, value);
  response.statusCode = status;
  for await (const chunk of (body ?? []) as AsyncIterable<Uint8Array>) {
    buffer.resize(response.writableLength + chunk.length);
    response.write(chunk);
  }
  response.end();
}

/** Ends a response with a JSON-RPC error. A response that has already begun is cut off. */
function sendError(
  { request, response }: Exchange,
  thrown: unknown,
  { logger, resource }: McpEndpointOptions,
): void {
  const error = toHubError(thrown);
  const [status, code] = thrown instanceof ProtocolError ? [400, thrown.code] : [statusOf(error), REFUSED];
  if (status === 500) logger.error({ error }, 'an MCP request failed');
  if (response.headersSent) return void response.destroy();
  setAdviceHeaders(response, status, error);
  if (status === 401 && resource)
    response.setHeader(
      'www-authenticate',
      challengeOf(resource, request.headers.authorization !== undefined),
    );
  const { message } = thrown instanceof ProtocolError ? thrown : error;
  const body = JSON.stringify({ jsonrpc: '2.0', id: null, error: { code, message } });
  response.writeHead(status, {
    'content-type': 'application/json',
    'content-length': Buffer.byteLength(body),
  });
  response.end(body);
}
