import { HubError, messageOf } from '../../std/errors.ts';
import type { Content as WireContent, Input as WireInput } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { ContentValue } from '../../wire/native/frames/client-batch.ts';
import { brand } from '../base/brand.ts';
import { invalidField } from '../base/checks.ts';
import { parseJson } from './json.ts';
import { decodeText, encodePayload } from './payload.ts';

const EMPTY: ContentValue = { case: 'data', value: new Uint8Array(0) };

/** A chunk of output, a question, an input or a saved state. */
export class Content {
  /** What the sender gave: a string, a JSON-serializable value, or bytes. */
  readonly kind: 'text' | 'json' | 'bytes';
  /** `text/plain`, `application/json`, or the media type of the bytes, which may be empty. */
  readonly contentType: string;
  private readonly value: string | Uint8Array;

  constructor(content: Pick<WireContent, 'value' | 'contentType'> | undefined) {
    const given = content?.value.case === undefined ? EMPTY : content.value;
    this.value = given.value;
    this.kind = given.case === 'data' ? 'bytes' : given.case;
    if (given.case === 'data') this.contentType = content?.contentType ?? '';
    else this.contentType = given.case === 'text' ? 'text/plain' : 'application/json';
  }

  /** The content as bytes. Text and JSON are encoded as UTF-8. */
  get payload(): Uint8Array {
    return typeof this.value === 'string' ? Buffer.from(this.value) : this.value;
  }

  /** The content as text. @throws HubError `invalid` if it is not UTF-8. */
  text(): string {
    return typeof this.value === 'string' ? this.value : decodeText(this.value);
  }

  /**
   * The content as JSON; undefined if it is empty. An integer that a number would round becomes a bigint.
   *
   * @throws HubError `invalid` if it is not JSON. Unless a handler catches that, its task fails permanently, because a
   * retry would get the same content.
   */
  json<T = unknown>(): T | undefined {
    try {
      return this.value.length === 0 ? undefined : (parseJson(this.text()) as T);
    } catch (cause) {
      throw new HubError('invalid', `the content is not JSON: ${messageOf(cause)}`, { cause });
    }
  }
}

/** The answer to a question of a suspended task. */
export class Input extends Content {
  /** The idempotency key of the input within its task. */
  readonly id: string;
  /** Unix milliseconds at which the broker accepted the input. */
  readonly atMs: number;
  /** The principal that has sent the input, such as `jwt:alice@example.org`; undefined if the input was stored without one. */
  readonly answeredBy: string | undefined;
  /** The user whom that principal has named. The broker does not verify the name. */
  readonly onBehalfOf: string | undefined;

  constructor(input: WireInput) {
    super(input.content);
    this.id = input.id;
    this.atMs = Number(input.atMs);
    this.answeredBy = input.answeredBy || undefined;
    this.onBehalfOf = input.onBehalfOf || undefined;
  }
}

/**
 * Encodes text, bytes, a JSON-serializable value or a received {@link Content}. Bytes are copied, because they are sent
 * later.
 *
 * @throws HubError `invalid`, naming the field, if there is no value or content would be lost.
 */
export function encodeContent(value: unknown, field: string): ContentValue {
  if (value === undefined) throw invalidField(field, 'must be text, bytes or a JSON-serializable value');
  if (value instanceof Content) {
    const { kind } = value;
    return kind === 'bytes' ? encodeContent(value.payload, field) : { case: kind, value: value.text() };
  }
  const { payload } = encodePayload(value, field);
  if (typeof payload !== 'string') return { case: 'data', value: new Uint8Array(payload) };
  return { case: typeof value === 'string' ? 'text' : 'json', value: payload };
}

brand(Content, 'Content');
brand(Input, 'Input');
