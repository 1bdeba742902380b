/** The console and the chat example share no code, so each has a copy of this file. A test compares them. */
import type { ReactNode } from 'react';
import { visibleText } from './visible-text.ts';

const RTL = String.raw`[\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefc\u{10800}-\u{10fff}\u{1e800}-\u{1efff}]`;
const RTL_CHARACTERS = new RegExp(RTL, 'gv');
const LTR_LETTERS = new RegExp(String.raw`[\p{L}--${RTL}]`, 'gv');
/** Right-to-left words of one line, with the punctuation between them. Quotes separate the strings of JSON. */
const RTL_RUN = new RegExp(String.raw`(\u200f*${RTL}(?:[^\p{L}\p{N}"\n]{0,8}[${RTL}\u200f])*|\u200f)`, 'v');
/** A number with its sign and its groups of digits, or a code such as an IBAN. */
const LTR_RUN = /((?:(?<!\p{L})[-+−])?[A-Za-z\d](?:[\p{Zs}.,:/'-]?[A-Za-z\d])*)/u;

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
  const parts = visibleText(text).split(direction === 'ltr' ? RTL_RUN : LTR_RUN);
  return (
    <bdi dir={direction}>
      {parts.map((part, index) => (index % 2 === 0 ? part : <bdi key={index}>{part}</bdi>))}
    </bdi>
  );
}
