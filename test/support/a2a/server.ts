import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import type { Message } from '@a2a-js/sdk';
import {
  AgentCard,
  SendMessageRequest,
  StreamResponse,
  Task,
  TaskArtifactUpdateEvent,
  TaskStatusUpdateEvent,
  Message as MessageCodec,
} from '@a2a-js/sdk';
import { LegacyJsonRpcTransportHandler } from '@a2a-js/sdk/compat/v0_3/server';
import { restStatusFor, toRestErrorBody } from '@a2a-js/sdk/errors';
import type { ExecutionEventBus, RequestContext } from '@a2a-js/sdk/server';
import {
  AgentEvent,
  DefaultRequestHandler,
  InMemoryTaskStore,
  JsonRpcTransportHandler,
  ServerCallContext,
} from '@a2a-js/sdk/server';
import { createMockServer } from '../network/mock-server.ts';

/** How a server is reached. */
export interface ServerOptions {
  /** Default: `1.0`. `0.3` and `1.0` are JSON-RPC; `REST` is 1.0. */
  readonly protocol?: '1.0' | '0.3' | 'REST';
  /** Default: true. */
  readonly streaming?: boolean;
  /** Whether the card has the real port. Default: it has another one, as the card of a server in a container does. */
  readonly namesItsPort?: boolean;
  /** Fields that are added to the card. */
  readonly card?: object;
}

/** What an agent does with a message. */
export type Agent = (turn: Turn) => unknown;

/** An A2A server on the SDK's `DefaultRequestHandler`, on loopback. */
export class TestA2aServer implements AsyncDisposable {
  /** Every message that the agent has been given. */
  readonly executions: Turn[] = [];
  /** The ids of the tasks that the agent was told to cancel. */
  readonly cancelled: string[] = [];
  /** The operation and the headers of every request. The operation is the JSON-RPC method, or the path. */
  readonly requests: { operation: string; headers: IncomingHttpHeaders }[] = [];
  /** Runs before a request is handled. If it returns true, it has dealt with the request. */
  intercept: (operation: string, response: ServerResponse, rpcId: unknown) => boolean = () => false;
  private readonly http = createMockServer((request, response) => void this.serve(request, response));
  private readonly streams = new Set<ServerResponse>();
  private readonly agent: Agent;
  private readonly options: ServerOptions;
  private handler!: DefaultRequestHandler;
  private port = 0;

  constructor(agent: Agent, options: ServerOptions = {}) {
    this.agent = agent;
    this.options = options;
    this.forgetTasks();
  }

  get url(): string {
    return `http://127.0.0.1:${this.port}`;
  }

  /** Listens; after {@link stop}, on the same port. */
  async start(): Promise<this> {
    await once(this.http.listen(this.port, '127.0.0.1'), 'listening');
    this.port = (this.http.address() as AddressInfo).port;
    return this;
  }

  /** Stops listening, and breaks all connections. The agent goes on. */
  async stop(): Promise<void> {
    const closed = new Promise((resolve) => this.http.close(resolve));
    this.http.closeAllConnections();
    await closed;
  }

  /** Breaks the open streams. */
  breakStreams(): void {
    for (const response of this.streams) response.destroy();
  }

