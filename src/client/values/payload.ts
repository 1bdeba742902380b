import { isUtf8 } from 'node:buffer';
import { types } from 'node:util';
import type { TaskOutput } from '../../wire/native/frames/client-batch.ts';
import { invalidField, name } from '../base/checks.ts';
import { stringifyJson } from './json.ts';

const EMPTY_PAYLOAD = { payload: new Uint8Array(0), contentType: '' };

/** The header of a result that its worker's schema has converted, so that a caller's schema must not convert it again. */
export const CONVERTED_HEADER = 'agenthub-converted';
const CONVERTED_HEADERS = { [CONVERTED_HEADER]: '1' };

/** Encodes the return value of a handler; undefined if there is none. */
export function outputOf(value: unknown): TaskOutput | undefined {
  if (value === undefined) return undefined;
  const { payload, contentType } =
    value instanceof JsonResult || value instanceof BytesResult
      ? value
      : encodePayload(wellFormed(value), 'result');
  return {
    payload: typeof payload === 'string' ? Buffer.from(payload) : payload,
    contentType,
    headers: isConverted(value) ? CONVERTED_HEADERS : undefined,
  };
}

function isConverted(value: unknown): boolean {
  return (value instanceof JsonResult || value instanceof BytesResult) && value.isConverted;
}

/** Replaces half of a surrogate pair in text by U+FFFD. A cut emoji must not fail the work that a handler has done. */
export function wellFormed<T>(value: T): T | string {
  return typeof value === 'string' ? value.toWellFormed() : value;
}

/** A result that is sent as JSON, even if it is a string. */
export class JsonResult {
  readonly contentType = 'application/json';
  readonly payload: string;
  isConverted = false;

  /** @throws HubError `invalid`, with the path, if content would be lost. */
  constructor(value: unknown) {
    this.payload = stringifyJson(value, 'result');
  }
}

/** A result of bytes with their media type. */
export class BytesResult {
  readonly payload: Uint8Array;
  readonly contentType: string;
  readonly isConverted: boolean;

  constructor(payload: Uint8Array, contentType: string, isConverted = false) {
    this.isConverted = isConverted;
    this.payload = payload;
    this.contentType = contentType;
  }
}

/** Encodes a payload, and derives its media type. @throws HubError `invalid`, with the path, if content would be lost. */
export function encodePayload(
  value: unknown,
  field: string,
): { payload: Uint8Array | string; contentType: string } {
  if (value === undefined) return EMPTY_PAYLOAD;
  if (typeof value === 'string') return { payload: name(value, field), contentType: 'text/plain' };
  const bytes = bytesOf(value);
  if (bytes !== undefined) return { payload: bytes, contentType: '' };
  return { payload: stringifyJson(value, field), contentType: 'application/json' };
}

/** Decodes a payload as text. @throws HubError `invalid` if it is not UTF-8. */
export function decodeText(payload: Uint8Array): string {
  const decoded = Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength).toString();
  if (decoded.includes('\uFFFD') && !isUtf8(payload))
    throw invalidField('payload', 'is not UTF-8; decode its bytes with a TextDecoder for their encoding');
  return decoded;
}

/** A view of a binary value; undefined for any other value. */
export function bytesOf(value: unknown): Uint8Array | undefined {
  if (value instanceof Uint8Array) return value;
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  return types.isAnyArrayBuffer(value) ? new Uint8Array(value) : undefined;
}
