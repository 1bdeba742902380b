/** The parts of a message that has only text and approvals, and the chunks that describe them. Pure. */
import type { ToolCall } from './decision.ts';
import type { Chunk } from './parts/message.ts';

/** The text of one outermost step, or consecutive text outside steps. */
export interface TextPart {
  readonly kind: 'text';
  readonly id: string;
  /** '' outside steps. */
  readonly step: string;
  readonly deltas: string[];
  /** Whether a question follows, so that no attempt can discard the text. */
  isFinal: boolean;
}

/** A tool call that needs an approval. */
export interface ToolPart {
  readonly kind: 'tool';
  /** Also the id of the tool call, because the ids of models are not unique among a task and its sub-tasks. */
  readonly id: string;
  readonly call: ToolCall;
  readonly isOfSubtask: boolean;
  state: 'requested' | 'approved' | 'denied' | 'succeeded' | 'failed';
  /** The reason that came with the decision. */
  reason?: string;
}

/** The chunks that create a part in its current state. */
export function chunksOf(part: TextPart | ToolPart): Chunk[] {
  const { id } = part;
  if (part.kind === 'text') {
    const end = part.isFinal ? [{ type: 'text-end', id }] : [];
    return [{ type: 'text-start', id }, { type: 'text-delta', id, delta: part.deltas.join('') }, ...end];
  }
  const { tool: toolName, input } = part.call;
  return [
    { type: 'tool-input-available', toolCallId: id, toolName, input, providerExecuted: true },
    { type: 'tool-approval-request', toolCallId: id, approvalId: id },
    ...decisionChunks(part),
    ...outcomeChunks(part),
  ];
}

/** The user's decision, if there is one. */
export function decisionChunks({ id, state, reason }: ToolPart): Chunk[] {
  if (state === 'requested') return [];
  return [
    {
      type: 'tool-approval-response',
      approvalId: id,
      approved: state !== 'denied',
      ...(reason && { reason }),
    },
  ];
}

/** How the call has ended, if it has. The browser gets neither the tool's result nor its error. */
export function outcomeChunks({ id: toolCallId, state }: ToolPart): Chunk[] {
  const errorText = 'The tool call has failed, or its outcome is unknown.';
  if (state === 'denied') return [{ type: 'tool-output-denied', toolCallId }];
  if (state === 'succeeded') return [{ type: 'tool-output-available', toolCallId, output: null }];
  return state === 'failed' ? [{ type: 'tool-output-error', toolCallId, errorText }] : [];
}
