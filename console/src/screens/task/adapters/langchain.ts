import type { Block, Fields, Formats } from './reading.ts';
import { block, call, fieldsOf, itemsOf } from './reading.ts';

/** Providers repeat a message's `tool_calls` in its content, under these types. */
const CALL_TYPES = new Set<unknown>(['tool_call', 'tool_use', 'function_call']);

/** The steps of the adapter for LangChain. */
export const LANGCHAIN: Formats = {
  model({ response }) {
    const [first, ...others] = itemsOf(tagged('ModelResponse', response)['result']);
    const { type, content, tool_calls, invalid_tool_calls, usage_metadata, response_metadata } = tagged(
      'message',
      first,
    );
    if (type !== 'ai' && type !== 'AIMessageChunk') return undefined;
    const { input_tokens: inputTokens, output_tokens: outputTokens } = fieldsOf(usage_metadata);
    const { model_name: model, finish_reason: finishReason } = fieldsOf(response_metadata);
    const blocks = [
      ...[content].flat().flatMap(blocksOf),
      ...[...itemsOf(tool_calls), ...itemsOf(invalid_tool_calls)].map(callOf),
      // A structured response has its tool message in the model's step.
      ...others.map((message) => toolMessage(message) ?? block('other', message)),
    ];
    return { blocks, model, finishReason, inputTokens, outputTokens };
  },
  tool: toolMessage,
};

function toolMessage(stored: unknown): Block | undefined {
  const { type, status, content } = tagged('message', stored);
  return type === 'tool' ? block(status === 'error' ? 'error' : 'output', content) : undefined;
}

function tagged(tag: string, stored: unknown): Fields {
  const { $, value } = fieldsOf(stored);
  return $ === tag ? fieldsOf(value) : {};
}

function blocksOf(part: unknown): Block[] {
  const { type, text, thinking, reasoning = thinking } = fieldsOf(part);
  if (typeof part === 'string' || type === 'text') return [block('text', text ?? part)];
  if (type === 'thinking' || type === 'reasoning') return [block('reasoning', reasoning ?? part)];
  return CALL_TYPES.has(type) ? [] : [block('other', part)];
}

function callOf(stored: unknown): Block {
  const { name, args } = fieldsOf(stored);
  return typeof name === 'string' ? call(name, args) : block('other', stored);
}
