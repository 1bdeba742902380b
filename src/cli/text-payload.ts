import { HubError, messageOf } from '../std/errors.ts';
import { encodingOf, textIn } from '../std/text.ts';

/** Media types that workers read as UTF-8. */
const TEXT_TYPE = /^(?:text\/plain\s*(?:;|$)|[^;]*[/+-](?:nd)?jsonl?\s*(?:;|$))/i;
/** Other text, such as CSV, which a worker may expect in another encoding. HTML and XML declare their own. */
const OTHER_TEXT_TYPE = /^text\/(?!html|xml)/i;
const OTHER_CHARSET = /;\s*charset=(?!"?utf-?8)/i;
/** Control characters that text files don't have. */
// eslint-disable-next-line no-control-regex
const BINARY = /[\u0000-\u0008\u000e-\u0019\u001c-\u001f]/;

/** A payload to publish, and a warning for the user if workers may misread it. */
export interface CheckedPayload {
  readonly payload: Uint8Array;
  readonly warning?: string | undefined;
}

/**
 * Checks the encoding of a payload from a file or standard input. A payload whose content type is plain text or JSON is
 * converted to UTF-8 without a byte order mark. Any other payload may be binary, and is returned unchanged.
 *
 * @param source name in messages, such as `report.txt`
 * @throws HubError `invalid` with the cause, if the content type says text and the payload can't be decoded.
 */
export function checkPayload(bytes: Buffer, contentType: string | undefined, source: string): CheckedPayload {
  if (contentType === undefined) return { payload: bytes, warning: encodingWarning(bytes, source) };
  if (OTHER_CHARSET.test(contentType)) return { payload: bytes };
  if (!TEXT_TYPE.test(contentType))
    return {
      payload: bytes,
      warning: OTHER_TEXT_TYPE.test(contentType) ? encodingWarning(bytes, source) : undefined,
    };
  try {
    return { payload: Buffer.from(textIn(bytes)) };
  } catch (cause) {
    const message = `${source} was not published: ${messageOf(cause)}, or add its charset to --content-type`;
    throw new HubError('invalid', message, { field: 'payload', cause });
  }
}

/** Warns about a payload that looks like text, but is not plain UTF-8. */
function encodingWarning(bytes: Buffer, source: string): string | undefined {
  if (!looksLikeText(bytes)) return undefined;
  try {
    if (bytes.equals(Buffer.from(textIn(bytes)))) return undefined;
    return `${source} is published unchanged, as ${encodingOf(bytes)} with a byte order mark; --content-type text/plain converts it to plain UTF-8`;
  } catch (error) {
    return `${source} is published unchanged, but ${messageOf(error)} if it is text`;
  }
}

function looksLikeText(bytes: Buffer): boolean {
  const encoding = encodingOf(bytes);
  if (encoding === 'UTF-32') return true;
  if (encoding !== 'UTF-8') return !BINARY.test(new TextDecoder(encoding).decode(bytes));
  const isUnmarkedUtf16 = /^\0?(?:[\t-~]\0){3}[\t-~]/.test(bytes.toString('latin1', 0, 8));
  return isUnmarkedUtf16 || !BINARY.test(bytes.toString('latin1'));
}
