import type { Text } from './corpus.ts';
import { prose, words } from './text.ts';

/** A few paragraphs of a text. */
export interface Passage {
  readonly file: string;
  readonly text: string;
}

/** A passage is complete when it has this many words. The embedding model reads at most about 200. */
const MIN_WORDS = 60;

/** Cuts a text into passages, between paragraphs. */
export function passagesOf({ file, content }: Text): Passage[] {
  const passages: Passage[] = [];
  let text = '';
  for (const paragraph of prose(content).split(/\n\s*\n/)) {
    text = `${text} ${paragraph}`.replaceAll(/\s+/g, ' ').trim();
    if (words(text).length < MIN_WORDS) continue;
    passages.push({ file, text });
    text = '';
  }
  if (text !== '') passages.push({ file, text });
  return passages;
}
