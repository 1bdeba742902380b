import { HubError } from '../../std/errors.ts';

/** Parses the JSON of a document, which `what` names in the error. @throws HubError `invalid` if it is not JSON. */
export function parse(what: string, text: string): unknown {
  try {
    return JSON.parse(text) as unknown;
  } catch (cause) {
    throw new HubError('invalid', `invalid ${what}: not JSON`, { cause });
  }
}
