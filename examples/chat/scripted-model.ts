/** Serves script.ts as OpenAI's Chat Completions API, so that the agent runs as it does with a real model. */
import { randomUUID } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { json } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import type { Reply } from './script.ts';
import { POLICY_REPLY, supportReply } from './script.ts';

const WORD_MS = 150;

interface CompletionRequest {
  readonly tools?: readonly unknown[];
  readonly messages: readonly {
    readonly role: string;
    readonly content: string;
    readonly tool_call_id?: string;
  }[];
}

/** Answers every request with a stream. */
export function scriptedModel(request: IncomingMessage, response: ServerResponse): void {
  json(request)
    .then((body) => complete(body as CompletionRequest, response))
    .catch(() => response.destroy());
}

async function complete(request: CompletionRequest, response: ServerResponse): Promise<void> {
  const { text, calls = {} } = replyTo(request);
  const header = { id: randomUUID(), object: 'chat.completion.chunk', created: 1, model: 'scripted' };
  const send = (delta: object, finish_reason?: string, usage?: object): void => {
    const chunk = { ...header, choices: [{ index: 0, delta, finish_reason }], usage };
    response.write(`data: ${JSON.stringify(chunk)}\n\n`);
  };
  response.setHeader('content-type', 'text/event-stream');
  for (const content of text.split(/(?= )/)) {
    await setTimeout(WORD_MS, undefined, { ref: false });
    if (response.destroyed) return;
    send({ content });
  }
  const toolCalls = Object.entries(calls).map(([name, input], index) => {
    return { index, id: name, type: 'function', function: { name, arguments: JSON.stringify(input) } };
  });
  const [input, output] = [tokensOf(JSON.stringify(request.messages)), tokensOf(text)];
  const usage = { prompt_tokens: input, completion_tokens: output, total_tokens: input + output };
  send({ tool_calls: toolCalls }, toolCalls.length > 0 ? 'tool_calls' : 'stop', usage);
  response.end('data: [DONE]\n\n');
}

/** Only the support agent has tools. The id of each call is the name of its tool. */
function replyTo({ tools, messages }: CompletionRequest): Reply {
  if (tools === undefined) return POLICY_REPLY;
  const outputs = new Map(messages.map(({ tool_call_id = '', content }) => [tool_call_id, content]));
  return supportReply(messages.find(({ role }) => role === 'user')?.content ?? '', outputs);
}

function tokensOf(text: string): number {
  return Math.ceil(text.length / 4);
}
