import {
  A2A_ERROR_CODE,
  ContentTypeNotSupportedError,
  JsonRpcRequestMalformedError,
} from '@a2a-js/sdk/errors';
import { invalid } from '../../../std/errors.ts';
import { hasInexactNumber } from '../../../std/json-text.ts';
import type { ParsedBody } from '../../../transport/http/api/json-body.ts';
import { MalformedJsonError, parseJsonBody } from '../../../transport/http/api/json-body.ts';
import { checkValues, MAX_DEPTH } from '../binding/values.ts';
import { A2A_MEDIA_TYPE } from '../../../wire/a2a/media-type.ts';

/** The JSON body of a request. */
export class JsonBody {
  readonly value: unknown;
  readonly #text: string;

  /** @throws A2AError if the body is not JSON, or its content type says so; HubError `invalid` if it is too deep. */
  constructor(bytes: Buffer, contentType = JSON_MEDIA_TYPE) {
    if (![JSON_MEDIA_TYPE, A2A_MEDIA_TYPE].includes(contentType.replace(/;.*/, '').trim().toLowerCase()))
      throw new ContentTypeNotSupportedError(
        `the content type "${contentType}" is not supported; send ${JSON_MEDIA_TYPE}`,
      );
    ({ text: this.#text, value: this.value } = parse(bytes));
  }

  /** @throws HubError `invalid` if a value would change on its way to the worker. */
  check(): void {
    checkValues(this.value);
    if (hasInexactNumber(this.#text))
      throw invalid(
        'request',
        "has an integer that would be rounded, because A2A's numbers are doubles; send it as a string",
      );
  }
}

/** The media type of JSON-RPC and of cards. */
export const JSON_MEDIA_TYPE = 'application/json';

/** Whether a JSON value is an object, as opposed to a list or a scalar. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function parse(bytes: Buffer): ParsedBody {
  try {
    return parseJsonBody(bytes, MAX_DEPTH);
  } catch (error) {
    if (!(error instanceof MalformedJsonError)) throw error;
    throw new JsonRpcRequestMalformedError({
      message: error.message,
      envelopeCode: A2A_ERROR_CODE.PARSE_ERROR,
    });
  }
}
