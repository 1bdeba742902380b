/** Converts the chunks of a UI message stream to those of a task's output. Pure. */
import type { Chunk } from '../../chat/parts/message.ts';
import { piecesOf } from '../../chat/parts/output.ts';

/** A chunk of a task's output has a limited size. */
const PIECE = /.{1,4096}/gsu;

/** For the chunks of one step. Text stays plain text, so that every reader of the task gets it. */
export class ChunkWriter {
  private readonly hasParts: boolean;
  /** The ids of the open text blocks. Plain text continues the last one. */
  private openTexts: unknown[] = [];
  private unsent = '';

  constructor(hasParts: boolean) {
    this.hasParts = hasParts;
  }

  /** The values to emit for the next chunk. */
  valuesOf(chunk: Chunk): (string | Chunk)[] {
    const { type, id, delta, providerMetadata } = chunk;
    if (!this.hasParts) return type === 'text-delta' ? this.textOf(String(delta)) : [];
    if (type === 'text-start') this.openTexts.push(id);
    if (type === 'text-end') this.openTexts = this.openTexts.filter((one) => one !== id);
    if (type !== 'text-delta' || id !== this.openTexts.at(-1)) return piecesOf(chunk);
    return [...this.textOf(String(delta)), ...(providerMetadata ? piecesOf({ ...chunk, delta: '' }) : [])];
  }

  private textOf(delta: string): string[] {
    // A delta may end within a surrogate pair.
    const [text = '', rest = ''] = (this.unsent + delta).split(/([\uD800-\uDBFF])$/);
    this.unsent = rest;
    return text.toWellFormed().match(PIECE) ?? [];
  }
}
