import { HubError, messageOf } from '../../std/errors.ts';
import { encodingOf, textIn } from '../../std/text.ts';
import { withoutOpenSequence } from '../work/output-splitter.ts';

/** Media types that workers read as UTF-8. */
const TEXT_TYPE = /^(?:text\/plain\s*(?:;|$)|[^;]*[/+-](?:nd)?jsonl?\s*(?:;|$))/i;
/** Other text, such as CSV, which a worker may expect in another encoding. HTML and XML declare their own. */
const OTHER_TEXT_TYPE = /^text\/(?!html|xml)/i;
const OTHER_CHARSET = /;\s*charset=(?!"?utf-?8)/i;
/** Control characters that text files don't have. */
// eslint-disable-next-line no-control-regex
const BINARY = /[\u0000-\u0008\u000e-\u0019\u001c-\u001f]/;
const SAMPLE_BYTES = 1024 * 1024;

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
    throw notPublished(source, messageOf(cause), cause);
  }
}

/** Whether {@link checkPayload} converts payloads of this content type. */
export function isConverted(contentType = ''): boolean {
  return TEXT_TYPE.test(contentType) && !OTHER_CHARSET.test(contentType);
}

/** Converts a stream as {@link checkPayload} does. The first chunk must contain the byte order mark, if there is one. */
export async function* convertText(chunks: AsyncIterable<Buffer>, source: string): AsyncGenerator<string> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  const decode = (chunk: Buffer, stream: boolean): string => {
    let text: string;
    try {
      decoder ??= new TextDecoder(encodingOf(chunk), { fatal: true });
      text = decoder.decode(chunk, { stream });
    } catch (cause) {
      throw notPublished(source, 'it is not valid UTF-8 or UTF-16; save it as UTF-8', cause);
    }
    if (text.includes('\0')) throw notPublished(source, 'it contains NUL bytes; save it as UTF-8');
    return text;
  };
  for await (const chunk of chunks) yield decode(chunk, true);
  yield decode(Buffer.alloc(0), false);
}

/** The warning of {@link checkPayload} for a payload that is not converted, judged by its start. */
export function warningForStart(
  start: Buffer,
  contentType: string | undefined,
  source: string,
): string | undefined {
  const sample = start.subarray(0, SAMPLE_BYTES);
  return checkPayload(
    encodingOf(sample) === 'UTF-8' ? withoutOpenSequence(sample) : sample,
    contentType,
    source,
  ).warning;
}

function notPublished(source: string, why: string, cause?: unknown): HubError {
  const message = `${source} was not published: ${why}, or add its charset to --content-type`;
  return new HubError('invalid', message, { field: 'payload', cause });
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
