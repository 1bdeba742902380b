/** The parts of an assistant's message, and the chunks of the UI message stream that describe them. Pure. */
import type { Content } from '../values/content.ts';
import { isObject } from './request.ts';

/** An event of the AI SDK's UI message stream. */
export type Chunk = { readonly type: string } & Readonly<Record<string, unknown>>;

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

/** The question with which a handler asks whether it may call a tool. */
export interface ToolCall {
  readonly tool: string;
  /** The key of the tool's step. */
  readonly key: string;
  readonly input: unknown;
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

/** The tool call that a question wants approved; undefined for any other question. */
export function toolCallIn(question: Content): ToolCall | undefined {
  let value: unknown;
  try {
    value = question.kind === 'json' ? JSON.parse(question.text(), exactNumber) : undefined;
  } catch {
    return undefined;
  }
  if (!isObject(value) || value['type'] !== 'tool-approval') return undefined;
  const { tool, toolCallId: key, arguments: input = {} } = value;
  return typeof tool === 'string' && typeof key === 'string' ? { tool, key, input } : undefined;
}

/** A number that a browser would round becomes a string. */
function exactNumber(_key: string, value: unknown, { source = '' }: { source?: string } = {}): unknown {
  if (typeof value !== 'number') return value;
  const isExact = /[.e]/i.test(source)
    ? digitsOf(source) === digitsOf(String(value))
    : Number.isSafeInteger(value);
  return isExact ? value : source;
}

/** The significant digits of a number. */
function digitsOf(number: string): string | undefined {
  return /[1-9](\d*[1-9])?/.exec(number.replaceAll(/\.|e.*/gi, ''))?.[0];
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

/** A chunk as a server-sent event. */
export function serverSentEvent(chunk: Chunk): string {
  return `data: ${JSON.stringify(chunk)}\n\n`;
}
