/** Encodes a varint. For messages that no encoder would write (https://protobuf.dev/programming-guides/encoding/). */
export function varint(value: number | bigint): Buffer {
  const bytes: number[] = [];
  let rest = BigInt.asUintN(64, BigInt(value));
  while (rest > 127n) {
    bytes.push(Number(rest & 127n) | 0x80);
    rest >>= 7n;
  }
  return Buffer.from([...bytes, Number(rest)]);
}

/** A length-delimited field. */
export function part(field: number, content: Uint8Array | string): Buffer {
  const bytes = Buffer.from(content);
  return Buffer.concat([varint(field * 8 + 2), varint(bytes.length), bytes]);
}

/** A varint field. */
export function count(field: number, value: number | bigint): Buffer {
  return Buffer.concat([varint(field * 8), varint(value)]);
}

/** Two bytes that are not valid UTF-8. */
export const INVALID_UTF8 = Buffer.of(0xc3, 0x28);

/** Messages that every decoder must refuse, whatever their type. */
export const MALFORMED: readonly (readonly [string, Buffer])[] = [
  ['a truncated field', Buffer.of(0x0a, 0x05, 0x61)],
  ['a truncated varint', Buffer.of(0x08, 0x80)],
  ['field number 0', Buffer.of(0x02, 0x00)],
  ['wire type 7', Buffer.of(0x0f, 0x00)],
  ['a varint of 11 bytes', Buffer.concat([Buffer.of(0x08), Buffer.alloc(10, 0xff), Buffer.of(0x01)])],
  ['a length of 4 GiB', Buffer.of(0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f)],
];
