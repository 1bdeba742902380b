/** Builds the assistant's message from a task's output, as `useChat` builds it from the same chunks. Pure. */
import type { Content } from '../../values/content.ts';
import { exactNumber } from '../decision.ts';
import type { Change, Chunk, Part, UiMessage } from './message.ts';
import { defined, isObject, lastStepOf, pick } from './message.ts';
import { PIECE, QUESTION_LINK } from './output.ts';
import { isToolInput, withToolChunk } from './tool-parts.ts';

/** A text or a reasoning that has not ended. Text outside a block has no id. */
interface Block {
  readonly type: string;
  readonly id: string | undefined;
  readonly step: string;
  readonly index: number;
}

/** The message so far. It is plain data, so that it can be copied. A part is replaced, and never changed. */
export interface Draft {
  readonly parts: Part[];
  /** Collects the changes of parts, by index. Becomes undefined when parts are removed. */
  changes?: Map<number, Change> | undefined;
  /** The index at which the parts of the last step begin. */
  lastStep: number;
  /** The ids of all tool calls so far, so that a new call needs no search. */
  readonly callIds: Set<unknown>;
  metadata: unknown;
  /** The first `start`, and the last `finish`, `abort` and `error`. */
  readonly marks: { start?: Chunk; finish?: Chunk; abort?: Chunk; error?: Chunk };
  /** Whether there is text since the last question. */
  hasText: boolean;
  blocks: Block[];
  /** The text outside blocks, by outermost step. */
  readonly plainTexts: Map<string, Block>;
  /** The ids of the tool calls that the browser runs. */
  readonly browserCalls: Set<unknown>;
  /** By the `toolCallId` of a question. */
  readonly links: Map<unknown, Chunk>;
  /** By step: the beginning of a large chunk. */
  readonly pieces: Map<string, string>;
  readonly dedupeKeys: Set<unknown>;
}

const BLOCK_CHUNK = /^(text|reasoning)-(start|delta|end)$/;
const WHOLE_PARTS = new Map([
  ['file', ['mediaType', 'url']],
  ['reasoning-file', ['mediaType', 'url']],
  ['source-url', ['sourceId', 'url', 'title']],
  ['source-document', ['sourceId', 'mediaType', 'title', 'filename']],
  ['custom', ['kind']],
  ['steering-message', ['id', 'parts']],
]);

/** @param base the message that the task continues */
export function newDraft(base?: UiMessage): Draft {
  const parts = [...(base?.parts ?? [])];
  return {
    parts,
    lastStep: lastStepOf(parts),
    callIds: new Set(parts.map(({ toolCallId }) => toolCallId)),
    metadata: base?.metadata,
    marks: {},
    hasText: false,
    blocks: [],
    plainTexts: new Map(),
    browserCalls: new Set(),
    links: new Map(),
    pieces: new Map(),
    dedupeKeys: new Set(),
  };
}

/** A draft that later chunks don't change. */
export function copyOf(draft: Draft): Draft {
  return {
    ...structuredClone({ ...draft, parts: [], metadata: undefined }),
    parts: [...draft.parts],
    metadata: draft.metadata,
  };
}

/** Applies a chunk of the task's output. Returns transient data, which is no part of the message. */
export function addOutput(draft: Draft, content: Content, step: string): Chunk | undefined {
  if (content.kind === 'text') addText(draft, content.text(), step);
  const chunk = content.kind === 'json' ? chunkIn(draft, content.text(), step) : undefined;
  if (chunk === undefined || isDuplicate(draft, chunk)) return undefined;
  if (chunk.type.startsWith('data-') && chunk['transient'])
    return pick(chunk, 'type', 'id', 'data', 'transient') as Chunk;
  addChunk(draft, chunk, step);
  return undefined;
}

/** Plain text continues the latest block of its step. Without one, each outermost step has its own part. */
export function addText(draft: Draft, text: string, step: string): void {
  if (text === '') return;
  const [outermost = ''] = step.split('/');
  const block =
    draft.blocks.findLast((one) => one.type === 'text' && one.step === step) ??
    draft.plainTexts.get(outermost) ??
    openBlock(draft, 'text', undefined, outermost);
  extend(draft, block, text);
}

/** Ends the text outside blocks. */
export function endPlainTexts(draft: Draft): void {
  for (const block of draft.plainTexts.values()) endBlock(draft, block);
}

function chunkIn({ pieces }: Draft, json: string, step: string): Chunk | undefined {
  const chunk = parseChunk(json);
  if (chunk?.type !== PIECE) return chunk;
  const joined = (pieces.get(step) ?? '') + String(chunk['text']);
  pieces.set(step, chunk['last'] === true ? '' : joined);
  return chunk['last'] === true ? parseChunk(joined) : undefined;
}

function parseChunk(json: string): Chunk | undefined {
  let value: unknown;
  try {
    value = JSON.parse(json);
  } catch {
    return undefined;
  }
  if (!isObject(value) || typeof value['type'] !== 'string') return undefined;
  // The user may have to approve this input.
  return (value['type'] === 'tool-input-available' ? JSON.parse(json, exactNumber) : value) as Chunk;
}

function isDuplicate({ dedupeKeys: seen }: Draft, { dedupeKeys: keys }: Chunk): boolean {
  if (!Array.isArray(keys)) return false;
  const isSeen = keys.some((key) => seen.has(key));
  for (const key of keys) seen.add(key);
  return isSeen;
}

