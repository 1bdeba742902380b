/** The real package of each provider, and how that provider's server writes an answer. */
import { createAmazonBedrock } from '@ai-sdk/amazon-bedrock';
import { createAnthropic } from '@ai-sdk/anthropic';
import { createGoogleGenerativeAI } from '@ai-sdk/google';
import { createOpenAI } from '@ai-sdk/openai';
import { createOpenAICompatible } from '@ai-sdk/openai-compatible';
import { EventStreamCodec } from '@smithy/core/event-streams';
import type { LanguageModel } from 'ai';

/** Each answer uses 10 + 2 tokens. */
export interface Answer {
  readonly text: string;
  readonly calls: readonly { id: string; name: string; input: object }[];
  /** `stop`, `tools`, `blocked`, or a finish reason of the provider. */
  readonly end: string;
}

export interface Format {
  model(settings: { baseURL: string; apiKey: string }): LanguageModel;
  plain(answer: Answer): object;
  /** A stream has `content`, and then either `end` or `overload`. */
  stream(answer: Answer, request): { content: object[]; end: object[]; overload: object };
  encode(event: object): string | Uint8Array;
}

const encode = (event) => `data: ${JSON.stringify(event)}\n\n`;

function chatCompletions(model: Format['model']): Format {
  const reasons = { stop: 'stop', tools: 'tool_calls', blocked: 'content_filter' };
  const usage = { prompt_tokens: 10, completion_tokens: 2 };
  const choice = (fields) => ({ choices: [{ index: 0, ...fields }] });
  // Some servers give all calls the same index.
  const callOf = ({ id, name, input }) => ({
    index: 0,
    id,
    type: 'function',
    function: { name, arguments: JSON.stringify(input) },
  });
  return {
    model,
    encode,
    plain: ({ text, calls, end }) => ({
      ...choice({
        message: { content: text, tool_calls: calls.map(callOf) },
        finish_reason: reasons[end] ?? end,
      }),
      usage,
    }),
    stream: ({ text, calls, end }, { stream_options }) => ({
      content: [{ content: text }, ...calls.map((call) => ({ tool_calls: [callOf(call)] }))].map((delta) =>
        choice({ delta }),
      ),
      end: [
        choice({ delta: {}, finish_reason: reasons[end] ?? end }),
        ...(stream_options?.include_usage ? [{ choices: [], usage }] : []),
      ],
      overload: { error: { message: 'Busy', type: 'server_error' } },
    }),
  };
}

function responses(): Format {
  const plain = ({ text, calls, end }) => ({
    id: 'response',
    status: { blocked: 'incomplete', failed: 'failed' }[end] ?? 'completed',
    created_at: 1,
    model: 'gpt-4o',
    output: [
      {
        type: 'message',
        id: 'text',
        role: 'assistant',
        content: [{ type: 'output_text', text, annotations: [] }],
      },
      ...calls.map(({ id, name, input }) => ({
        type: 'function_call',
        id,
        call_id: id,
        name,
        arguments: JSON.stringify(input),
        status: 'completed',
      })),
    ],
    incomplete_details: end === 'blocked' ? { reason: 'content_filter' } : null,
    usage: { input_tokens: 10, output_tokens: 2 },
  });
  return {
    model: (settings) => createOpenAI(settings)('gpt-4o'),
    encode,
    plain,
    stream: (answer) => ({
      content: plain(answer).output.flatMap((item, output_index) => [
        { type: 'response.output_item.added', output_index, item },
        ...(item.content
          ? [{ type: 'response.output_text.delta', item_id: item.id, delta: answer.text }]
          : []),
        { type: 'response.output_item.done', output_index, item },
      ]),
      end: [
        {
          type: `response.${plain(answer).status}`,
          sequence_number: 9,
          response: plain(answer),
        },
      ],
      overload: {
        type: 'error',
        sequence_number: 9,
        error: { type: 'server_error', code: 'server_error', message: 'Busy' },
      },
    }),
  };
}

