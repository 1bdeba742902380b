import { PassThrough } from 'node:stream';
import { stringifyJson } from '../../../src/client/values/json.ts';
import type { TestBroker } from '../brokers/broker.ts';
import { until } from '../inbox.ts';
import { TestTerminal } from '../brokers/terminal.ts';

/** A block of a tool result. */
export type Block = Readonly<Record<string, string>>;

/** A client of MCP that writes its own JSON, because the official one can't send a 64-bit integer. */
export abstract class McpCaller implements AsyncDisposable {
  #requests = 0;

  /** Sends a request, and resolves with the JSON text of its response. A bigint keeps its digits. */
  request(method: string, params: object = {}): Promise<string> {
    const id = ++this.#requests;
    return this.exchange(stringifyJson({ jsonrpc: '2.0', id, method, params }, 'request'), id);
  }

  /** The content of a tool's result. Rejects with the text of an error. */
  async blocks(name: string, args: object): Promise<Block[]> {
    const { result, error } = JSON.parse(await this.request('tools/call', { name, arguments: args }));
    if (error || result.isError) throw new Error(error?.message ?? textOf(result.content));
    return result.content;
  }

  /** The text blocks of a tool's result, each on a line of its own. */
  async call(name: string, args: object): Promise<string> {
    return textOf(await this.blocks(name, args));
  }

  async [Symbol.asyncDispose](): Promise<void> {}

  protected abstract exchange(json: string, id: number): Promise<string>;
}

/** The arguments that a tool result suggests for the next call. */
export function suggestedArguments(text: string): object {
  return JSON.parse(/{"task_id".*?}/.exec(text)![0]);
}

/** Calls `/mcp`. */
export class HttpMcpCaller extends McpCaller {
  readonly #broker: TestBroker;
  readonly #query: string;
  readonly #credentials: Readonly<Record<string, string>>;

  constructor(broker: TestBroker, query = '', token?: string) {
    super();
    this.#broker = broker;
    this.#query = query;
    this.#credentials = token === undefined ? {} : { authorization: `Bearer ${token}` };
  }

  protected async exchange(body: string): Promise<string> {
    const headers = {
      'content-type': 'application/json',
      accept: 'application/json, text/event-stream',
      ...this.#credentials,
    };
    const url = `http://127.0.0.1:${this.#broker.embedded.httpPort}/mcp${this.#query}`;
    const response = await (await fetch(url, { method: 'POST', headers, body })).text();
    return /^data: (.*)$/m.exec(response)?.[1] ?? response;
  }
}

/** Calls `agenthub mcp`, which runs in this process from the first request on. */
export class StdioMcpCaller extends McpCaller {
  readonly #broker: TestBroker;
  readonly #stdin = new PassThrough();
  readonly #terminal = new TestTerminal({}, this.#stdin);
  readonly #flags: readonly string[];
  #ended: Promise<unknown> | undefined;

  constructor(broker: TestBroker, ...flags: readonly string[]) {
    super();
    this.#flags = flags;
    this.#broker = broker;
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    this.#stdin.end();
    await this.#ended;
  }

  protected async exchange(json: string, id: number): Promise<string> {
    this.#ended ??= this.#terminal.run(
      'mcp',
      '--broker',
      `127.0.0.1:${this.#broker.embedded.grpcPort}`,
      ...this.#flags,
    );
    this.#stdin.write(`${json}\n`);
    const response = () =>
      this.#terminal.stdout.text.split('\n').find((line) => line && JSON.parse(line).id === id);
    await until(() => response() !== undefined);
    return response()!;
  }
}

function textOf(blocks: readonly Block[]): string {
  return blocks.flatMap(({ text }) => text ?? []).join('\n');
}
