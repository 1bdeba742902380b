/** Recognizes what a handler writes again, after an earlier run has stored it with a step that was running then. Pure. */
import type { Chunk } from '../../chat/parts/message.ts';
import { isObject } from '../../chat/parts/message.ts';
import type { Journal } from '../../steps/journal.ts';

/** The chunks that finished steps have taken from the handler's stream, and that they repeat. */
export class RepeatedChunks {
  private readonly chunks: string[] = [];
  /** The starts of blocks that were left out, by their ids, until their first deltas. */
  private readonly starts = new Map<unknown, Chunk>();

  constructor(journal: Journal) {
    const seen = new Set<unknown>();
    for (const [step, { missingChunks }] of journal.steps)
      for (const { value } of [...journal.keptOutputOf(step), ...missingChunks]) {
        const stored: unknown = value.case === 'json' ? JSON.parse(value.value) : undefined;
        const { dedupeKeys: keys, ...chunk } = isObject(stored) ? stored : {};
        if (!Array.isArray(keys) || keys.some((key) => seen.has(key))) continue;
        for (const key of keys) seen.add(key);
        this.chunks.push(JSON.stringify(chunk));
      }
  }

  /** The chunks to emit for one that has arrived outside steps. */
  takeMissing(chunk: Chunk): Chunk[] {
    const { type, id } = chunk;
    // A second copy of such data only updates its part.
    if (type.startsWith('data-') && id !== undefined) return [chunk];
    const start = this.starts.get(id);
    this.starts.delete(id);
    const index = this.chunks.length > 0 ? this.chunks.indexOf(JSON.stringify(chunk)) : -1;
    // Another text may have the id of a stored one.
    if (index < 0) return start ? [start, chunk] : [chunk];
    this.chunks.splice(index, 1);
    if (type === 'text-start' || type === 'reasoning-start') this.starts.set(id, chunk);
    return [];
  }
}