  /** Loses all tasks, as a restart of the process does. */
  forgetTasks(): void {
    this.handler = new DefaultRequestHandler(AgentCard.fromJSON(this.card()), new InMemoryTaskStore(), {
      execute: async (context, bus) => {
        const turn = new Turn(context, bus);
        this.executions.push(turn);
        await this.agent(turn);
      },
      cancelTask: async (taskId) => {
        this.cancelled.push(taskId);
        this.executions.findLast((turn) => turn.taskId === taskId)!.status('CANCELED');
      },
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  private card(): object {
    const { protocol = '1.0', streaming = true, namesItsPort = false, card } = this.options;
    const url = `http://127.0.0.1:${namesItsPort ? this.port : 1}/${protocol === 'REST' ? 'rest' : 'rpc'}`;
    const protocolBinding = protocol === 'REST' ? 'HTTP+JSON' : 'JSONRPC';
    return {
      name: 'Travel agent',
      description: 'Books trips',
      version: '2.1.0',
      capabilities: { streaming },
      defaultInputModes: ['text/plain'],
      defaultOutputModes: ['text/plain'],
      skills: [{ id: 'book', name: 'Book', description: 'Books', tags: ['travel'], examples: ['To Rome'] }],
      ...(protocol === '0.3'
        ? { url, protocolVersion: '0.3.0' }
        : { supportedInterfaces: [{ url, protocolBinding, protocolVersion: '1.0' }] }),
      ...card,
    };
  }

  private async serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { pathname } = new URL(request.url!, this.url);
    const body = (await json(request).catch(() => ({}))) as Record<string, unknown>;
    const operation = typeof body.method === 'string' ? body.method : pathname;
    this.requests.push({ operation, headers: request.headers });
    if (this.intercept(operation, response, body.id)) return;
    try {
      const result = await this.dispatch(pathname, body, request.headers);
      if (result === undefined) return void response.writeHead(404).end();
      if (!(Symbol.asyncIterator in result)) return void response.end(JSON.stringify(result));
      this.streams.add(response);
      // Like the SDK's express handlers, this reads to the end after a disconnect, which keeps the store current.
      for await (const event of result as AsyncIterable<StreamResponse>) {
        if (!response.headersSent) response.writeHead(200, { 'content-type': 'text/event-stream' });
        response.write(
          `data: ${JSON.stringify('payload' in event ? StreamResponse.toJSON(event) : event)}\n\n`,
        );
      }
      response.end();
    } catch (error) {
      if (response.headersSent) return void response.destroy();
      const status = restStatusFor(error);
      const rpc = { jsonrpc: '2.0', id: body.id, error: JsonRpcTransportHandler.mapToJSONRPCError(error) };
      if (pathname === '/rpc') response.end(JSON.stringify(rpc));
      else response.writeHead(status).end(JSON.stringify(toRestErrorBody(error, status)));
    } finally {
      this.streams.delete(response);
    }
  }

  /** The SDK has REST only as express middleware, so those routes are here. */
  private async dispatch(
    path: string,
    body: Record<string, unknown>,
    headers: IncomingHttpHeaders,
  ): Promise<object | undefined> {
    const { handler } = this;
    const context = new ServerCallContext({
      requestedExtensions: headers['a2a-extensions']?.toString().split(','),
    });
    if (path === '/.well-known/agent-card.json') return this.card();
    const Transport =
      this.options.protocol === '0.3' ? LegacyJsonRpcTransportHandler : JsonRpcTransportHandler;
    if (path === '/rpc') return new Transport(handler).handle(body, context);
    if (path === '/rest/message:stream')
      return handler.sendMessageStream(SendMessageRequest.fromJSON(body), context);
    const [, id, verb] = /^\/rest\/tasks\/([^:]+)(?::(\w+))?$/.exec(path) ?? [];
    if (id === undefined) return undefined;
    const task = { id, tenant: '', metadata: undefined };
    if (verb === 'subscribe') return handler.resubscribe(task, context);
    return Task.toJSON(
      await (verb === 'cancel' ? handler.cancelTask(task, context) : handler.getTask(task, context)),
    ) as object;
  }
}

/** One message to the agent, and the means to respond. Parts are text, or ProtoJSON. */
export class Turn {
  readonly message: Message;
  readonly taskId: string;
  readonly context: RequestContext;
  private readonly bus: ExecutionEventBus;
  private readonly gate = Promise.withResolvers<void>();

  constructor(context: RequestContext, bus: ExecutionEventBus) {
    this.context = context;
    this.message = context.userMessage;
    this.taskId = context.taskId;
    this.bus = bus;
  }

  /** The value of the first part of the message. */
  get value(): unknown {
    return this.message.parts[0]?.content?.value;
  }

  /** Publishes the task, which must be the first event. */
  begin(): void {
    const { task, contextId } = this.context;
    const status = { state: 'TASK_STATE_SUBMITTED' };
    this.bus.publish(AgentEvent.task(task ?? Task.fromJSON({ id: this.taskId, contextId, status })));
  }

  status(state: string, ...parts: readonly (string | object)[]): void {
    const message = parts.length === 0 ? undefined : this.messageOf(parts);
    const status = { state: `TASK_STATE_${state}`, message, timestamp: new Date().toISOString() };
    this.bus.publish(AgentEvent.statusUpdate(TaskStatusUpdateEvent.fromJSON({ ...this.ids(), status })));
  }

  artifact(artifactId: string, part: string | object, { append = false, lastChunk = false } = {}): void {
    const update = { ...this.ids(), artifact: { artifactId, parts: [partOf(part)] }, append, lastChunk };
    this.bus.publish(AgentEvent.artifactUpdate(TaskArtifactUpdateEvent.fromJSON(update)));
  }

  /** Responds with a bare message. */
  reply(...parts: readonly (string | object)[]): void {
    this.bus.publish(AgentEvent.message(MessageCodec.fromJSON({ ...this.messageOf(parts), taskId: '' })));
  }

  /** Resolves when the test calls {@link proceed}. */
  wait(): Promise<void> {
    return this.gate.promise;
  }

  proceed(): void {
    this.gate.resolve();
  }

  private ids(): object {
    return { taskId: this.taskId, contextId: this.context.contextId };
  }

  private messageOf(parts: readonly (string | object)[]): object {
    return { ...this.ids(), messageId: randomUUID(), role: 'ROLE_AGENT', parts: parts.map(partOf) };
  }
}

function partOf(part: string | object): object {
  return typeof part === 'string' ? { text: part } : part;
}
