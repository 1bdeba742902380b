import { readFileSync } from 'node:fs';
import { HubError, messageOf } from '../std/errors.ts';
import { textIn } from '../std/text.ts';

/**
 * Reads a text file that the user has named, in any encoding that {@link textIn} accepts.
 *
 * @param what name in error messages, such as `auth.tokensFile: the file a`
 * @throws HubError `invalid` with the reason, if it can't be read.
 */
export function readText(path: string, what: string): string {
  try {
    return textIn(readFileSync(path));
  } catch (error) {
    throw new HubError('invalid', `${what} can't be read: ${messageOf(error)}`, {
      field: path,
      cause: error,
    });
  }
}