function anthropic(): Format {
  const reasons = { stop: 'end_turn', tools: 'tool_use', blocked: 'refusal' };
  const usage = { input_tokens: 10, output_tokens: 2 };
  const block = (index, content_block, delta) => [
    { type: 'content_block_start', index, content_block },
    { type: 'content_block_delta', index, delta },
    { type: 'content_block_stop', index },
  ];
  return {
    model: (settings) => createAnthropic(settings)('claude-sonnet-4-5'),
    encode,
    plain: ({ text, calls, end }) => ({
      type: 'message',
      content: [{ type: 'text', text }, ...calls.map((call) => ({ type: 'tool_use', ...call }))],
      stop_reason: reasons[end] ?? end,
      usage,
    }),
    stream: ({ text, calls, end }) => ({
      content: [
        { type: 'message_start', message: { usage } },
        ...block(0, { type: 'text', text: '' }, { type: 'text_delta', text }),
        ...calls.flatMap(({ input, ...call }, at) =>
          block(
            at + 1,
            { type: 'tool_use', ...call },
            { type: 'input_json_delta', partial_json: JSON.stringify(input) },
          ),
        ),
      ],
      end: [
        { type: 'message_delta', delta: { stop_reason: reasons[end] ?? end }, usage },
        { type: 'message_stop' },
      ],
      overload: { type: 'error', error: { type: 'overloaded_error', message: 'Busy' } },
    }),
  };
}

function google(): Format {
  const reasons = { stop: 'STOP', tools: 'STOP', blocked: 'SAFETY' };
  const usageMetadata = { promptTokenCount: 10, candidatesTokenCount: 2 };
  const candidate = (fields) => ({ candidates: [fields], usageMetadata });
  const contentOf = ({ text, calls }) => ({
    role: 'model',
    parts: [{ text }, ...calls.map(({ input, ...call }) => ({ functionCall: { ...call, args: input } }))],
  });
  return {
    model: (settings) => createGoogleGenerativeAI(settings)('gemini-2.5-flash'),
    encode,
    plain: (answer) =>
      candidate(
        answer.end === 'blocked'
          ? { finishReason: 'SAFETY' }
          : { content: contentOf(answer), finishReason: reasons[answer.end] ?? answer.end },
      ),
    stream: (answer) => ({
      content: [candidate({ content: contentOf(answer) })],
      end: [candidate({ finishReason: reasons[answer.end] ?? answer.end })],
      overload: { error: { code: 503, status: 'UNAVAILABLE', message: 'Busy' } },
    }),
  };
}

function bedrock(): Format {
  const reasons = { stop: 'end_turn', tools: 'tool_use', blocked: 'guardrail_intervened' };
  const usage = { inputTokens: 10, outputTokens: 2, totalTokens: 12 };
  const codec = new EventStreamCodec(String, (text) => Buffer.from(text));
  const block = (contentBlockIndex, start, delta) => [
    { type: 'contentBlockStart', contentBlockIndex, start },
    { type: 'contentBlockDelta', contentBlockIndex, delta },
    { type: 'contentBlockStop', contentBlockIndex },
  ];
  return {
    model: (settings) => createAmazonBedrock({ ...settings, region: 'us-east-1' })('amazon.nova-pro-v1:0'),
    encode({ type, kind = 'event', ...body }) {
      const headers = {
        ':message-type': { type: 'string', value: kind },
        [`:${kind}-type`]: { type: 'string', value: type },
      };
      return codec.encode({ headers, body: Buffer.from(JSON.stringify(body)) });
    },
    plain({ text, calls, end }) {
      const content = [
        { text },
        ...calls.map(({ id, ...call }) => ({ toolUse: { toolUseId: id, ...call } })),
      ];
      return { output: { message: { role: 'assistant', content } }, stopReason: reasons[end] ?? end, usage };
    },
    stream: ({ text, calls, end }) => ({
      content: [
        ...block(0, {}, { text }),
        ...calls.flatMap(({ id, name, input }, at) =>
          block(at + 1, { toolUse: { toolUseId: id, name } }, { toolUse: { input: JSON.stringify(input) } }),
        ),
      ],
      end: [
        { type: 'messageStop', stopReason: reasons[end] ?? end },
        { type: 'metadata', usage },
      ],
      overload: { type: 'throttlingException', kind: 'exception', message: 'Busy' },
    }),
  };
}

export const FORMATS: Record<string, Format> = {
  Anthropic: anthropic(),
  Bedrock: bedrock(),
  Google: google(),
  'OpenAI Responses': responses(),
  'OpenAI Chat Completions': chatCompletions((settings) => createOpenAI(settings).chat('gpt-4o')),
  'OpenAI-compatible': chatCompletions((settings) =>
    createOpenAICompatible({ ...settings, name: 'local' })('small'),
  ),
};
