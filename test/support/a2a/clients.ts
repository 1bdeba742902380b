import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import {
  CancelTaskRequest,
  GetTaskRequest,
  ListTasksRequest,
  ListTasksResponse,
  SendMessageRequest,
  StreamResponse,
  SubscribeToTaskRequest,
  Task,
} from '@a2a-js/sdk';
import type { Client } from '@a2a-js/sdk/client';
import {
  ClientFactory,
  DefaultAgentCardResolver,
  JsonRpcTransportFactory,
  RestTransportFactory,
} from '@a2a-js/sdk/client';
import { GrpcTransportFactory } from '@a2a-js/sdk/client/grpc';
import { parseLegacyAgentCard } from '@a2a-js/sdk/compat/v0_3/client';
import { Inbox } from '../inbox.ts';

const ROOT = join(import.meta.dirname, '../../..');

/** An official A2A client. Requests and responses are ProtoJSON of A2A 1.0, whatever the client sends. */
export interface OfficialClient {
  /** Yields the response of an operation, or the events of its stream. The text of an error names its A2A type. */
  call(operation: Operation, request: object): AsyncGenerator<Json>;
  close(): void;
}

type Operation = 'card' | 'send' | 'stream' | 'get' | 'list' | 'cancel' | 'subscribe';
type Json = ReturnType<typeof JSON.parse>;

/** A client library, and the way in which it reaches an agent. */
export interface ClientKind {
  readonly name: string;
  readonly version: '1.0' | '0.3';
  /** Connects through the card at `url`, and sends `token` with every call. */
  connect(url: string, token: string): Promise<OfficialClient>;
}

const BINDINGS = ['JSONRPC', 'HTTP+JSON', 'GRPC'];

/** `@a2a-js/sdk` with each binding. */
export const JS_CLIENTS = [
  ...BINDINGS.map((binding) => jsClient('1.0', binding)),
  jsClient('0.3', 'JSONRPC'),
];

/** `a2a-sdk` with each binding. `make e2e` installs both of its versions. */
export const PYTHON_CLIENTS = [
  ...BINDINGS.map((binding) => pythonClient('1.0', binding)),
  pythonClient('0.3', 'JSONRPC'),
];

function jsClient(version: ClientKind['version'], binding: string): ClientKind {
  return {
    name: `@a2a-js/sdk, ${binding} ${version}`,
    version,
    async connect(url, token) {
      const headers = { authorization: `Bearer ${token}` };
      const fetchImpl: typeof fetch = (input, init) =>
        fetch(input, { ...init, headers: { ...init?.headers, ...headers } });
      const card =
        version === '1.0'
          ? await new DefaultAgentCardResolver({ fetchImpl }).resolve(url)
          : await legacyCard(await fetchImpl(`${url}.well-known/agent-card.json`));
      const transports = [
        new JsonRpcTransportFactory({ legacyCompat: { enabled: version === '0.3' } }),
        new RestTransportFactory(),
        new GrpcTransportFactory(),
      ].filter(({ protocolName }) => protocolName === binding);
      const client = await new ClientFactory({ transports }).createFromAgentCard(card);
      if (client.protocolVersion !== version) throw new Error(`the client speaks ${client.protocolVersion}`);
      const closed = new AbortController();
      const options = { serviceParameters: headers, signal: closed.signal };
      return {
        async *call(operation, request) {
          try {
            yield* callJs(client, operation, request, options);
          } catch (error) {
            throw new Error(String(error), { cause: error });
          }
        },
        close: () => closed.abort(),
      };
    },
  };
}

/** Reads only the fields that a client of 0.3 knows. */
async function legacyCard(response: Response) {
  const { supportedInterfaces, ...card } = await response.json();
  return parseLegacyAgentCard(card);
}

async function* callJs(client: Client, operation: Operation, request: object, options: object) {
  switch (operation) {
    case 'card':
      return yield await client.getAgentCard(options);
    case 'send':
      return yield Task.toJSON(
        (await client.sendMessage(SendMessageRequest.fromJSON(request), options)) as Task,
      );
    case 'get':
      return yield Task.toJSON(await client.getTask(GetTaskRequest.fromJSON(request), options));
    case 'list':
      return yield ListTasksResponse.toJSON(
        await client.listTasks(ListTasksRequest.fromJSON(request), options),
      );
    case 'cancel':
      return yield Task.toJSON(await client.cancelTask(CancelTaskRequest.fromJSON(request), options));
    case 'stream':
    case 'subscribe': {
      const events =
        operation === 'stream'
          ? client.sendMessageStream(SendMessageRequest.fromJSON(request), options)
          : client.resubscribeTask(SubscribeToTaskRequest.fromJSON(request), options);
      for await (const event of events) yield StreamResponse.toJSON(event);
    }
  }
}

function pythonClient(version: ClientKind['version'], binding: string): ClientKind {
  const [environment, script] = version === '1.0' ? ['a2a-1', 'client_1.py'] : ['a2a-0.3', 'client_0_3.py'];
  return {
    name: `a2a-sdk, ${binding} ${version}`,
    version,
    async connect(url, token) {
      const child = spawn(
        join(ROOT, '.tools', environment, 'bin/python'),
        [join(ROOT, 'test/e2e/a2a', script), url, token, binding],
        { env: { PYTHONDONTWRITEBYTECODE: '1' }, stdio: ['pipe', 'pipe', 'inherit'] },
      );
      const lines = new Inbox<{ id: number; value?: Json; error?: string }>();
      createInterface(child.stdout).on('line', (line) => lines.push(JSON.parse(line)));
      child.on('error', (error) => lines.end(error));
      child.on('close', (code) => lines.end(new Error(`${script} has ended with code ${code}`)));
      let calls = 0;
      return {
        async *call(operation, request) {
          const id = ++calls;
          child.stdin.write(`${JSON.stringify({ id, operation, request })}\n`);
          for (;;) {
            const { value, error } = await lines.next((line) => line.id === id);
            if (error !== undefined) throw new Error(error);
            if (value === undefined) return;
            yield value;
          }
        },
        close: () => child.kill(),
      };
    },
  };
}
