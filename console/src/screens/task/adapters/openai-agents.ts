import type { Block, Formats } from './reading.ts';
import { block, call, fieldsOf, itemsOf } from './reading.ts';

const BESIDE_OUTPUT = new Set(['value', 'usage', 'is_error', 'is_inexact']);

/** The steps of the adapter for the OpenAI Agents SDK. */
export const OPENAI_AGENTS: Formats = {
  model({ id, output, usage, model }) {
    if (typeof id !== 'string' || !Array.isArray(output)) return undefined;
    const { input_tokens: inputTokens, output_tokens: outputTokens } = fieldsOf(usage);
    return { blocks: output.flatMap(blocksOf), model, inputTokens, outputTokens };
  },
  tool({ output, typed, invalid, ...rest }) {
    // This format has no tag, and the AI SDK's adapter stores a tool's own object.
    const [value, ...others] = [output, typed, invalid].filter((each) => each !== undefined);
    if (others.length > 0 || Object.keys(rest).some((name) => !BESIDE_OUTPUT.has(name))) return undefined;
    if (output === undefined && typeof value !== 'string') return undefined;
    return block(invalid !== undefined || rest['is_error'] === true ? 'error' : 'output', value);
  },
};

function blocksOf(item: unknown): Block[] {
  const { type, content, summary, text, name, arguments: input } = fieldsOf(item);
  if (type === 'message' && Array.isArray(content)) return content.flatMap(blocksOf);
  if (type === 'reasoning') return [...itemsOf(summary), ...itemsOf(content)].flatMap(blocksOf);
  if (type === 'output_text') return [block('text', text)];
  if (type === 'summary_text' || type === 'reasoning_text') return [block('reasoning', text)];
  return [type === 'function_call' && typeof name === 'string' ? call(name, input) : block('other', item)];
}
