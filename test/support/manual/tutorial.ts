import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { FILE_NAME, TUTORIAL } from './examples.ts';

/** A code block of the tutorial. A block whose first line is a comment with a file name is that file. */
export interface Block {
  readonly language: string;
  readonly code: string;
  readonly file: string | undefined;
}

export const TUTORIAL_TEXT = readFileSync(join(import.meta.dirname, '../../..', TUTORIAL), 'utf8');

export const TUTORIAL_BLOCKS: readonly Block[] = [...TUTORIAL_TEXT.matchAll(/^```(\w+)\n(.*?)^```$/gms)].map(
  ([, language = '', code = '']) => ({ language, code, file: FILE_NAME.exec(code)?.[1] }),
);

/** The last version of a file that the tutorial writes. */
export function tutorialFile(name: string): string {
  const block = TUTORIAL_BLOCKS.findLast(({ file }) => file === name);
  assert(block, `the tutorial has no file ${name}`);
  return block.code;
}
