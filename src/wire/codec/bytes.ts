// Imported because the global `Buffer` is a getter, which is called at each use.
import { Buffer } from 'node:buffer';

const text = new TextDecoder('utf-8', { ignoreBOM: true });
/** The bytes reserved for the length of a message, as a varint. They are enough for 2^28 bytes. */
const LENGTH_BYTES = 4;
const MAX_POOLED_BYTES = 1024;
/** The size of a new buffer, in bytes. */
const INITIAL_BYTES = 4096;
/** A buffer that has grown beyond this for a large message is not kept for the next ones. */
const MAX_RETAINED_BYTES = 1024 * 1024;
/** The spare room after one large field, so that the small fields that follow don't double the buffer. */
const SPARE_FRACTION = 1 / 64;
/** Up to this length, encoding text here is faster than calling the runtime: 20 instead of 80 ns. */
const MAX_INLINE_CHARS = 64;

/** A growable little-endian buffer, which can be reused after {@link take} or {@link clear}. */
export class ByteWriter {
  private buffer: Buffer;
  private data: DataView;
  /** The number of bytes written so far. */
  length = 0;

  constructor(size = INITIAL_BYTES) {
    this.buffer = Buffer.allocUnsafeSlow(size);
    this.data = new DataView(this.buffer.buffer, this.buffer.byteOffset, size);
  }

  /** The size of its buffer, in bytes. */
  get capacity(): number {
    return this.buffer.length;
  }

  /** Ensures capacity for `bytes` more bytes. */
  private ensureCapacity(bytes: number): void {
    const needed = this.length + bytes;
    if (needed > this.buffer.length)
      this.resize(Math.max(Math.ceil(needed * (1 + SPARE_FRACTION)), this.buffer.length * 2));
  }

  /** Ensures capacity for a text and `bytes` more bytes. A long text is measured, so that the buffer may still be kept. */
  private ensureTextCapacity(value: string, bytes: number): void {
    const maxBytes = value.length * 3;
    this.ensureCapacity(bytes + (maxBytes > MAX_RETAINED_BYTES ? Buffer.byteLength(value) : maxBytes));
  }

  private resize(size: number): void {
    const other = Buffer.allocUnsafeSlow(size);
    this.buffer.copy(other, 0, 0, this.length);
    this.buffer = other;
    this.data = new DataView(other.buffer, other.byteOffset, size);
  }

  /** Reserves `bytes`, which the caller then writes directly into {@link target}. Returns their position. */
  claim(bytes: number): number {
    this.ensureCapacity(bytes);
    const at = this.length;
    this.length += bytes;
    return at;
  }

  /** The buffer for reserved bytes. Valid until the next write or {@link claim}. */
  get target(): Buffer {
    return this.buffer;
  }

  /** The same buffer, for numbers. */
  get view(): DataView {
    return this.data;
  }

  u8(value: number): void {
    this.ensureCapacity(1);
    this.buffer[this.length++] = value;
  }

  u16(value: number): void {
    this.ensureCapacity(2);
    this.data.setUint16(this.length, value, true);
    this.length += 2;
  }

  u32(value: number): void {
    this.ensureCapacity(4);
    this.data.setUint32(this.length, value, true);
    this.length += 4;
  }

  f64(value: number): void {
    this.ensureCapacity(8);
    this.data.setFloat64(this.length, value, true);
    this.length += 8;
  }

  /** A number below 2^48. */
  u48(value: number): void {
    this.ensureCapacity(6);
    this.data.setUint32(this.length, value >>> 0, true);
    this.data.setUint16(this.length + 4, Math.floor(value / 0x1_0000_0000), true);
    this.length += 6;
  }

  /** A non-negative number up to 2^53 as a protobuf varint. @throws RangeError if it is larger. */
  varint(value: number): void {
    if (value > Number.MAX_SAFE_INTEGER) throw new RangeError(`${value} is too large for a varint`);
    this.ensureCapacity(10);
    let rest = value;
    while (rest > 0x7fff_ffff) {
      this.buffer[this.length++] = (rest % 128) | 0x80;
      rest = Math.floor(rest / 128);
    }
    while (rest > 127) {
      this.buffer[this.length++] = (rest & 127) | 0x80;
      rest >>>= 7;
    }
    this.buffer[this.length++] = rest;
  }

  bytes(source: Uint8Array, start = 0, end = source.length): void {
    const count = end - start;
    this.ensureCapacity(count);
    if (count <= 32) {
      const { buffer } = this;
      for (let at = 0; at < count; at++) buffer[this.length + at] = source[start + at]!;
    } else if (start === 0 && end === source.length) {
      this.buffer.set(source, this.length);
    } else {
      copyBytes(source, start, end, this.buffer, this.length);
    }
    this.length += count;
  }

  /** UTF-8 text, preceded by its length in 16 bits. */
  text(value: string): void {
    this.ensureTextCapacity(value, 2);
    const count = this.put(value, this.length + 2);
    this.data.setUint16(this.length, count, true);
    this.length += 2 + count;
  }

  /** UTF-8 text, preceded by its length in 32 bits. */
  longText(value: string): void {
    const at = this.claim(4);
    this.setU32(at, this.utf8(value));
  }

  /** UTF-8 text without its length. Returns the number of bytes. */
  utf8(value: string): number {
    this.ensureTextCapacity(value, 0);
    const count = this.put(value, this.length);
    this.length += count;
    return count;
  }

