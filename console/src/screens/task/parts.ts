import { parseJson } from '../../api/json.ts';
import type { Content } from '../../api/types.ts';
import type { PartChunk } from './part-chunks.ts';
import { hasParts, partChunkOf } from './part-chunks.ts';
import type { ToolCall, ToolChunk } from './tool-calls.ts';
import { beginsCall, withToolChunk } from './tool-calls.ts';
import type { Entry } from './transcript.ts';

/** Output that takes one line until it is opened. */
export interface Aside {
  readonly kind: 'aside';
  readonly label: string;
  readonly preview?: Content;
  readonly content: Content;
}

/** One item of a task's output, as it is shown. */
export type Part = Entry | Aside | { readonly kind: 'tool'; readonly call: ToolCall };

type Step = Entry['step'];
type BlockChunk = Extract<PartChunk, { type: `${'text' | 'reasoning'}-${'start' | 'delta' | 'end'}` }>;

/** The parts so far. The maps have positions in `parts`. */
interface Fold {
  readonly parts: (Part | undefined)[];
  /** The open blocks of text and reasoning, oldest first. */
  readonly blocks: { kind: string; id: string; step: Step; at: number }[];
  readonly calls: Map<string, number>;
  readonly data: Map<string, number>;
  readonly pieces: Map<Step, { text: string; at: number }>;
  readonly dedupeKeys: Set<string>;
}

/** The joined chunks, by their last piece. Parsing megabytes again for every token would slow the page down. */
const joined = new WeakMap<PartChunk, Content>();

/**
 * Folds the chunks of the AI SDK's UI message stream into text, tool calls and asides. Other entries, and chunks that
 * are malformed or continue nothing, stay as they are. A position is empty if its part has nothing to show, so that
 * later chunks move no part.
 */
export function partsOf(entries: readonly Entry[]): readonly (Part | undefined)[] {
  if (!hasParts(entries)) return entries;
  const fold: Fold = {
    parts: [],
    blocks: [],
    calls: new Map(),
    data: new Map(),
    pieces: new Map(),
    dedupeKeys: new Set(),
  };
  for (const entry of entries) add(fold, entry);
  return fold.parts;
}

function add(fold: Fold, entry: Entry): void {
  if (entry.kind !== 'output' || !addOutput(fold, entry)) fold.parts.push(entry);
}

/** Like the functions that it calls, it returns false if the entry must be shown as it is. */
function addOutput(fold: Fold, { content, step }: Entry): boolean {
  if (content.text !== undefined && !content.truncated) {
    const block = fold.blocks.findLast((open) => open.kind === 'text' && open.step === step);
    return append(fold, block, content.text);
  }
  const chunk = partChunkOf(content);
  if (!chunk) return false;
  if (typeof chunk.dedupeKey === 'string') {
    if (fold.dedupeKeys.has(chunk.dedupeKey)) return true;
    fold.dedupeKeys.add(chunk.dedupeKey);
  }
  if (isBlockChunk(chunk)) return addToBlock(fold, chunk, step);
  if (isToolChunk(chunk)) return addToCall(fold, chunk);
  if (chunk.type === 'chunk-piece') addPiece(fold, chunk, step);
  else addAside(fold, chunk);
  return true;
}

function isBlockChunk(chunk: PartChunk): chunk is BlockChunk {
  return /^(text|reasoning)-(start|delta|end)$/.test(chunk.type);
}

function isToolChunk(chunk: PartChunk): chunk is ToolChunk {
  return chunk.type.startsWith('tool-');
}

function addToBlock(fold: Fold, chunk: BlockChunk, step: Step): boolean {
  const { parts, blocks } = fold;
  const kind = chunk.type.startsWith('text-') ? 'text' : 'reasoning';
  const candidates = blocks.filter((open) => open.kind === kind && open.id === chunk.id);
  // Concurrent model calls may use the same id.
  const block = candidates.findLast((open) => open.step === step) ?? candidates.at(-1);
  if (chunk.type === 'text-delta' || chunk.type === 'reasoning-delta')
    return append(fold, block, chunk.delta);
  if (chunk.type.endsWith('-start')) blocks.push({ kind, id: chunk.id, step, at: parts.push(undefined) - 1 });
  else if (block) blocks.splice(blocks.indexOf(block), 1);
  return true;
}

function append({ parts }: Fold, block: Fold['blocks'][number] | undefined, delta: string): boolean {
  if (!block) return false;
  const text = ((parts[block.at] as Entry | Aside | undefined)?.content.text ?? '') + delta;
  if (text === '') return true;
  const content = { text };
  parts[block.at] =
    block.kind === 'text' ? { kind: 'output', content } : { kind: 'aside', label: 'Reasoning', content };
  return true;
}

function addToCall({ parts, calls }: Fold, chunk: ToolChunk): boolean {
  const known = calls.get(chunk.toolCallId) ?? parts.length;
  const part = parts[known];
  const earlier = part?.kind === 'tool' ? part.call : undefined;
  const isNew = beginsCall(earlier, chunk);
  const call = withToolChunk(isNew ? undefined : earlier, chunk);
  if (!call) return false;
  const at = isNew ? parts.length : known;
  calls.set(chunk.toolCallId, at);
  parts[at] = { kind: 'tool', call };
  return true;
}

function addPiece(fold: Fold, piece: Extract<PartChunk, { type: 'chunk-piece' }>, step: Step): void {
  const { parts, pieces } = fold;
  const { text: earlier = '', at = parts.length } = pieces.get(step) ?? {};
  const text = earlier + piece.text;
  if (piece.last !== true) {
    pieces.set(step, { text, at });
    parts[at] = { kind: 'aside', label: 'Incomplete chunk', content: { text } };
    return;
  }
  pieces.delete(step);
  parts[at] = undefined;
  if (!joined.has(piece)) joined.set(piece, parsed(text));
  const entry: Entry = { kind: 'output', content: joined.get(piece)!, step };
  if (entry.content.text === undefined) add(fold, entry);
  else parts[at] = entry;
}

function parsed(text: string): Content {
  try {
    const json = parseJson(text);
    // The broker limits the depth of a chunk, but not of pieces. This throws if the page could not show the value.
    JSON.stringify(json, undefined, 1);
    return { json };
  } catch {
    return { text };
  }
}

/** Adds a source, a file or data. The remaining chunks only give structure. */
function addAside({ parts, data }: Fold, chunk: PartChunk): void {
  const aside = (label: string, ...names: unknown[]): Aside => {
    const text = names.filter((name) => typeof name === 'string').join(' · ');
    return { kind: 'aside', label, preview: { text }, content: { json: chunk } };
  };
  if (chunk.type === 'source-url') parts.push(aside('Source', chunk.title, chunk.url));
  else if (chunk.type === 'source-document') parts.push(aside('Source', chunk.title, chunk.filename));
  else if (chunk.type === 'file' || chunk.type === 'reasoning-file')
    parts.push(aside('File', chunk.mediaType, chunk.url.startsWith('data:') ? undefined : chunk.url));
  else if (chunk.type.startsWith('data-')) {
    const key = JSON.stringify([chunk.type, chunk.id]);
    const at = data.get(key) ?? parts.length;
    if (typeof chunk.id === 'string') data.set(key, at);
    parts[at] = aside('Data', chunk.type.slice('data-'.length), JSON.stringify(chunk.data));
  }
}
