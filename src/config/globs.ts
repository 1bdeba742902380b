import type { Kind } from './kinds.ts';
import { itemsOf, parseEach } from './kinds.ts';

const PREFIX = '(?:type|token|group|jwt|cert|serviceaccount):';
const QUOTED = new RegExp(`^(${PREFIX})?['"\`‘’‚‹“”„«»「]`);
const LIST = new RegExp(String.raw`\S[,;\s]+${PREFIX}`);
const INVISIBLE = /^[\s\p{Cf}]|[\s\p{Cf}]$|\p{Cc}|^type:\s/u;

/** A name may have almost any character, so each refused glob has an accepted form. */
export const WILDCARD_CURE = 'if the name has that character, write ? for it';

/** Whether a name or a glob begins with a quotation mark, also after a prefix such as `type:`. */
export function isQuoted(text: string): boolean {
  return QUOTED.test(text);
}

/** Why a glob would not match the names that its author means, with the cure; or `undefined`. */
export function globMistake(glob: string): string | undefined {
  return isQuoted(glob)
    ? `the quotation marks would be part of the name; remove them (${WILDCARD_CURE})`
    : spacingMistake(glob);
}

/** Like {@link globMistake} for a YAML document, whose reader checks the quotation marks. */
export function spacingMistake(glob: string): string | undefined {
  if (LIST.test(glob)) return `it would be one name; write each as an item of its own (${WILDCARD_CURE})`;
  return INVISIBLE.test(glob)
    ? `it has a space or an invisible character; remove that (${WILDCARD_CURE})`
    : undefined;
}

/** Mailboxes or globs: a list, or one comma-separated string. */
export const mailboxGlobs: Kind<readonly string[]> = {
  secret: false,
  accepts: 'mailboxes or globs',
  hint: 'comma-separated, such as planner or type:chat-*',
  parse: (input) => parseEach(input, (glob) => (globMistake(glob) === undefined ? glob : undefined)),
  mistake: (input) => itemsOf(input)?.map(globMistake).find(Boolean),
  format: (list) => list.join(', '),
};
