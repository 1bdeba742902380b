import type { Content } from '../../../api/types.ts';
import { AI_SDK } from './ai-sdk.ts';
import { LANGCHAIN } from './langchain.ts';
import { OPENAI_AGENTS } from './openai-agents.ts';
import { PYDANTIC_AI } from './pydantic-ai.ts';
import type { Reading } from './reading.ts';
import { block, fieldsOf } from './reading.ts';

const FORMATS = [PYDANTIC_AI, OPENAI_AGENTS, LANGCHAIN, AI_SDK];

/** Whether adapters store model calls or tool calls under this name: `model`, `model:<agent>` or `tool:<tool>`. */
export function isCallName(name = ''): boolean {
  return /^(model$|model:|tool:)/.test(name);
}

/** Reads the result of a model's or a tool's step. Returns `undefined` for other steps and for unknown responses. */
export function readStep(name: string, result: Content): Reading | undefined {
  if (!isCallName(name)) return undefined;
  const value = withoutNotes(result.json);
  if (name.startsWith('tool:')) {
    if (result.json === undefined) return { blocks: [{ kind: 'output', content: result }] };
    const known = FORMATS.map(({ tool }) => tool?.(fieldsOf(value))).find(Boolean);
    const hasValue = known?.content.text !== undefined || known?.content.json !== undefined;
    return { blocks: [hasValue ? known : block('output', value)] };
  }
  const reading = FORMATS.map(({ model }) => model(fieldsOf(value))).find(Boolean);
  return (
    reading && {
      ...reading,
      blocks: reading.blocks.filter(({ kind, content }) => kind === 'call' || content.text !== ''),
    }
  );
}

/** A stored result, or the fields of an error, without what an adapter has added for replays. */
export function withoutNotes(stored: unknown): unknown {
  const { $agenthub: notes, ...fields } = fieldsOf(stored);
  if (fields['$type'] === 'noted' || fields['$agenthub.wraps'] === true) return fields['value'];
  return notes === undefined ? stored : fields;
}
