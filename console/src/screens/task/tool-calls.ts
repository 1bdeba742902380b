import type { Content } from '../../api/types.ts';
import type { PartChunk } from './part-chunks.ts';

/** What the chunks of one tool call amount to. */
export interface ToolCall {
  readonly name: string;
  readonly state: 'streaming' | 'pending' | 'inBrowser' | 'succeeded' | 'failed' | 'denied';
  readonly input?: Content | undefined;
  /** Why the call needs an approval. */
  readonly reason?: string | undefined;
  /** The error of a failed call, or the result, which is preliminary until the call has succeeded. */
  readonly outcome?: Content | undefined;
}

/** A chunk about a tool call. */
export type ToolChunk = Extract<PartChunk, { type: `tool-${string}` }>;

/** Whether a chunk begins a call, given the last call with its id. Some models use an id again. */
export function beginsCall(call: ToolCall | undefined, chunk: ToolChunk): boolean {
  if (chunk.type === 'tool-input-start') return true;
  if (chunk.type !== 'tool-input-available' && chunk.type !== 'tool-input-error') return false;
  if (call?.name !== chunk.toolName) return true;
  if (call.state === 'streaming') return false;
  return call.state !== 'pending' || JSON.stringify(call.input) !== JSON.stringify(contentOf(chunk.input));
}

/** The call after a chunk, or nothing if the chunk does not fit. */
export function withToolChunk(call: ToolCall | undefined, chunk: ToolChunk): ToolCall | undefined {
  switch (chunk.type) {
    case 'tool-input-start':
      return { name: chunk.toolName, state: 'streaming' };
    case 'tool-input-delta':
      if (call?.state !== 'streaming') return undefined;
      return { ...call, input: { text: (call.input?.text ?? '') + chunk.inputTextDelta } };
    case 'tool-input-available': {
      const state = chunk.inBrowser === true ? 'inBrowser' : 'pending';
      return { ...call, name: chunk.toolName, state, input: contentOf(chunk.input) };
    }
    case 'tool-input-error': {
      const outcome = { text: chunk.errorText };
      return { name: chunk.toolName, state: 'failed', input: contentOf(chunk.input) ?? call?.input, outcome };
    }
    case 'tool-approval-question':
      return call && { ...call, reason: typeof chunk.reason === 'string' ? chunk.reason : undefined };
    case 'tool-output-available': {
      const state = chunk.preliminary === true ? 'pending' : 'succeeded';
      return call && { ...call, state, outcome: contentOf(chunk.output) };
    }
    case 'tool-output-error':
      return call && { ...call, state: 'failed', outcome: { text: chunk.errorText } };
    case 'tool-output-denied':
      return call && { ...call, state: 'denied', outcome: undefined };
  }
}

function contentOf(value: unknown): Content | undefined {
  if (value === undefined) return undefined;
  return typeof value === 'string' ? { text: value } : { json: value };
}
