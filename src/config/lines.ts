import { linesIn } from '../std/text.ts';

/** A line of a line-based file, without its comment and surrounding white space. */
export interface Line {
  /** Counted from 1. */
  readonly number: number;
  readonly content: string;
}

/**
 * The lines of a line-based file that have content. As in YAML and shells, a comment runs from a `#` at the start of a
 * word to the end of the line.
 */
export function contentLines(text: string): readonly Line[] {
  return linesIn(text)
    .map((line, index) => ({ number: index + 1, content: line.replace(/(^|\s)#.*/s, '').trim() }))
    .filter(({ content }) => content !== '');
}
