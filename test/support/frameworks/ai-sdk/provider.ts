/** An HTTP server with the chat API of OpenAI, whose replies come from a function. */
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { createOpenAICompatible } from '@ai-sdk/openai-compatible';
import { createMockServer } from '../../network/mock-server.ts';

export interface Request {
  readonly model: string;
  /** The last message of the user. */
  readonly prompt: string;
  /** The outputs of all tools so far. */
  readonly results: string[];
  /** The number of earlier replies in the prompt, and of equal earlier requests. */
  readonly turn: number;
  readonly repeats: number;
  readonly seed: number | undefined;
}

export interface Reply {
  readonly text?: string;
  readonly reasoning?: string;
  /** An input that is a string is sent as it is. The id `null` is omitted. */
  readonly calls?: [tool: string, input?: object | string, id?: string | null][];
  readonly finishReason?: string;
  readonly status?: number;
  /** What happens to a stream after its text. A plain response can only stall. */
  readonly fault?: 'error' | 'end' | 'reset' | 'stall';
  /** Leaves the request out of `requests`. */
  readonly isUncounted?: boolean;
}

export type Script = (request: Request) => string | Reply;

/** Gives these replies in turn, and then repeats the outputs of the tools. */
export const turns =
  (...replies: (string | Reply)[]): Script =>
  ({ turn, results }) =>
    replies[turn] ?? results.join(', ');

export const use = (tool: string, input: object = {}): Reply => ({ calls: [[tool, input]] });

const usage = { prompt_tokens: 10, completion_tokens: 2, prompt_tokens_details: { cached_tokens: 4 } };
const HEAD = { id: 'reply', created: 1 };

export class MockProvider {
  /** The bodies, without the choice of streaming. */
  requests: string[] = [];
  private script = turns();
  private readonly server = createMockServer((request, response) => {
    json(request).then(
      (body) => this.respond(body, response),
      () => response.destroy(),
    );
  });

  async start(): Promise<void> {
    await once(this.server.listen(0, '127.0.0.1'), 'listening');
  }

  stop(): void {
    this.server.close().closeAllConnections();
  }

  reset(script: Script): void {
    this.script = script;
    this.requests = [];
  }

  model(id = 'main') {
    const baseURL = `http://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
    return createOpenAICompatible({ name: 'mock', baseURL, supportsStructuredOutputs: true })(id);
  }

  private respond({ stream, stream_options: _options, ...body }, response: ServerResponse): void {
    const key = JSON.stringify(body);
    const contentsOf = (role: string) =>
      body.messages.filter((one) => one.role === role).map((one) => one.content);
    const given = this.script({
      model: body.model,
      prompt: contentsOf('user').at(-1),
      results: contentsOf('tool'),
      turn: contentsOf('assistant').length,
      repeats: this.requests.filter((one) => one === key).length,
      seed: body.seed,
    });
    const reply = typeof given === 'string' ? { text: given } : given;
    if (!reply.isUncounted) this.requests.push(key);
    const { text = '', reasoning, calls = [], status = 200, fault } = reply;
    response.writeHead(status, { 'retry-after-ms': '1', 'set-cookie': 'session=private' });
    if (status !== 200) return void response.end(JSON.stringify({ error: { message: `status ${status}` } }));
    const tool_calls = calls.map(([name, input = {}, id], index) => ({
      index,
      id: id === null ? undefined : (id ?? `call_${index}`),
      function: { name, arguments: typeof input === 'string' ? input : JSON.stringify(input) },
    }));
    const finish_reason = reply.finishReason ?? (calls.length > 0 ? 'tool_calls' : 'stop');
    const message = { content: text, reasoning, tool_calls };
    if (!stream && fault === 'stall') return;
    if (!stream)
      return void response.end(JSON.stringify({ ...HEAD, choices: [{ message, finish_reason }], usage }));

    const eventOf = (data: object) => `data: ${JSON.stringify({ ...HEAD, ...data })}\n\n`;
    const deltas = [{ reasoning }, ...text.split(/(?=[ ,])/).map((content) => ({ content })), { tool_calls }];
    response.write(deltas.map((delta) => eventOf({ choices: [{ delta }] })).join(''), () => {
      if (fault === 'reset') response.destroy();
      if (fault === 'end') response.end();
      if (fault === 'error')
        response.end(eventOf({ error: { message: 'Overloaded', type: 'server_error' } }));
      if (fault === undefined) response.end(eventOf({ choices: [{ delta: {}, finish_reason }], usage }));
    });
  }
}
