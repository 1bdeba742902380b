import type { Part } from '@a2a-js/sdk';
import { create } from '@bufbuild/protobuf';
import { hasInexactNumber, isDeeperThan } from '../../std/json-text.ts';
import { asBuffer } from '../codec/bytes.ts';
import type { Content, Task } from '../gen/agenthub/v1/task_pb.ts';
import { ContentSchema } from '../gen/agenthub/v1/task_pb.ts';
import { mediaKind, payloadText } from '../native/tasks/payload-text.ts';

/** The payload of a task or a result. */
export type Payload = Pick<Task, 'payload' | 'contentType'>;

const JSON_TYPE = 'application/json';
/** Protobuf parsers refuse 100 nested messages, and each level of JSON takes up to three. */
const MAX_DATA_DEPTH = 30;

/** The part for a chunk, a question or an input. */
export function partOf({ value, contentType }: Pick<Content, 'value' | 'contentType'>): Part {
  switch (value.case) {
    case 'text':
      return textPart(value.value);
    case 'json':
      return jsonPart(value.value);
    case 'data':
    case undefined:
      return part({ $case: 'raw', value: asBuffer(value.value ?? new Uint8Array()) }, contentType);
  }
}

/** The content of a part; undefined for a URL, which has no native form. */
export function contentOf({ content, mediaType }: Part): Content | undefined {
  switch (content?.$case) {
    case 'text':
      return create(ContentSchema, { value: { case: 'text', value: content.value } });
    case 'data':
      return create(ContentSchema, { value: { case: 'json', value: JSON.stringify(content.value ?? null) } });
    case 'raw':
      return create(ContentSchema, { value: { case: 'data', value: content.value }, contentType: mediaType });
    case 'url':
    case undefined:
      return undefined;
  }
}

/** The part for the payload of a task or a result: data or text if its type and bytes allow that, otherwise raw. */
export function partOfPayload(source: Payload): Part {
  const { payload, contentType } = source;
  const text = payloadText(source);
  if (text === undefined) return part({ $case: 'raw', value: asBuffer(payload) }, contentType);
  const kind = mediaKind(contentType);
  if (kind === 'json') return jsonPart(text);
  return textPart(text, kind === 'text' && contentType !== 'text/plain' ? contentType : '');
}

/** The payload for a part; undefined for a URL. */
export function payloadOf({ content, mediaType }: Part): Payload | undefined {
  switch (content?.$case) {
    case 'text':
      return { payload: Buffer.from(content.value), contentType: mediaType || 'text/plain' };
    case 'data':
      return { payload: Buffer.from(JSON.stringify(content.value ?? null)), contentType: JSON_TYPE };
    case 'raw':
      return { payload: content.value, contentType: mediaType || 'application/octet-stream' };
    case 'url':
    case undefined:
      return undefined;
  }
}

/** A part with text. */
export function textPart(text: string, mediaType = ''): Part {
  return part({ $case: 'text', value: text }, mediaType);
}

/** JSON that a data part would change, or that clients could not parse, stays text. */
function jsonPart(text: string): Part {
  if (isDeeperThan(MAX_DATA_DEPTH, text)) return textPart(text, JSON_TYPE);
  try {
    const value: unknown = JSON.parse(text);
    if (value !== null && !hasInexactNumber(text)) return part({ $case: 'data', value }, '');
    return textPart(text, JSON_TYPE);
  } catch {
    return textPart(text);
  }
}

function part(content: Part['content'], mediaType: string): Part {
  return { content, mediaType, filename: '', metadata: undefined };
}
