import { existsSync } from 'node:fs';
import { expandHome } from '../std/system.ts';
import type { Kind } from './kinds.ts';
import { scalarText, text } from './kinds.ts';

/** What only a shell would replace or remove, with the cure. */
const SHELL_SYNTAX: readonly (readonly [RegExp, string])[] = [
  [/^(~|\$[\w{]|%\w+%)/, 'only ~/ is expanded; write the full path'],
  [/^['"‘’‚“”„«]/, 'the quotation mark would be part of the name; remove it'],
];

/** Why a path would not name what its author means, with the cure; or `undefined`. */
export function pathMistake(written: string): string | undefined {
  const expanded = expandHome(written);
  if (expanded === written) {
    const mistake = SHELL_SYNTAX.find(([pattern]) => pattern.test(written))?.[1];
    return mistake !== undefined && !existsSync(written) ? mistake : undefined;
  }
  // A broker may have stored its tasks there, and must not start without them.
  if (!existsSync(written)) return undefined;
  return `it means ${expanded}, but ./${written} exists in the current folder; write one of these two paths`;
}

/** The path of a file or folder. A leading `~` is the home folder. */
export const path: Kind<string> = {
  ...text,
  accepts: 'a path',
  parse: (input) => {
    const written = text.parse(input);
    return written === undefined || pathMistake(written) !== undefined ? undefined : expandHome(written);
  },
  mistake: (input) => pathMistake(scalarText(input)),
};

/** A URL, or else a {@link path}. */
export const urlOrPath: Kind<string> = { ...path, accepts: 'a URL or a path' };
