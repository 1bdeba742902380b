/**
 * Reads and writes lists of serialized `agenthub.v1.StreamEvent`s. Each event is framed as field 1 of a message, so
 * that any run of events is also a valid `ReadEventsResponse` or `TaskRecord`.
 */
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import type { MessageInitShape } from '@bufbuild/protobuf';
import type { SealedPart } from '../../../core/shard/sealed-parts.ts';
import { TaskStream } from '../../../core/shard/task-streams.ts';
import { inputHash } from '../../../core/shard/tree-ledger.ts';
import type { ByteWriter } from '../../codec/bytes.ts';
import { Scanner } from '../../codec/scanner.ts';
import type { StreamEvent } from '../../gen/agenthub/v1/stream_pb.ts';
import { StreamEventSchema, TaskRecordSchema } from '../../gen/agenthub/v1/stream_pb.ts';
import { varintSize } from '../frames/client-frame.ts';

const EVENTS = 1;

const scanner = new Scanner();

/** Writes an event whose message of that kind is serialized in `bytes[start, end)`. */
export function writeEvent(
  writer: ByteWriter,
  kind: number,
  bytes: Uint8Array,
  start = 0,
  end = bytes.length,
): void {
  writer.u8((EVENTS << 3) | 2);
  writer.varint(1 + varintSize(end - start) + end - start);
  writeField(writer, kind, bytes, start, end);
}

/** Encodes an event. Slower than {@link writeEvent}. */
export function encodeEvent(writer: ByteWriter, event: MessageInitShape<typeof StreamEventSchema>): void {
  writeField(writer, EVENTS, toBinary(StreamEventSchema, create(StreamEventSchema, event)));
}

/** Writes a length-delimited protobuf field. */
export function writeField(
  writer: ByteWriter,
  field: number,
  bytes: Uint8Array,
  start = 0,
  end = bytes.length,
): void {
  writer.varint((field << 3) | 2);
  writer.varint(end - start);
  writer.bytes(bytes, start, end);
}

/** Writes a number as a protobuf field, unless it is 0. */
export function writeNumber(writer: ByteWriter, field: number, value: number): void {
  if (value <= 0) return;
  writer.u8(field << 3);
  writer.varint(Math.floor(value));
}

/** Appends a list of events to a stream. */
export function appendEvents(stream: TaskStream, events: Uint8Array): void {
  stream.append(events, (onEvent) => scanKinds(events, onEvent));
}

/** Reports the kind and the end of each event in a list, without decoding the event. `onEvent` must not scan. */
export function scanKinds(events: Uint8Array, onEvent: (kind: number, end: number) => void): void {
  scanner.open(events, 0, events.length);
  while (scanner.next()) onEvent(events[scanner.start]! >>> 3, scanner.at);
  scanner.close();
}

/** Validates and decodes a list of events that is not empty and has no end. @throws Error */
export function checkEvents(events: Uint8Array): StreamEvent[] {
  const decoded = decodeEvents(events);
  const stream = new TaskStream();
  appendEvents(stream, events);
  const kinds = decoded.map(({ event }) => event.case);
  if (
    kinds.length === 0 ||
    kinds.length !== stream.count ||
    kinds.includes('end') ||
    kinds.includes('omittedOutput') ||
    kinds.includes(undefined)
  )
    throw new RangeError('the events are not those of an unfinished task');
  return decoded;
}

/** Decodes a list of events. */
export function decodeEvents(events: Uint8Array): StreamEvent[] {
  return fromBinary(TaskRecordSchema, events).events;
}

/** The number of the input with this id, or 0. Disregards offloaded events. */
export function findInput(stream: TaskStream, id: string): number {
  const inMemory = stream.inputs.findLast((number) => inputIdAt(stream, number) === id);
  if (inMemory !== undefined || stream.sealedTotals.inputCount === 0) return inMemory ?? 0;
  const wanted = inputHash(id);
  return (
    stream.sealed.flatMap(({ inputIds }) => inputIds).findLast(({ hash }) => hash === wanted)?.number ?? 0
  );
}

/** The ids of the inputs in memory, as a sealed part lists them. */
export function inputIdsOf(stream: TaskStream): SealedPart['inputIds'] {
  return stream.inputs.map((number) => ({ number, hash: inputHash(inputIdAt(stream, number)) }));
}

function inputIdAt(stream: TaskStream, number: number): string {
  const { event } = decodeEvents(stream.slice(number - 1, number))[0]!;
  return event.case === 'input' || event.case === 'earlyInput' ? event.value.id : '';
}
