/** A mock of OpenAI's Chat Completions API, whose replies come from a function. */
import { randomUUID } from 'node:crypto';
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import { json } from 'node:stream/consumers';

/** A request, with the texts of its messages by role. */
export interface Prompt {
  readonly user: readonly string[];
  readonly assistant: readonly string[];
  readonly tool: readonly string[];
  /** The names of the tools that the model may call. */
  readonly tools: readonly string[];
}

export interface Reply {
  readonly text?: string;
  readonly calls?: readonly { name: string; arguments: object }[];
  /** Refuses the request with this HTTP status. */
  readonly status?: number;
  /** More headers of that refusal. */
  readonly headers?: Record<string, string>;
  /** Is called after half of the words. The rest follows when it resolves. */
  readonly pause?: (() => Promise<unknown>) | undefined;
  /** Is called with the reply's input and output tokens, when the reply is complete. */
  readonly onFinished?: (tokens: number) => void;
}

interface CompletionRequest {
  readonly messages: { role: string; content?: string | { text: string }[] | null }[];
  readonly tools?: { function: { name: string } }[];
  readonly stream?: boolean;
  readonly stream_options?: { include_usage?: boolean };
}

/** Answers every request as `/v1/chat/completions`. Like the real API, a stream has its usage only on request. */
export function mockOpenAi(model: (prompt: Prompt) => Reply): RequestListener {
  async function complete(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    const request = (await json(incoming)) as CompletionRequest;
    const reply = model(promptOf(request));
    if (reply.status) {
      const headers = { 'content-type': 'application/json', 'x-should-retry': 'false', ...reply.headers };
      return void response.writeHead(reply.status, headers).end('{"error":{"message":"refused"}}');
    }
    const words = reply.text?.split(/(?= )/) ?? [];
    const calls = reply.calls?.map(toolCallOf);
    const usage = usageOf(100 * request.messages.length, words.length);
    const end = { index: 0, finish_reason: calls ? 'tool_calls' : 'stop' };
    const header = { id: `chatcmpl-${randomUUID()}`, created: Math.floor(Date.now() / 1000), model: 'mock' };
    const send = (fields: object) =>
      response.write(
        `data: ${JSON.stringify({ ...header, object: 'chat.completion.chunk', ...fields })}\n\n`,
      );
    const sendDelta = (delta: object) => send({ choices: [{ index: 0, delta, finish_reason: null }] });

    response.setHeader('content-type', request.stream ? 'text/event-stream' : 'application/json');
    if (request.stream) {
      sendDelta({ role: 'assistant', content: '' });
      for (const content of words.splice(0, words.length / 2)) sendDelta({ content });
      await reply.pause?.();
      for (const content of words) sendDelta({ content });
      for (const call of calls ?? []) sendDelta({ tool_calls: [call] });
      send({ choices: [{ ...end, delta: {} }] });
      if (request.stream_options?.include_usage) send({ choices: [], usage });
      response.end('data: [DONE]\n\n');
    } else {
      await reply.pause?.();
      const message = { role: 'assistant', content: reply.text ?? null, tool_calls: calls };
      response.end(
        JSON.stringify({ ...header, object: 'chat.completion', choices: [{ ...end, message }], usage }),
      );
    }
    reply.onFinished?.(usage.total_tokens);
  }
  return (incoming, response) => void complete(incoming, response);
}

function promptOf({ messages, tools = [] }: CompletionRequest): Prompt {
  const texts = (role: string) =>
    messages
      .filter((message) => message.role === role)
      .map(({ content }) =>
        Array.isArray(content) ? content.map(({ text }) => text).join('') : (content ?? ''),
      );
  return {
    user: texts('user'),
    assistant: texts('assistant'),
    tool: texts('tool'),
    tools: tools.map((tool) => tool.function.name),
  };
}

function toolCallOf(call: { name: string; arguments: object }, index: number) {
  const called = { name: call.name, arguments: JSON.stringify(call.arguments) };
  return { index, id: `call_${randomUUID().slice(0, 8)}`, type: 'function', function: called };
}

function usageOf(input: number, output: number) {
  return { prompt_tokens: input, completion_tokens: output, total_tokens: input + output };
}
