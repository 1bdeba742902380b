/** Converts the parts of models and agents to chunks of the UI message stream. Pure. */
import type { StepResult, TextStreamPart, ToolSet, TypedToolCall } from 'ai';
import * as ai from 'ai';
import type { Chunk } from '../../chat/parts/message.ts';
import type { ModelResponse, StreamPart } from '../response.ts';
import { isOfBlock } from '../response.ts';

export type AgentPart = TextStreamPart<ToolSet>;

/** The text of an error is for the model. It may have a URL with an API key. */
export const TOOL_FAILED = 'The tool call has failed.';

/** The chunk for a part of an agent's stream, if any. */
export function chunkOf(part: AgentPart, tools: ToolSet = {}): Chunk | undefined {
  const chunk = ai.toUIMessageChunk(part, { tools, sendSources: true, onError: () => TOOL_FAILED });
  return chunk && part.type === 'tool-call' && isForBrowser(part, tools)
    ? { ...chunk, inBrowser: true }
    : chunk;
}

/** The text that a UI message stream without `onError` has for the error of a tool. */
export function defaultTextOf(error: unknown): unknown {
  const part = { type: 'tool-error', toolCallId: '', toolName: '', input: {}, dynamic: true, error } as const;
  return (ai.toUIMessageChunk(part, {}) as Chunk)['errorText'];
}

/** Whether neither the worker nor the provider runs a call. */
export function isForBrowser(
  { toolName, providerExecuted, invalid }: TypedToolCall<ToolSet>,
  tools: ToolSet,
): boolean {
  return !providerExecuted && !invalid && tools[toolName]?.execute === undefined;
}

/** The chunk for a model's text, reasoning or source. A tool call only gets its place, because its input is not validated yet. */
export function chunkOfModel(part: StreamPart): Chunk | undefined {
  if (isOfBlock(part)) return part;
  if (part.type === 'tool-call')
    return { type: 'tool-input-start', toolCallId: part.toolCallId, toolName: part.toolName };
  return part.type === 'source' ? chunkOf(part) : undefined;
}

/** The parts in which a model would have streamed the content for {@link chunkOfModel}. */
export function streamOf({ content }: ModelResponse): StreamPart[] {
  return content.flatMap((part, index): StreamPart[] => {
    if (part.type === 'source' || part.type === 'tool-call') return [part];
    if (part.type !== 'text' && part.type !== 'reasoning') return [];
    const [{ type, text, ...rest }, id] = [part, String(index)];
    return [
      { type: `${type}-start`, id },
      { type: `${type}-delta`, id, delta: text },
      { type: `${type}-end`, id, ...rest },
    ];
  });
}

/** The chunks of an ended turn that {@link chunkOfModel} has not given. */
export function remainingChunksOf({ content, finishReason }: StepResult<ToolSet>, tools?: ToolSet): Chunk[] {
  const parts = content.flatMap((part): AgentPart[] => {
    if (part.type === 'text' || part.type === 'reasoning' || part.type === 'source') return [];
    if (part.type !== 'tool-approval-response' || part.approved) return [part];
    const { toolCallId, toolName } = part.toolCall;
    return [part, { type: 'tool-output-denied', toolCallId, toolName }];
  });
  return [...parts.flatMap((part) => chunkOf(part, tools) ?? []), { type: 'finish', finishReason }];
}
