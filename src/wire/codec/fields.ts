/** Writes and reads single fields of a protobuf message, for the codecs that the generated code is too slow for. */
import { Buffer } from 'node:buffer';
import type { ByteWriter } from './bytes.ts';
import { textOf } from './bytes.ts';
import type { Scanner } from './scanner.ts';
import { checkUtf8 } from './scanner.ts';

/** Writes a string, unless it is empty. */
export function writeTextField(writer: ByteWriter, field: number, value: string): void {
  if (value === '') return;
  writer.varint((field << 3) | 2);
  writer.varint(Buffer.byteLength(value));
  writer.utf8(value);
}

/** Writes bytes or a serialized message, even if there are no bytes. */
export function writeBytesField(writer: ByteWriter, field: number, value: Uint8Array): void {
  writer.varint((field << 3) | 2);
  writer.varint(value.length);
  writer.bytes(value);
}

/** Writes a flag or the whole part of a number, unless it is absent or 0. Numbers are capped at 2^53 - 1. */
export function writeNumberField(
  writer: ByteWriter,
  field: number,
  value: number | boolean | undefined,
): void {
  const whole = Math.floor(Number(value ?? 0));
  if (whole <= 0) return;
  writer.varint(field << 3);
  writer.varint(Math.min(whole, Number.MAX_SAFE_INTEGER));
}

/** The current field as a string. @throws HubError `invalid`, naming the field, if it is none. */
export function readTextField(scanner: Scanner, name: string): string {
  const { bytes, start, stop } = scanner;
  scanner.expectBytes(name);
  checkUtf8(bytes, start, stop, name);
  return textOf(bytes, start, stop);
}

/** The current field as a view of its bytes. Throws like {@link readTextField}. */
export function readBytesField(scanner: Scanner, name: string): Uint8Array {
  scanner.expectBytes(name);
  return scanner.bytes.subarray(scanner.start, scanner.stop);
}

/** The current field as a number. Throws like {@link readTextField}. */
export function readNumberField(scanner: Scanner, name: string): number {
  scanner.expectVarint(name);
  return scanner.value;
}
