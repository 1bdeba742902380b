/** The broker, the console and the chat example share no code, so each has a copy of this file. A test compares them. */

/** A letter of a script that is written from right to left. */
const RTL_LETTER = String.raw`[\p{L}&&[\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefc\u{10800}-\u{10fff}\u{1e800}-\u{1efff}]]`;

const HIDDEN = /[[\p{Cc}\p{Cs}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}\ufff9-\ufffc]--[\t\n]]/gv;

const DIRECTION_MARK = String.raw`[\u200e\u200f\u061c]`;
const PUNCTUATION = String.raw`[^\p{L}\p{N}\n]{0,8}`;
const JOINING_LETTER = String.raw`[\p{L}&&[\u0590-\u109f\u1780-\u18af]]\p{M}{0,4}`;
const FLAG = String.raw`\u{1f3f4}[\u{e0061}-\u{e007a}]{0,5}`;

/** Matches at a hidden character that ordinary writing needs in that place. */
const ORDINARY = new RegExp(
  [
    String.raw`\r\n`,
    // Emoji: presentation selectors, keycaps, joined sequences, and the flags of regions.
    String.raw`(?<=\p{Extended_Pictographic})[\ufe0e-\ufe0f]`,
    String.raw`(?<=[\d#*])\ufe0f\u20e3`,
    String.raw`(?<=\p{Extended_Pictographic}[\ufe0f\p{Emoji_Modifier}]?)\u200d\p{Extended_Pictographic}`,
    String.raw`(?<=(?=\p{RGI_Emoji_Tag_Sequence})${FLAG})`,
    // The spelling of Persian, of the scripts of South Asia, of Mongolian, and of Japanese names.
    String.raw`(?<=${JOINING_LETTER})[\u180b-\u180f\u200b-\u200d]`,
    String.raw`(?<=\p{Script=Han})\p{Variation_Selector}`,
    // Beside a right-to-left letter, a mark can't reorder more than the letter does. Hebrew prices have a mark before ₪.
    `(?<=${RTL_LETTER}${PUNCTUATION})${DIRECTION_MARK}`,
    String.raw`${DIRECTION_MARK}(?:${PUNCTUATION}${RTL_LETTER}|₪(?!${PUNCTUATION}\p{N}))`,
  ].join('|'),
  'vy',
);

/**
 * Writes each character that is invisible, or that reorders the text around it, as its code point: `<U+202E>`.
 * Tabs, line feeds, emoji and the ordinary spelling of all scripts stay as they are.
 *
 * @param escape another way to write such a character
 */
export function visibleText(text: string, escape: (character: string) => string = codePointOf): string {
  return text.replace(HIDDEN, (character, index: number) => {
    ORDINARY.lastIndex = index;
    return ORDINARY.test(text) ? character : escape(character);
  });
}

function codePointOf(character: string): string {
  return `<U+${character.codePointAt(0)!.toString(16).toUpperCase().padStart(4, '0')}>`;
}
