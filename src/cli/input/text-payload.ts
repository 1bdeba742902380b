import { HubError, messageOf } from '../../std/errors.ts';
import { refuseNul, textIn } from '../../std/text.ts';

/** Media types that workers read as UTF-8. */
const TEXT_TYPE = /^(?:text\/plain\s*(?:;|$)|[^;]*[/+-](?:nd)?jsonl?\s*(?:;|$))/i;
const OTHER_CHARSET = /;\s*charset=(?!"?utf-?8)/i;

/** Whether a payload of this content type must be UTF-8. Any other payload may be binary, and stays unchanged. */
export function isText(contentType = ''): boolean {
  return TEXT_TYPE.test(contentType) && !OTHER_CHARSET.test(contentType);
}

/**
 * The payload without a byte order mark.
 *
 * @param source name in messages, such as `report.txt`
 * @throws HubError `invalid` with the cause, if it is not text in UTF-8.
 */
export function textPayload(bytes: Buffer, source: string): Buffer {
  try {
    return Buffer.from(textIn(bytes));
  } catch (cause) {
    throw notPublished(source, messageOf(cause), cause);
  }
}

/** Like {@link textPayload}, for a stream. */
export async function* textChunks(chunks: AsyncIterable<Buffer>, source: string): AsyncGenerator<string> {
  const decoder = new TextDecoder('utf-8', { fatal: true });
  const decode = (chunk: Buffer, stream: boolean): string => {
    try {
      refuseNul(chunk);
      return decoder.decode(chunk, { stream });
    } catch (cause) {
      const why = cause instanceof HubError ? cause.message : 'it is not UTF-8; save it as UTF-8';
      throw notPublished(source, why, cause);
    }
  };
  for await (const chunk of chunks) yield decode(chunk, true);
  yield decode(Buffer.alloc(0), false);
}

function notPublished(source: string, why: string, cause: unknown): HubError {
  const message = `${source} was not published: ${why}, or add its charset to --content-type`;
  return new HubError('invalid', message, { field: 'payload', cause });
}
