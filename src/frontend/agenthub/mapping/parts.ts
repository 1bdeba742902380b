import type { JsonObject, JsonValue } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import { asBuffer } from '../../../wire/codec/bytes.ts';
import { eventBusContent } from '../../../wire/eventbus/content.ts';
import type { Content } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { ContentSchema } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { Part } from '../../../wire/gen/compat/a2a_pb.ts';
import { MessageSchema, PartSchema } from '../../../wire/gen/compat/a2a_pb.ts';
import { mediaKind, payloadText } from '../../../wire/native/tasks/payload-text.ts';
import { fromTypedJson, isObject, parseForStruct, TYPE_KEY, typedJson } from './typed-json.ts';

const TEXT = 'text/plain';
const JSON_TYPE = 'application/json';

/** The payload of a native task, result, chunk or input. */
export interface Body {
  readonly payload: Uint8Array;
  readonly contentType: string;
  readonly payloadRef?: { readonly size: bigint } | undefined;
}

/**
 * The payload for the parts of a message. One plain part becomes text, JSON or bytes. Anything else becomes a typed
 * `a2a.Message` with only its content.
 */
export function bodyOf(parts: readonly Part[]): Body {
  const typed = typedJson(MessageSchema, create(MessageSchema, { content: [...parts] }));
  const [first, second] = parts;
  return (first && !second && !first.metadata && plainBody(first)) || jsonBody(typed);
}

/** The parts for a payload: the inverse of {@link bodyOf}, and a sensible form of any native payload. */
export function partsOf(body: Body): Part[] {
  const { payload, payloadRef, contentType } = body;
  if (payloadRef)
    return [textPart(`[a large payload of ${payloadRef.size} bytes, which this service can't return]`)];
  const value = jsonOf(body);
  if (value !== undefined) {
    const data = isObject(value) ? value : { value: value as JsonValue };
    return fromTypedJson(MessageSchema, value)?.content ?? [dataPart(data)];
  }
  if (payload.length === 0 && contentType !== TEXT) return [];
  const text = payloadText(body);
  if (text !== undefined) return [textPart(text)];
  const file = { file: { case: 'fileWithBytes', value: payload }, mimeType: contentType } as const;
  return [create(PartSchema, { part: { case: 'file', value: file } })];
}

/** The value of a JSON payload or of an event bus message; `undefined` for any other payload. */
export function jsonOf(body: Body): unknown {
  const { payload, contentType } = body;
  if (mediaKind(contentType) === 'json') return parseForStruct(payloadText(body) ?? '');
  const struct = eventBusContent(contentType, payload);
  return struct && parseForStruct(JSON.stringify(struct));
}

/** A text part. */
export function textPart(text: string): Part {
  return create(PartSchema, { part: { case: 'text', value: text } });
}

/** The text parts, one per line. */
export function textOf(parts: readonly Part[] = []): string {
  return parts.flatMap(({ part }) => (part.case === 'text' ? [part.value] : [])).join('\n');
}

/** The payload of a chunk, a question or an input. */
export function bodyOfContent(content: Content | undefined): Body {
  const { value, contentType } = content ?? create(ContentSchema);
  if (value.case === 'text') return { payload: Buffer.from(value.value), contentType: TEXT };
  if (value.case === 'json') return { payload: Buffer.from(value.value), contentType: JSON_TYPE };
  return { payload: value.value ?? new Uint8Array(0), contentType };
}

/** The inverse of {@link bodyOfContent}. */
export function contentOf({ payload, contentType }: Body): Content {
  if (contentType !== TEXT && contentType !== JSON_TYPE)
    return create(ContentSchema, { value: { case: 'data', value: payload }, contentType });
  const value = asBuffer(payload).toString();
  return create(ContentSchema, { value: { case: contentType === TEXT ? 'text' : 'json', value } });
}

/** `undefined` if {@link partsOf} could not restore the part. */
function plainBody({ part }: Part): Body | undefined {
  if (part.case === 'text') return { payload: Buffer.from(part.value), contentType: TEXT };
  if (part.case === 'data') {
    const { data } = part.value;
    return data && !(TYPE_KEY in data) ? jsonBody(data) : undefined;
  }
  if (part.case !== 'file') return undefined;
  const { file, mimeType, name } = part.value;
  const isPlain =
    name === '' && /^[\w.+-]{1,100}\/[\w.+-]{1,100}$/.test(mimeType) && mediaKind(mimeType) === 'data';
  return isPlain && file.case === 'fileWithBytes' && file.value.length > 0
    ? { payload: file.value, contentType: mimeType }
    : undefined;
}

function jsonBody(value: JsonObject): Body {
  return { payload: Buffer.from(JSON.stringify(value)), contentType: JSON_TYPE };
}

function dataPart(data: JsonObject): Part {
  return create(PartSchema, { part: { case: 'data', value: { data } } });
}
