import { asBuffer } from '../../wire/codec/bytes.ts';
import { mediaKind, payloadText } from '../../wire/native/tasks/payload-text.ts';
import type { Body } from './messages.ts';
import { parseForDisplay, withDisplayJson } from '../values/display-json.ts';

/** Makes `JSON.stringify(event)` write the payload of `event[field]` as `json`, `text` or base64 `data`, as over HTTP. */
export function withReadablePayload<Field extends string, Event extends Readonly<Record<Field, Body>>>(
  event: Event,
  field: Field,
): Event {
  return withDisplayJson(event, () => ({ ...event, [field]: documentOf(event[field]) }));
}

function documentOf(body: Body): object {
  // Reading the payload of an upload throws.
  const names = Object.keys(body).filter((name) => name !== 'payload');
  return { ...Object.fromEntries(names.map((name) => [name, body[name as keyof Body]])), ...contentOf(body) };
}

function contentOf(body: Body): object {
  if (body.uploaded) return { uploaded: true, size: body.size };
  if (body.size === 0 && body.contentType === '') return {};
  const text = payloadText(body);
  if (text === undefined) return { data: asBuffer(body.payload).toString('base64') };
  const json = mediaKind(body.contentType) === 'json' ? parseForDisplay(text) : undefined;
  return json === undefined ? { text } : { json };
}
