/** Serves script.ts as OpenAI's Chat Completions API, so that the agent runs as it does with a real model. */
import { randomUUID } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { json } from 'node:stream/consumers';
import { setTimeout } from 'node:timers/promises';
import type { Message, Reply } from './script.ts';
import { POLICY_REPLY, supportReply } from './script.ts';

const WORD_MS = 150;

/** How Pydantic AI puts a text file into a message. */
const TEXT_FILE = /^-----BEGIN FILE .*? type="(.*?)"-----\n(.*)\n-----END FILE/s;
const DATA_URL = /^data:(.*?);base64,(.*)/s;

interface ContentPart {
  readonly text?: string;
  readonly image_url?: { readonly url: string };
  readonly file?: { readonly file_data: string };
}

interface ApiMessage {
  readonly role: string;
  readonly content?: string | readonly ContentPart[] | null;
  readonly tool_call_id?: string;
}

interface CompletionRequest {
  readonly stream?: boolean;
  readonly tools?: readonly unknown[];
  readonly messages: readonly ApiMessage[];
}

/** Answers every request as `/chat/completions`. */
export function scriptedModel(request: IncomingMessage, response: ServerResponse): void {
  json(request)
    .then((body) => complete(body as CompletionRequest, response))
    .catch(() => response.destroy());
}

async function complete(request: CompletionRequest, response: ServerResponse): Promise<void> {
  const { reasoning, text, calls = {} } = replyTo(request);
  const header = { id: randomUUID(), object: 'chat.completion.chunk', created: 1, model: 'scripted' };
  const toolCalls = Object.entries(calls).map(([name, input], index) => {
    const id = `${name}-${randomUUID().slice(0, 8)}`;
    return { index, id, type: 'function', function: { name, arguments: JSON.stringify(input) } };
  });
  const [input, output] = [tokensOf(JSON.stringify(request.messages)), tokensOf(text)];
  const usage = { prompt_tokens: input, completion_tokens: output, total_tokens: input + output };
  const finishReason = toolCalls.length > 0 ? 'tool_calls' : 'stop';
  if (!request.stream) {
    const message = { role: 'assistant', content: text, tool_calls: toolCalls };
    const choices = [{ index: 0, message, finish_reason: finishReason }];
    response.setHeader('content-type', 'application/json');
    response.end(JSON.stringify({ ...header, object: 'chat.completion', choices, usage }));
    return;
  }
  const send = (delta: object, finish_reason?: string): void => {
    const chunk = { ...header, choices: [{ index: 0, delta, finish_reason }], usage: finish_reason && usage };
    response.write(`data: ${JSON.stringify(chunk)}\n\n`);
  };
  response.setHeader('content-type', 'text/event-stream');
  const deltas = [
    ...(reasoning?.split(/(?= )/) ?? []).map((reasoning_content) => ({ reasoning_content })),
    ...text.split(/(?= )/).map((content) => ({ content })),
  ];
  for (const delta of deltas) {
    await setTimeout(WORD_MS, undefined, { ref: false });
    if (response.destroyed) return;
    send(delta);
  }
  send({ tool_calls: toolCalls }, finishReason);
  response.end('data: [DONE]\n\n');
}

/** Only the support agent has tools. The id of each call begins with the name of its tool. */
function replyTo({ tools, messages }: CompletionRequest): Reply {
  if (tools === undefined) return POLICY_REPLY;
  const turnStart = messages.findLastIndex(({ role }) => role === 'user') + 1;
  const results = messages.slice(turnStart).filter(({ role }) => role === 'tool');
  const outputs = new Map(results.map((one) => [one.tool_call_id!.split('-')[0]!, messageOf(one).text]));
  return supportReply(messages.slice(0, turnStart).map(messageOf), outputs);
}

function messageOf({ role, content }: ApiMessage): Message {
  const parts = typeof content === 'string' ? [{ text: content }] : (content ?? []);
  const texts = parts.filter((part) => fileIn(part) === undefined).map(({ text }) => text);
  return { role, text: texts.join(''), files: parts.flatMap((part) => fileIn(part) ?? []) };
}

function fileIn({ text, image_url, file }: ContentPart): { type: string; bytes: number } | undefined {
  const url = image_url?.url ?? file?.file_data;
  const [, type, data = ''] = (url ? DATA_URL.exec(url) : TEXT_FILE.exec(text ?? '')) ?? [];
  return type ? { type, bytes: Buffer.byteLength(data, url ? 'base64' : 'utf8') } : undefined;
}

function tokensOf(text: string): number {
  return Math.ceil(text.length / 4);
}