  /** Writes text at a position with enough capacity. Returns the number of bytes. */
  private put(value: string, at: number): number {
    const { buffer } = this;
    if (value.length > MAX_INLINE_CHARS) return buffer.write(value, at);
    for (let index = 0; index < value.length; index++) {
      const code = value.charCodeAt(index);
      if (code > 127) return buffer.write(value, at);
      buffer[at + index] = code;
    }
    return value.length;
  }

  /** UTF-8 text, preceded by its length as a protobuf varint. */
  string(value: string): void {
    // A UTF-16 unit takes at most three bytes. The length is padded to the size that this could need.
    const maxBytes = value.length * 3;
    const size = maxBytes < 0x80 ? 1 : maxBytes < 0x4000 ? 2 : LENGTH_BYTES;
    this.ensureTextCapacity(value, size);
    const at = this.length;
    const count = this.put(value, at + size);
    this.length += size + count;
    this.paddedVarint(at, count, size);
  }

  /** Reserves space for the length of the message that follows, to be filled in with {@link setLength}. */
  reserveLength(): number {
    this.ensureCapacity(LENGTH_BYTES);
    const at = this.length;
    this.length += LENGTH_BYTES;
    return at;
  }

  /** Ends the message whose length is at `at`. */
  setLength(at: number): void {
    this.paddedVarint(at, this.length - at - LENGTH_BYTES, LENGTH_BYTES);
  }

  /** Writes a varint of exactly `size` bytes. Protobuf accepts more bytes than a number needs. */
  private paddedVarint(at: number, value: number, size: number): void {
    const { buffer } = this;
    let rest = value;
    let next = at;
    for (let left = size; left > 1; left--) {
      buffer[next++] = (rest & 127) | 0x80;
      rest >>>= 7;
    }
    buffer[next] = rest;
  }

  /** Overwrites four bytes that were written before. */
  setU32(at: number, value: number): void {
    this.data.setUint32(at, value, true);
  }

  setU16(at: number, value: number): void {
    this.data.setUint16(at, value, true);
  }

  setU8(at: number, value: number): void {
    this.buffer[at] = value;
  }

  setF64(at: number, value: number): void {
    this.data.setFloat64(at, value, true);
  }

  /** The bytes written so far. Valid until the next write. */
  written(): Buffer {
    return this.buffer.subarray(0, this.length);
  }

  /** Returns a copy of what was written, and empties the writer. */
  take(): Buffer {
    // Small buffers come from a pool, which is faster. Large ones must not keep a pool in memory.
    const copy =
      this.length < MAX_POOLED_BYTES ? Buffer.allocUnsafe(this.length) : Buffer.allocUnsafeSlow(this.length);
    this.buffer.copy(copy, 0, 0, this.length);
    this.clear();
    return copy;
  }

  /** Empties the writer. A buffer larger than `maxBytes` is released. */
  clear(maxBytes = MAX_RETAINED_BYTES): void {
    this.length = 0;
    if (this.buffer.length > maxBytes) this.resize(INITIAL_BYTES);
  }

  /** Shrinks the buffer if it is less than a quarter full. */
  trim(): void {
    if (this.buffer.length > Math.max(INITIAL_BYTES, 4 * this.length))
      this.resize(Math.max(INITIAL_BYTES, this.length));
  }
}

/** Reads what {@link ByteWriter} wrote. Reading past the end throws a RangeError. */
export class ByteReader {
  readonly bytes: Buffer;
  private readonly view: DataView;
  at: number;

  constructor(bytes: Uint8Array, at = 0) {
    this.bytes = asBuffer(bytes);
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    this.at = at;
  }

  get done(): boolean {
    return this.at >= this.bytes.length;
  }

  u8(): number {
    return this.view.getUint8(this.at++);
  }

  u16(): number {
    this.at += 2;
    return this.view.getUint16(this.at - 2, true);
  }

  u32(): number {
    this.at += 4;
    return this.view.getUint32(this.at - 4, true);
  }

  f64(): number {
    this.at += 8;
    return this.view.getFloat64(this.at - 8, true);
  }

  u48(): number {
    this.at += 6;
    return this.view.getUint32(this.at - 6, true) + this.view.getUint16(this.at - 2, true) * 0x1_0000_0000;
  }

  u32At(at: number): number {
    return this.view.getUint32(at, true);
  }

  u16At(at: number): number {
    return this.view.getUint16(at, true);
  }

  f64At(at: number): number {
    return this.view.getFloat64(at, true);
  }

  text(): string {
    const length = this.u16();
    return textOf(this.bytes, this.at, (this.at += length));
  }

  /** A view of the next `count` bytes. */
  take(count: number): Buffer {
    if (count > this.bytes.length - this.at) throw new RangeError('the record is truncated');
    return this.bytes.subarray(this.at, (this.at += count));
  }
}

/** Copies `from[start, end)` to `to[at, …)`. */
export function copyBytes(from: Uint8Array, start: number, end: number, to: Uint8Array, at: number): void {
  // Buffer's `copy` works on any Uint8Array, which saves a type check.
  (Buffer.prototype as Buffer).copy.call(from, to, at, start, end);
}

/** A Buffer that shares the same memory. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Decodes the UTF-8 text in `bytes[start, end)`. */
export function textOf(bytes: Uint8Array, start: number, end: number): string {
  if (end > bytes.length) throw new RangeError('the record is truncated');
  return Buffer.isBuffer(bytes)
    ? bytes.toString('utf8', start, end)
    : text.decode(bytes.subarray(start, end));
}
