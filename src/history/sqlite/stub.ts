import { ByteReader, ByteWriter } from '../../wire/codec/bytes.ts';
import type { Summary } from './summary.ts';
import { PAYLOAD_FIELDS, PLACE_FIELD, scan } from './summary.ts';

/*
 * A stub is the row of a summary that is stored in a file. It is the summary without its payloads, followed by one more
 * field with the place. So a reader that finds the file damaged has a summary with omitted payloads.
 */

/** Where a summary is stored, and its CRC-32. */
export interface Place {
  readonly crc: number;
  readonly length: number;
  readonly file: number;
  readonly offset: number;
}

/** The size of a {@link Place}, and of its field with the key and the length. */
const PLACE_BYTES = 20;
const PLACE_FIELD_BYTES = 3 + PLACE_BYTES;

/** The stubs of two equal summaries differ only in this many bytes at their ends: the file and the offset. */
export const POSITION_BYTES = 12;

const writer = new ByteWriter();

/** The stub of a summary. Valid until the next call. */
export function encodeStub({ bytes }: Summary, place: Place): Uint8Array {
  writer.clear();
  for (let field = scan(bytes), at = 0; field.next(); at = field.at) {
    const payloadField = PAYLOAD_FIELDS.get(field.field);
    if (payloadField === undefined) writer.bytes(bytes, at, field.at);
    else {
      writer.varint((field.field << 3) | 2);
      writeWithout(payloadField, bytes, field.start, field.stop);
    }
  }
  writer.varint((PLACE_FIELD << 3) | 2);
  writer.varint(PLACE_BYTES);
  writer.u32(place.crc);
  writer.u32(place.length);
  writer.u48(place.file);
  writer.u48(place.offset);
  return writer.written();
}

/** Splits a stub into the summary without payloads, and the place of the whole one. */
export function decodeStub(stub: Buffer): { readonly rest: Buffer; readonly place: Place } {
  const reader = new ByteReader(stub, stub.length - PLACE_BYTES);
  const place = { crc: reader.u32(), length: reader.u32(), file: reader.u48(), offset: reader.u48() };
  return { rest: stub.subarray(0, -PLACE_FIELD_BYTES), place };
}

/** Writes the message in `bytes[start, end)` with its length, but without one of its fields. */
function writeWithout(omitted: number, bytes: Buffer, start: number, end: number): void {
  const lengthAt = writer.reserveLength();
  let kept = start;
  for (let field = scan(bytes, start, end), at = start; field.next(); at = field.at) {
    if (field.field !== omitted) continue;
    writer.bytes(bytes, kept, at);
    kept = field.at;
  }
  writer.bytes(bytes, kept, end);
  writer.setLength(lengthAt);
}
