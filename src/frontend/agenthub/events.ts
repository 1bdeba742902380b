import type { MessageInitShape } from '@bufbuild/protobuf';
import { create, toBinary } from '@bufbuild/protobuf';
import { timestampFromMs } from '@bufbuild/protobuf/wkt';
import { asBuffer, ByteWriter } from '../../wire/codec/bytes.ts';
import { Scanner } from '../../wire/codec/scanner.ts';
import { MessageValidator } from '../../wire/codec/validator.ts';
import { AgentEventSchema } from '../../wire/gen/compat/agenthub_pb.ts';
import type { TraceContext } from '../../wire/native/tasks/trace-context.ts';

/** Field numbers of `agenthub.AgentEvent`. */
const Field = {
  id: 1,
  timestamp: 2,
  message: 10,
  lastPayload: 14,
  routing: 20,
  trace: 30,
  span: 31,
} as const;
/** The field number of `task_id` in `a2a.Message`. */
const MESSAGE_TASK_ID = 3;
const ID_PREFIXES = {
  message: 'evt',
  task: 'task',
  statusUpdate: 'status',
  artifactUpdate: 'artifact',
} as const;

const VALIDATOR = new MessageValidator(AgentEventSchema);
const writer = new ByteWriter();
const scanner = new Scanner();

/** The fields of an `AgentEvent`. */
export type EventInit = Exclude<MessageInitShape<typeof AgentEventSchema>, { $typeName: string }>;

/** When and in which trace an event happened. */
export interface Origin {
  /** Unix milliseconds. */
  readonly atMs: number;
  readonly trace?: TraceContext | undefined;
}

/** The id of an event about a message or a task, in the form of the Go AgentHub. */
export function eventIdOf(kind: keyof typeof ID_PREFIXES, subject: string, atMs: number): string {
  return `${ID_PREFIXES[kind]}_${subject}_${Math.floor(atMs / 1000)}`;
}

/** Serializes an `AgentEvent`. */
export function encodeEvent(fields: EventInit, { atMs, trace }: Origin): Buffer {
  const event = create(AgentEventSchema, {
    ...fields,
    timestamp: timestampFromMs(Math.floor(atMs)),
    traceId: trace?.traceId ?? '',
    spanId: trace?.spanId ?? '',
  });
  return asBuffer(toBinary(AgentEventSchema, event));
}

/** Serializes the `AgentEvent` for a message and its routing, which are serialized already. */
export function messageEvent(
  eventId: string,
  message: Buffer,
  routing: Buffer,
  { atMs, trace }: Origin,
): Buffer {
  text(Field.id, eventId);
  nested(Field.timestamp, () => {
    writer.varint(1 << 3);
    writer.varint(Math.floor(atMs / 1000));
    writer.varint(2 << 3);
    writer.varint(Math.floor(atMs % 1000) * 1e6);
  });
  nested(Field.message, () => writer.bytes(message));
  nested(Field.routing, () => writer.bytes(routing));
  if (trace) {
    text(Field.trace, trace.traceId);
    text(Field.span, trace.spanId);
  }
  return writer.take();
}

/**
 * A stored {@link messageEvent} with the given sender, or `undefined` if the bytes are anything else. A native publisher
 * may have written the bytes, so they can't be trusted to name their sender.
 */
export function storedMessageEvent(bytes: Uint8Array, from: string): Buffer | undefined {
  try {
    VALIDATOR.check(bytes, 0, bytes.length);
  } catch {
    return undefined;
  }
  scanner.open(bytes, 0, bytes.length);
  while (scanner.next())
    if (scanner.field > Field.message && scanner.field <= Field.lastPayload) return undefined;
  writer.bytes(bytes);
  // Protobuf merges this into the earlier routing.
  nested(Field.routing, () => text(1, from));
  return writer.take();
}

/** A {@link messageEvent} whose message has another task id. */
export function withTaskId(event: Buffer, taskId: string): Buffer {
  writer.bytes(event);
  // Protobuf merges this into the earlier message.
  nested(Field.message, () => text(MESSAGE_TASK_ID, taskId));
  return writer.take();
}

/** Serializes a successful `PublishResponse`. */
export function published(eventId: string): Buffer {
  writer.varint(1 << 3);
  writer.varint(1);
  text(3, eventId);
  return writer.take();
}

/** Serializes a failed `PublishResponse`. */
export function notPublished(error: string): Buffer {
  text(2, error);
  return writer.take();
}

/** The response to a publish without routing. */
export const ROUTING_REQUIRED = notPublished('routing metadata is required');

function text(field: number, value: string): void {
  writer.varint((field << 3) | 2);
  writer.string(value);
}

function nested(field: number, write: () => void): void {
  writer.varint((field << 3) | 2);
  const length = writer.reserveLength();
  write();
  writer.setLength(length);
}
