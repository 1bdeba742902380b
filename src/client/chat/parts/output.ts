/** How a task's output stores the chunks of a UI message stream. Pure. */
import type { Chunk } from './message.ts';

/** The type of a chunk that holds a piece of another chunk's JSON text. */
export const PIECE = 'chunk-piece';
/** The type of a chunk that names the tool call to which the next approval refers. */
export const QUESTION_LINK = 'tool-approval-question';

/** A chunk of a task's output has a limited size. */
const MAX_PIECE = 16_384;
const PIECES = new RegExp(`.{1,${MAX_PIECE}}`, 'gsu');

/** The values to emit for a chunk, in order. They are plain JSON, as a page would get it. */
export function piecesOf(chunk: object): Chunk[] {
  const json = JSON.stringify(chunk);
  if (json.length <= MAX_PIECE) return [JSON.parse(json) as Chunk];
  return json
    .match(PIECES)!
    .map((text, index, all) => ({ type: PIECE, text, ...(index === all.length - 1 && { last: true }) }));
}
