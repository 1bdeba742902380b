import type { Block, Formats } from './reading.ts';
import { block, call, fieldsOf } from './reading.ts';

/** The steps of the adapter for Pydantic AI. */
export const PYDANTIC_AI: Formats = {
  model(stored) {
    // A streamed request may wrap its response.
    const { kind, parts, usage, model_name, finish_reason } = fieldsOf(stored['response'] ?? stored);
    if (kind !== 'response' || !Array.isArray(parts)) return undefined;
    const { input_tokens: inputTokens, output_tokens: outputTokens } = fieldsOf(usage);
    return {
      blocks: parts.map(blockOf),
      model: model_name,
      finishReason: finish_reason,
      inputTokens,
      outputTokens,
    };
  },
  tool({ kind, result, message, errors }) {
    if (kind === 'tool_return' || kind === 'tool_content_result') return block('output', result);
    if (kind === 'model_retry' || kind === 'tool_failed') return block('error', message);
    return kind === 'validation_error' ? block('error', errors) : undefined;
  },
};

function blockOf(part: unknown): Block {
  const { part_kind: kind, content, tool_name: tool, args } = fieldsOf(part);
  if (kind === 'text') return block('text', content);
  if (kind === 'thinking') return block('reasoning', content);
  return kind === 'tool-call' && typeof tool === 'string' ? call(tool, args ?? {}) : block('other', part);
}
