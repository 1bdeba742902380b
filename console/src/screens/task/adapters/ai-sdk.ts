import type { Block, Fields, Formats } from './reading.ts';
import { block, call, fieldsOf, itemsOf } from './reading.ts';

const WITHOUT_CONTENT = /^(stream-start|response-metadata|raw|finish|tool-input-\w+)$/;

/** The steps of the adapter for the AI SDK. It stores the output of a tool without a wrapper. */
export const AI_SDK: Formats = {
  model(stored) {
    const { parts, response } = stored;
    const { content, usage, finishReason } = Array.isArray(parts) ? joined(parts) : stored;
    if (!Array.isArray(content) || finishReason === undefined) return undefined;
    const { inputTokens, outputTokens } = fieldsOf(usage);
    return {
      blocks: content.map(blockOf),
      model: fieldsOf(response)['modelId'],
      finishReason: fieldsOf(finishReason)['unified'],
      inputTokens: fieldsOf(inputTokens)['total'],
      outputTokens: fieldsOf(outputTokens)['total'],
    };
  },
};

/** Joins the parts of a stream to a response. */
function joined(parts: readonly unknown[]): Fields {
  const content: unknown[] = [];
  const open = new Map<string, { type: string; text: string }>();
  for (const part of parts) {
    const { type, id, delta, deltas = [delta] } = fieldsOf(part);
    const name = typeof type === 'string' ? type : '';
    const [, kind, phase] = /^(text|reasoning)-(start|delta|end)$/.exec(name) ?? [];
    if (kind === undefined) {
      if (!WITHOUT_CONTENT.test(name)) content.push(part);
      continue;
    }
    const key = JSON.stringify([kind, id]);
    const current = open.get(key) ?? { type: kind, text: '' };
    if (!open.has(key)) content.push(current);
    current.text += itemsOf(deltas)
      .filter((each) => typeof each === 'string')
      .join('');
    if (phase === 'end') open.delete(key);
    else open.set(key, current);
  }
  return { ...parts.map(fieldsOf).find(({ type }) => type === 'finish'), content };
}

function blockOf(part: unknown): Block {
  const { type, text, toolName, input } = fieldsOf(part);
  if (type === 'text' || type === 'reasoning') return block(type, text);
  return type === 'tool-call' && typeof toolName === 'string' ? call(toolName, input) : block('other', part);
}
