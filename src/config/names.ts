import type { Kind } from './kinds.ts';
import { itemsOf, texts } from './kinds.ts';

/** Words that their author has meant as something other than one name or group, with the cure. */
const MISTAKES: readonly (readonly [RegExp, string])[] = [
  [/^(namespaces?|ns)(:|$)|=/i, 'looks like a setting; the only one is namespace=acme, without spaces'],
  [/^(groups?|token|name):|:$/i, 'has a label; write names and groups without one'],
  [/^sha256:/i, 'is the hash of a token; begin a line with it'],
  [/[,;|、]/, 'has a separator; write one group per word'],
  [/^['`‘‚([{<]|["“”„«]/, 'has quotes or brackets; remove them'],
  [/[\s\p{Cc}\p{Cf}]/u, 'has a space or an invisible character; remove it'],
  [/^[-#]|^[^\p{L}\p{N}]*$/u, 'is no name; remove it'],
];

/** Why a word can't be the name or a group of a configured principal, or `undefined`. Never quotes the word. */
export function nameMistake(word: string): string | undefined {
  // Full-width punctuation counts like its ASCII form.
  const normal = word.normalize('NFKC');
  return MISTAKES.find(([pattern]) => pattern.test(normal))?.[1];
}

/** Groups: a list, or one comma-separated string. Only in a list may a group have spaces, as those of a JWT may. */
export const groups: Kind<readonly string[]> = {
  ...texts,
  accepts: 'names of groups',
  hint: 'comma-separated, such as clerks,payments; a name with spaces needs a list in the file',
  parse: (input) => {
    const words = itemsOf(input)?.flatMap((group) => (Array.isArray(input) ? group.split(' ') : group));
    return words?.some((word) => nameMistake(word) !== undefined) ? undefined : texts.parse(input);
  },
};
