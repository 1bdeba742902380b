/** The console and the chat example share no code, so each has a copy of this file. A test compares them. */
import type { ReactNode } from 'react';
import { visibleText } from './visible-text.ts';

const RTL = String.raw`[\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefc\u{10800}-\u{10fff}\u{1e800}-\u{1efff}]`;
const RTL_CHARACTERS = new RegExp(RTL, 'gv');
const LTR_LETTERS = new RegExp(String.raw`[\p{L}--${RTL}]`, 'gv');
const LTR = String.raw`[[\p{L}\p{M}\d]--${RTL}]`;
/** Right-to-left words of one line, with the numbers and the punctuation between them. Quotes end a string of JSON. */
const RTL_RUN = new RegExp(String.raw`([${RTL}\u200f](?:[^\p{L}"\n]{0,24}[${RTL}\u200f])*)`, 'v');
/** Left-to-right words of one line, or a number with its sign and its groups of digits. */
const LTR_RUN = new RegExp(
  String.raw`((?:(?<!\p{L})[\-+−])?${LTR}(?:[^${LTR}${RTL}\p{Ps}\p{Pe}<>\u200f\n]{0,4}${LTR})*)`,
  'v',
);

/** The direction of most letters. The first letter, which browsers use, may belong to a customer's name. */
export function directionOf(text: string): 'ltr' | 'rtl' {
  const rtl = text.match(RTL_CHARACTERS)?.length ?? 0;
  return rtl > 0 && rtl > (text.match(LTR_LETTERS)?.length ?? 0) ? 'rtl' : 'ltr';
}

interface UserTextProps {
  readonly text: string | undefined;
  readonly direction?: 'ltr' | 'rtl';
}

/**
 * Untrusted text, with its invisible characters written out. Each part in the other direction is isolated, because a
 * browser draws `9 100` after a Hebrew name as `100 9`.
 */
export function UserText({ text = '', direction = directionOf(text) }: UserTextProps): ReactNode {
  const shown = visibleText(text);
  return <bdi dir={direction}>{direction === 'rtl' ? rightToLeft(shown) : leftToRight(shown)}</bdi>;
}

function leftToRight(text: string): ReactNode {
  return text
    .split(RTL_RUN)
    .map((part, index) => (index % 2 === 0 ? part : <bdi key={index}>{rightToLeft(part)}</bdi>));
}

function rightToLeft(text: string): ReactNode {
  return text.split(LTR_RUN).map((part, index) =>
    index % 2 === 0 ? (
      part
    ) : (
      <bdi key={index} dir="ltr">
        {part}
      </bdi>
    ),
  );
}
