import type { Offloaded, PackRange } from '../../core/shard/packs.ts';
import { Outcome } from '../../core/shard/state.ts';
import { Kind } from '../../core/shard/task-table.ts';
import { ByteReader, ByteWriter } from '../codec/bytes.ts';
import { Scanner } from '../codec/scanner.ts';
import { varintSize } from '../native/frames/client-frame.ts';
import { writeField } from '../native/streams/stream-events.ts';
import { TaskField } from '../native/tasks/task-scan.ts';
import { endEntry, entryBodyStart, entryKind } from './entry.ts';

/** Field numbers of `agenthub.v1.Result`. */
const ResultField = { outcome: 5, payload: 7, error: 9 } as const;
/** The reserved field of `agenthub.v1.TaskRecord` with which a pending record begins if parts of it are offloaded. */
const RECORD_FIELD = 15;

/**
 * Writes three lists of ranges: for the entry, the saved state and the events. If there are events, `u32 count | u32
 * inputs | u8 last kind` follow. A list is `u16 ranges`, then for each `f64 pack | u32 offset | u32 length | u32 CRC`.
 */
export function writeOffloaded(writer: ByteWriter, { entry, state, events }: Offloaded): void {
  for (const ranges of [entry ? [entry] : [], state ? [state] : [], events?.ranges ?? []]) {
    writer.u16(ranges.length);
    for (const { pack, offset, length, crc } of ranges) {
      writer.f64(pack);
      writer.u32(offset);
      writer.u32(length);
      writer.u32(crc);
    }
  }
  if (!events) return;
  writer.u32(events.count);
  writer.u32(events.inputCount);
  writer.u8(events.lastKind);
}

/** Reads what {@link writeOffloaded} has written. */
export function readOffloaded(reader: ByteReader): Offloaded {
  const entry = readRanges(reader)[0];
  const state = readRanges(reader)[0];
  const ranges = readRanges(reader);
  const events =
    ranges.length === 0
      ? undefined
      : { ranges, count: reader.u32(), inputCount: reader.u32(), lastKind: reader.u8() };
  return { entry, state, events };
}

function readRanges(reader: ByteReader): PackRange[] {
  const ranges: PackRange[] = [];
  for (let left = reader.u16(); left > 0; left--)
    ranges.push({ pack: reader.f64(), offset: reader.u32(), length: reader.u32(), crc: reader.u32() });
  return ranges;
}

/** The entry of a task or a result without its payload. */
export function withoutPayload(entry: Uint8Array): Buffer {
  const payloadField = entryKind(entry, 0) === Kind.result ? ResultField.payload : TaskField.payload;
  const start = entryBodyStart(entry, 0);
  const writer = new ByteWriter(256);
  const scanner = new Scanner();
  writer.bytes(entry, 0, start);
  scanner.open(entry, start, entry.length);
  for (let at = start; scanner.next(); at = scanner.at)
    if (scanner.field !== payloadField) writer.bytes(entry, at, scanner.at);
  endEntry(writer, 0);
  return writer.written();
}

/** The size of a payload, given by how many bytes {@link withoutPayload} has shortened its entry. */
export function removedPayloadBytes(removedBytes: number): number {
  let bytes = removedBytes;
  while (bytes > 0 && 1 + varintSize(bytes) + bytes > removedBytes) bytes--;
  return bytes;
}

/** The outcome of a serialized result, whose payload may be offloaded. */
export function resultOutcome(result: Uint8Array): number {
  const scanner = new Scanner();
  let outcome = 0;
  scanner.open(result, 0, result.length);
  while (scanner.next()) if (scanner.field === ResultField.outcome) outcome = scanner.value;
  return outcome;
}

/** Turns the entry of a result into a failure. In protobuf, the last value of a field wins. */
export function asFailedResult(entry: Uint8Array, error: string): Buffer {
  const writer = new ByteWriter(entry.length + 256);
  writer.bytes(entry);
  writer.u8(ResultField.outcome << 3);
  writer.u8(Outcome.failed);
  writeField(writer, ResultField.error, Buffer.from(error));
  endEntry(writer, 0);
  return writer.written();
}

/** Prefixes a pending task record with the positions of the parts that it lacks. */
export function joinRecord(offloaded: Offloaded, record: Uint8Array): Buffer {
  const writer = new ByteWriter(record.length + 64);
  writer.u8((RECORD_FIELD << 3) | 2);
  const lengthAt = writer.reserveLength();
  writeOffloaded(writer, offloaded);
  writer.setLength(lengthAt);
  writer.bytes(record);
  return writer.written();
}

/** The inverse of {@link joinRecord}. `undefined` if the record is whole. */
export function splitRecord(bytes: Uint8Array): { offloaded: Offloaded; record: Uint8Array } | undefined {
  if (bytes[0] !== ((RECORD_FIELD << 3) | 2)) return undefined;
  const scanner = new Scanner();
  scanner.open(bytes, 0, bytes.length);
  scanner.next();
  return {
    offloaded: readOffloaded(new ByteReader(bytes, scanner.start)),
    record: bytes.subarray(scanner.stop),
  };
}
