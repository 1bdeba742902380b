import { isUtf8 } from 'node:buffer';
import { invalid } from '../../std/errors.ts';

/** Decodes text from a request. @throws HubError `invalid`, because replacing bytes would change the text. */
export function decodeUtf8(bytes: Buffer, field: string): string {
  if (!isUtf8(bytes)) throw invalid(field, 'is not UTF-8');
  return bytes.toString();
}
