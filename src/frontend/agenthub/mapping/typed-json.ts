import type { DescMessage, JsonObject, MessageShape } from '@bufbuild/protobuf';
import { fromJson, toJson } from '@bufbuild/protobuf';
import { HubError, messageOf } from '../../../std/errors.ts';
import { hasInexactNumber, isDeeperThan } from '../../../std/json-text.ts';

/** The key that names the protobuf type of a JSON object. */
export const TYPE_KEY = '@type';

/** Objects and arrays nested deeper than this would exceed the limit of some protobuf decoders inside an event. */
const MAX_DEPTH = 30;

/**
 * A message as ProtoJSON with its type, which tells it from the JSON of native agents.
 *
 * @throws HubError `invalid` if JSON can't express a value, such as NaN, or if it is nested too deeply.
 */
export function typedJson<Desc extends DescMessage>(schema: Desc, message: MessageShape<Desc>): JsonObject {
  try {
    const json = { [TYPE_KEY]: schema.typeName, ...(toJson(schema, message) as JsonObject) };
    if (isDeeperThan(MAX_DEPTH, JSON.stringify(json)))
      throw new Error(`it is nested more than ${MAX_DEPTH} levels deep`);
    return json;
  } catch (cause) {
    throw new HubError('invalid', `the ${schema.name} can't be stored as JSON: ${messageOf(cause)}`, {
      cause,
    });
  }
}

/** The inverse of {@link typedJson}; `undefined` for any other value. */
export function fromTypedJson<Desc extends DescMessage>(
  schema: Desc,
  value: unknown,
): MessageShape<Desc> | undefined {
  if (!isObject(value) || value[TYPE_KEY] !== schema.typeName) return undefined;
  try {
    return fromJson(schema, value, { ignoreUnknownFields: true });
  } catch {
    return undefined;
  }
}

/** Parses JSON. Returns `undefined` if the text is not JSON, or if a Struct can't hold the value. */
export function parseForStruct(text: string): unknown {
  if (isDeeperThan(MAX_DEPTH, text) || hasInexactNumber(text)) return undefined;
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Whether a parsed value is a JSON object. */
export function isObject(value: unknown): value is JsonObject {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
