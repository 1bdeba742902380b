import { isUtf8 } from 'node:buffer';
import { HubError } from '../../std/errors.ts';

/** The highest number that a field can have. */
const MAX_FIELD = 2 ** 29 - 1;
/** Keys and lengths have 32 bits, and other decoders refuse longer varints. */
const MAX_VARINT32_BYTES = 5;

/** Shared, because allocating even an empty array would cost more than the rest of a scanner. */
const EMPTY = new Uint8Array(0);

/**
 * Iterates over the fields of a protobuf message without decoding it
 * (https://protobuf.dev/programming-guides/encoding/). An object can be reused.
 *
 * Malformed input throws HubError `invalid`. Nothing outside `[at, end)` is ever read.
 */
export class Scanner {
  bytes: Uint8Array = EMPTY;
  at = 0;
  end = 0;
  /** The number of the current field, as found by {@link next}. */
  field = 0;
  wireType = 0;
  /** The start and end of a length-delimited field. */
  start = 0;
  stop = 0;
  /** The value of a varint field, exact up to 2^53. */
  value = 0;

  /** Starts at the beginning of the message in `bytes[start, end)`. */
  open(bytes: Uint8Array, start: number, end: number): void {
    this.bytes = bytes;
    this.at = start;
    this.end = end;
  }

  /** Releases the message, so that it can be garbage-collected before the next {@link open}. */
  close(): void {
    this.open(EMPTY, 0, 0);
  }

  /** Moves to the next field. Returns false at the end of the message. */
  next(): boolean {
    if (this.at >= this.end) return false;
    const key = this.varint(MAX_VARINT32_BYTES);
    this.field = Math.floor(key / 8);
    this.wireType = key & 7;
    if (this.field === 0 || this.field > MAX_FIELD) throw malformed(`a field has the number ${this.field}`);
    switch (this.wireType) {
      case 0:
        this.value = this.varint();
        break;
      case 1:
        this.start = this.at;
        this.skip(8);
        break;
      case 2: {
        const length = this.varint(MAX_VARINT32_BYTES);
        this.start = this.at;
        this.skip(length);
        this.stop = this.at;
        break;
      }
      case 5:
        this.start = this.at;
        this.skip(4);
        break;
      default:
        throw malformed(`field ${this.field} has the wire type ${this.wireType}`);
    }
    return true;
  }

  /** Throws unless the field is length-delimited: a string, bytes or a message. */
  expectBytes(name: string): void {
    if (this.wireType !== 2) throw malformed(`${name} has the wrong wire type`, name);
  }

  /** Throws unless the field is a varint. */
  expectVarint(name: string): void {
    if (this.wireType !== 0) throw malformed(`${name} has the wrong wire type`, name);
  }

  /** Visits the values of the current field, which is a repeated varint, packed or not. */
  forEachVarint(name: string, visit: (value: number) => void): void {
    if (this.wireType === 0) return visit(this.value);
    this.expectBytes(name);
    this.at = this.start;
    while (this.at < this.stop) visit(this.varint());
    if (this.at > this.stop) throw malformed(`${name} ends in the middle of a number`, name);
  }

  private skip(bytes: number): void {
    this.at += bytes;
    if (this.at > this.end) throw malformed('the message ends in the middle of a field');
  }

  private varint(maxBytes = 10): number {
    const { bytes } = this;
    let low = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      if (this.at >= this.end) throw malformed('the message ends in the middle of a number');
      const byte = bytes[this.at++]!;
      low |= (byte & 127) << shift;
      if (byte < 128) return low;
    }
    let value = low;
    let scale = 0x1000_0000;
    for (let count = 4; count < maxBytes; count++) {
      if (this.at >= this.end) throw malformed('the message ends in the middle of a number');
      const byte = bytes[this.at++]!;
      value += (byte & 127) * scale;
      // The tenth byte holds only the 64th bit.
      if (byte < (count === 9 ? 2 : 128)) return value;
      scale *= 128;
    }
    throw malformed('a number is too long');
  }
}

/** Throws unless the text is well-formed UTF-8, as protobuf requires for strings. */
export function checkUtf8(bytes: Uint8Array, start: number, end: number, field: string): void {
  // Short texts are mostly ASCII, and checking that here is faster than calling the runtime.
  let at = start;
  if (end - start <= 64) while (at < end && bytes[at]! < 128) at++;
  if (at < end && !isUtf8(bytes.subarray(start, end))) throw malformed(`${field} is not valid UTF-8`, field);
}

/** Throws unless an entry of a `map<string, string>` is well-formed. Uses `scanner` to read it. */
export function checkEntry(
  scanner: Scanner,
  bytes: Uint8Array,
  start: number,
  end: number,
  field: string,
): void {
  scanner.open(bytes, start, end);
  while (scanner.next()) {
    if (scanner.field > 2) continue;
    scanner.expectBytes(field);
    checkUtf8(bytes, scanner.start, scanner.stop, field);
  }
}

/** The error for bytes that are not valid protobuf, or not the expected message. */
export function malformed(what: string, field?: string): HubError {
  return new HubError('invalid', `malformed message: ${what}`, { field });
}
