/**
 * Reads and writes lists of serialized `agenthub.v1.StreamEvent`s. Each event is framed as field 1 of a message, so
 * that any run of events is also a valid `ReadEventsResponse` or `TaskRecord`.
 */
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { EventKind, TaskStream } from '../../../core/shard/task-streams.ts';
import { ByteWriter } from '../../codec/bytes.ts';
import { Scanner } from '../../codec/scanner.ts';
import type { StreamEvent } from '../../gen/agenthub/v1/stream_pb.ts';
import { StreamEventSchema, TaskRecordSchema } from '../../gen/agenthub/v1/stream_pb.ts';
import { varintSize } from '../frames/client-frame.ts';
import { TaskField } from '../tasks/task-scan.ts';

const EVENTS = 1;
/** Field numbers of `agenthub.v1.Continuation`. */
const ContinuationField = { state: 1, inputs: 2 } as const;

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

/** Appends a list of events to a stream. */
export function appendEvents(stream: TaskStream, events: Uint8Array): void {
  scanner.open(events, 0, events.length);
  for (let at = 0; scanner.next(); at = scanner.at)
    stream.append(events[scanner.start]! >>> 3, events, at, scanner.at);
  scanner.close();
}

/** Validates a list of events that is not empty and has no end. Returns the kind of the last one. @throws Error */
export function checkEvents(events: Uint8Array): StreamEvent['event']['case'] {
  const decoded = decodeEvents(events);
  const stream = new TaskStream();
  appendEvents(stream, events);
  const kinds = decoded.map(({ event }) => event.case);
  if (
    kinds.length === 0 ||
    kinds.length !== stream.count ||
    kinds.includes('end') ||
    kinds.includes(undefined)
  )
    throw new RangeError('the events are not those of an unfinished task');
  return kinds.at(-1);
}

/** Decodes a list of events. */
export function decodeEvents(events: Uint8Array): StreamEvent[] {
  return fromBinary(TaskRecordSchema, events).events;
}

/** The number of the input with this id, or 0. */
export function findInput(stream: TaskStream, id: string): number {
  const hasId = (number: number): boolean => {
    const { event } = decodeEvents(stream.slice(number - 1, number))[0]!;
    return event.case === 'input' && event.value.id === id;
  };
  return stream.inputs.findLast(hasId) ?? 0;
}

/** Returns the serialized task with its `continuation`, or the task itself if the stream has no state and no inputs. */
export function withContinuation(task: Uint8Array, stream: TaskStream): Uint8Array {
  const { state, inputs } = stream;
  if (!state && inputs.length === 0) return task;
  const continuation = new ByteWriter(256);
  if (state) writeField(continuation, ContinuationField.state, state);
  for (const number of inputs) {
    const event = stream.slice(number - 1, number);
    scanner.open(event, 0, event.length);
    scanner.next();
    scanner.open(event, scanner.start, scanner.stop);
    if (scanner.next() && scanner.field === EventKind.input)
      writeField(continuation, ContinuationField.inputs, event, scanner.start, scanner.stop);
  }
  scanner.close();
  const writer = new ByteWriter(task.length + continuation.length + 16);
  writer.bytes(task);
  writeField(writer, TaskField.continuation, continuation.written());
  return writer.written();
}
