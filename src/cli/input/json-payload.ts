import { HubError, messageOf } from '../../std/errors.ts';

const DOCUMENT_TYPE = /^[^;]*[/+]json\s*(?:;|$)/i;
const LINES_TYPE = /^[^;]*[/+-](?:ndjson|jsonl|jsonlines)\s*(?:;|$)/i;

/** The check needs the whole text in memory. This is the default of `limits.payloadBytes`. */
const MAX_CHECKED_LENGTH = 256 * 2 ** 20;

/**
 * Refuses a text that is not the JSON or the JSON Lines that its content type promises.
 *
 * @param source name in messages, such as `order.json`
 * @throws HubError `invalid` with the cause.
 */
export function checkJson(text: string, contentType: string | undefined, source: string): void {
  const check = (value: string, what: string): void => {
    try {
      JSON.parse(value);
    } catch (cause) {
      const message = `${source} was not published: ${what} is not JSON (${messageOf(cause)}); correct it, or choose another --content-type`;
      throw new HubError('invalid', message, { field: 'payload', cause });
    }
  };
  if (DOCUMENT_TYPE.test(contentType ?? '')) check(text, 'it');
  else if (LINES_TYPE.test(contentType ?? ''))
    for (const [index, line] of text.split('\n').entries())
      if (line.trim() !== '') check(line, `line ${index + 1}`);
}

/** Like {@link checkJson}, for a stream. It throws before the stream ends, so that an upload does not complete. */
export async function* checkedJson(
  chunks: AsyncIterable<string>,
  contentType: string | undefined,
  source: string,
): AsyncGenerator<string> {
  let text = [DOCUMENT_TYPE, LINES_TYPE].some((type) => type.test(contentType ?? '')) ? '' : undefined;
  for await (const chunk of chunks) {
    if (text !== undefined) text = text.length > MAX_CHECKED_LENGTH ? undefined : text + chunk;
    yield chunk;
  }
  if (text !== undefined) checkJson(text, contentType, source);
}
