import { readFileSync } from 'node:fs';
import { HubError, messageOf } from '../std/errors.ts';
import { textIn } from '../std/text.ts';

/**
 * Reads a text file that the user has named, in UTF-8.
 *
 * @param what name in error messages, such as `auth.tokensFile: the file a`
 * @throws HubError `invalid` with the reason, if it can't be read.
 */
export function readText(path: string, what: string): string {
  return readDecoded(path, what, path, textIn);
}

/** Like {@link readText}, with another decoder. An error names `field`, also if `decode` has thrown the error. */
export function readDecoded<T>(
  path: string,
  what: string,
  field: string,
  decode: (bytes: Uint8Array) => T,
): T {
  try {
    return decode(readFileSync(path));
  } catch (cause) {
    throw new HubError('invalid', `${what} can't be read: ${messageOf(cause)}`, { field, cause });
  }
}
