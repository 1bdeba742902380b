/** Converts between the part of a tool call and its chunks. Pure. */
import type { Approval, Chunk, Part } from './message.ts';
import { defined, isEqual, pick, toolNameOf } from './message.ts';

/** A call passes these states in this order, up to one of the states `output-*`. */
const STATES = ['input-streaming', 'input-available', 'approval-requested', 'approval-responded'];
const CALL_FIELDS = ['title', 'toolMetadata', 'providerExecuted'];
const REQUEST_FIELDS = ['inputSchemaInput', 'isAutomatic', 'signature'];
const OUTCOME_FIELDS = ['state', 'output', 'errorText', 'preliminary', 'resultProviderMetadata'];
/** A new state clears these fields. */
const CLEARED = {
  output: undefined,
  errorText: undefined,
  preliminary: undefined,
  rawInput: undefined,
  inputEncoding: undefined,
};

/** Whether a chunk can begin a tool call. */
export function isToolInput({ type, toolName }: Chunk): boolean {
  return /^tool-input-(start|available|error)$/.test(type) && typeof toolName === 'string';
}

/** The part after a chunk. */
export function withToolChunk(part: Part | undefined, chunk: Chunk): Part {
  const { toolCallId, toolName, dynamic } = chunk;
  const name = dynamic ? { type: 'dynamic-tool', toolName } : { type: `tool-${String(toolName)}` };
  const known = part === undefined || chunk.type === 'tool-input-available' ? { ...part, ...name } : part;
  return defined({ toolCallId, ...known, ...changeBy(chunk, part) });
}

function changeBy(chunk: Chunk, part: Part | undefined): object {
  const { input, providerMetadata } = chunk;
  const call = { ...CLEARED, ...pick(chunk, ...CALL_FIELDS) };
  const asked = { ...call, input, ...defined<object>({ callProviderMetadata: providerMetadata }) };
  const ended = { ...call, ...defined<object>({ resultProviderMetadata: providerMetadata }) };
  const failed = { ...ended, state: 'output-error', errorText: chunk['errorText'] };
  switch (chunk.type) {
    case 'tool-input-start':
      return { ...asked, state: 'input-streaming', inputEncoding: chunk['inputEncoding'] };
    case 'tool-input-delta':
      return { rawInput: (part?.rawInput ?? '') + String(chunk['inputTextDelta']) };
    case 'tool-input-available':
      return { ...asked, state: 'input-available' };
    case 'tool-input-error':
      return { ...failed, input, title: part?.['title'] };
    case 'tool-approval-request': {
      const { approvalId: id, approvalDescriptor: descriptor, reason: requestReason } = chunk;
      const approval = defined({ id, descriptor, requestReason, ...pick(chunk, ...REQUEST_FIELDS) });
      return { state: 'approval-requested', approval };
    }
    case 'tool-approval-response': {
      const approval = { ...part?.approval, ...pick(chunk, 'approved', 'reason') };
      return { state: 'approval-responded', approval, ...pick(chunk, 'providerExecuted') };
    }
    case 'tool-output-available':
      return { ...ended, state: 'output-available', ...pick(chunk, 'output', 'preliminary') };
    case 'tool-output-error':
      return failed;
    case 'tool-output-denied':
      return { state: 'output-denied' };
    default:
      return {};
  }
}

/** Whether chunks can turn a page's part into the other one. */
export function canBecome(from: Part, to: Part): boolean {
  if (from.toolCallId !== to.toolCallId || rankOf(to) < rankOf(from)) return false;
  if (from.state !== 'input-streaming') return isEqual(from['input'], to['input']);
  return typeof to.rawInput !== 'string' || to.rawInput.startsWith(from.rawInput ?? '');
}

/** The chunks that create a part, or that change a part for which {@link canBecome} holds. */
export function toolChunks(from: Part | undefined, to: Part): Chunk[] {
  const approval = to.approval && !isEqual(from?.approval, to.approval) ? to.approval : undefined;
  const hasChanged =
    approval !== undefined || !isEqual(pick(from ?? {}, ...OUTCOME_FIELDS), pick(to, ...OUTCOME_FIELDS));
  return [
    ...(from === undefined || from.state === 'input-streaming' ? inputChunks(from, to) : []),
    ...(approval ? approvalChunks(to, approval) : []),
    ...(hasChanged ? outcomeChunks(to) : []),
  ];
}

function rankOf({ state = '' }: Part): number {
  return STATES.includes(state) ? STATES.indexOf(state) : STATES.length;
}

/** A call that already has its outcome gets no `tool-input-available`, because `onToolCall` would run it again. */
function inputChunks(from: Part | undefined, to: Part): Chunk[] {
  const { toolCallId, state, input, errorText, inputEncoding } = to;
  const dynamic = to.type === 'dynamic-tool' || undefined;
  const named = { toolCallId, toolName: toolNameOf(to), dynamic, ...pick(to, ...CALL_FIELDS) };
  const call = { ...named, providerMetadata: to['callProviderMetadata'] };
  const start = from ? [] : [defined({ type: 'tool-input-start', ...call, inputEncoding })];
  const delta = (inputTextDelta = ''): Chunk[] =>
    inputTextDelta === '' ? [] : [{ type: 'tool-input-delta', toolCallId, inputTextDelta }];
  if (state === 'input-streaming') return [...start, ...delta(to.rawInput?.slice(from?.rawInput?.length))];
  if (state === 'output-error')
    return [...start, defined({ type: 'tool-input-error', ...named, input: input ?? null, errorText })];
  if (state === 'output-available' && from === undefined) return [...start, ...delta(JSON.stringify(input))];
  return [defined({ type: 'tool-input-available', ...call, input: input ?? null })];
}

function approvalChunks({ toolCallId }: Part, approval: Approval): Chunk[] {
  const { id: approvalId, descriptor: approvalDescriptor, requestReason, approved, reason } = approval;
  const details = { approvalDescriptor, reason: requestReason, ...pick(approval, ...REQUEST_FIELDS) };
  const request = defined({ type: 'tool-approval-request', toolCallId, approvalId, ...details });
  if (approved === undefined) return [request];
  return [request, defined({ type: 'tool-approval-response', approvalId, approved, reason })];
}

function outcomeChunks(part: Part): Chunk[] {
  const { toolCallId, state = '', resultProviderMetadata: providerMetadata } = part;
  if (state === 'output-denied') return [{ type: 'tool-output-denied', toolCallId }];
  if (!state.startsWith('output-')) return [];
  const fields = pick(part, 'output', 'preliminary', 'errorText', 'toolMetadata', 'providerExecuted');
  return [defined({ type: `tool-${state}`, toolCallId, ...fields, providerMetadata })];
}