function addChunk(draft: Draft, chunk: Chunk, step: string): void {
  const { type } = chunk;
  const fields = WHOLE_PARTS.get(type);
  if (BLOCK_CHUNK.test(type)) addToBlock(draft, chunk, step);
  else if (type === QUESTION_LINK) draft.links.set(chunk['key'], chunk);
  else if (type.startsWith('tool-')) addToTool(draft, chunk);
  else if (type.startsWith('data-')) addData(draft, chunk);
  else if (fields) append(draft, { type, ...pick(chunk, ...fields, 'providerMetadata') });
  else if (type === 'start-step') append(draft, { type: 'step-start' });
  else if (type === 'reset-step') resetStep(draft);
  else if (type === 'start') draft.marks.start ??= chunk;
  else if (type === 'finish' || type === 'abort' || type === 'error') draft.marks[type] = chunk;
  if (type === 'start' || type === 'finish' || type === 'message-metadata')
    draft.metadata = merged(draft.metadata, chunk['messageMetadata'] ?? undefined);
}

function addToBlock(draft: Draft, chunk: Chunk, step: string): void {
  const [type = '', event] = chunk.type.split('-');
  const id = String(chunk['id']);
  // Concurrent calls of a model may use the same id.
  const named = draft.blocks.filter((one) => one.type === type && one.id === id);
  const block =
    event === 'start'
      ? openBlock(draft, type, id, step)
      : (named.findLast((one) => one.step === step) ?? named.at(-1));
  if (block === undefined) return;
  const delta = typeof chunk['delta'] === 'string' ? chunk['delta'] : '';
  extend(draft, block, delta, pick(chunk, 'providerMetadata', 'citations'));
  if (event === 'end') endBlock(draft, block);
}

function openBlock(draft: Draft, type: string, id: string | undefined, step: string): Block {
  append(draft, defined({ type, id: type === 'reasoning' ? id : undefined, text: '', state: 'streaming' }));
  const block = { type, id, step, index: draft.parts.length - 1 };
  if (id === undefined) draft.plainTexts.set(step, block);
  else draft.blocks.push(block);
  return block;
}

function extend(draft: Draft, { type, index }: Block, delta: string, fields = {}): void {
  const part = draft.parts[index]!;
  put(draft, index, { ...part, ...fields, text: part.text! + delta }, delta);
  draft.hasText ||= type === 'text' && delta !== '';
}

function endBlock(draft: Draft, block: Block): void {
  put(draft, block.index, { ...draft.parts[block.index]!, state: 'done' });
  if (block.id === undefined) draft.plainTexts.delete(block.step);
  else draft.blocks = draft.blocks.filter((one) => one !== block);
}

function addToTool(draft: Draft, chunk: Chunk): void {
  const { parts, lastStep } = draft;
  const { type, toolCallId } = chunk;
  const index = indexOfCall(draft, chunk);
  const delta = type === 'tool-input-delta' ? String(chunk['inputTextDelta']) : '';
  // A call that the page may already have must not be given to it again.
  const isKnown = index >= lastStep && parts[index]!.state === 'input-available';
  if (chunk['inBrowser'] === true && !isKnown) draft.browserCalls.add(toolCallId);
  else if (type === 'tool-input-available' && !isKnown) draft.browserCalls.delete(toolCallId);
  // Some providers repeat their ids in each step.
  if (isToolInput(chunk) && index < lastStep) append(draft, withToolChunk(undefined, chunk));
  else if (index >= 0) put(draft, index, withToolChunk(parts[index], chunk), delta);
}

function indexOfCall({ parts, callIds }: Draft, { type, toolCallId, approvalId }: Chunk): number {
  if (type === 'tool-approval-response')
    return parts.findLastIndex((part) => approvalId !== undefined && part.approval?.id === approvalId);
  if (toolCallId === undefined || !callIds.has(toolCallId)) return -1;
  return parts.findLastIndex((part) => part.toolCallId === toolCallId);
}

function addData(draft: Draft, chunk: Chunk): void {
  const { type, id, data } = chunk;
  const index = id === undefined ? -1 : draft.parts.findIndex((one) => one.type === type && one.id === id);
  if (index < 0) append(draft, { type, ...pick(chunk, 'id', 'data', 'transient') });
  else put(draft, index, { ...draft.parts[index]!, data });
}

function append(draft: Draft, part: Part): void {
  const plain = draft.plainTexts.get('');
  if (plain) endBlock(draft, plain);
  put(draft, draft.parts.length, part);
  draft.callIds.add(part.toolCallId);
  if (part.type === 'step-start') draft.lastStep = draft.parts.length;
}

function put({ parts, changes }: Draft, index: number, to: Part, delta = ''): void {
  const earlier = changes?.get(index);
  changes?.set(index, earlier ? { ...earlier, to, delta: '' } : { index, from: parts[index], to, delta });
  parts[index] = to;
}

function resetStep(draft: Draft): void {
  draft.parts.length = draft.lastStep;
  draft.blocks = [];
  draft.plainTexts.clear();
  draft.changes = undefined;
}

function merged(base: unknown, change: unknown): unknown {
  if (!isObject(base) || !isObject(change)) return change === undefined ? base : change;
  const fields = new Map(Object.entries(base));
  for (const [name, value] of Object.entries(change)) fields.set(name, merged(fields.get(name), value));
  return Object.fromEntries(fields);
}
