import { textOf } from '../../../wire/codec/bytes.ts';
import { Scanner } from '../../../wire/codec/scanner.ts';
import { MessageValidator } from '../../../wire/codec/validator.ts';
import { empty, invalid } from '../../../wire/eventbus/request.ts';
import { PublishMessageRequestSchema } from '../../../wire/gen/compat/agenthub_pb.ts';

const VALIDATOR = new MessageValidator(PublishMessageRequestSchema);
const scanner = new Scanner();
const NO_BYTES = Buffer.alloc(0);

/** Field numbers. */
const Request = { message: 1, routing: 2 } as const;
const Message = { id: 1, contextId: 2, taskId: 3, metadata: 6 } as const;
const Routing = { from: 1, to: 2, eventType: 3, priority: 5 } as const;
const Entry = { key: 1, value: 2 } as const;
const STRUCT_FIELDS = 1;
const STRING_VALUE = 3;

/** A `PublishMessageRequest`, and the fields that route it. */
export interface IncomingMessage {
  /** The serialized `a2a.Message`. */
  readonly message: Buffer;
  /** The serialized `AgentEventMetadata`, if there is one. */
  readonly routing: Buffer | undefined;
  readonly messageId: string;
  readonly contextId: string;
  readonly taskId: string;
  /** `task_type` in the metadata of the message. */
  readonly taskType: string;
  readonly from: string;
  readonly to: string;
  readonly eventType: string;
  readonly priority: number;
}

/**
 * Validates a `PublishMessageRequest` without decoding its content.
 *
 * @throws HubError `invalid`, with the messages of the Go AgentHub.
 */
export function readMessage(request: Buffer): IncomingMessage {
  VALIDATOR.check(request, 0, request.length);
  const message = merged(request, Request.message);
  if (!message) throw invalid('message cannot be nil', 'message');
  const messageId = lastText(message, Message.id);
  if (messageId === '') throw empty('message_id');
  const routing = merged(request, Request.routing);
  return {
    message,
    routing,
    messageId,
    contextId: lastText(message, Message.contextId),
    taskId: lastText(message, Message.taskId),
    taskType: taskTypeIn(merged(message, Message.metadata)),
    from: lastText(routing, Routing.from),
    to: lastText(routing, Routing.to),
    eventType: lastText(routing, Routing.eventType),
    priority: lastNumber(routing, Routing.priority),
  };
}

function taskTypeIn(struct: Buffer = NO_BYTES): string {
  const entry = occurrences(struct, STRUCT_FIELDS).findLast(
    (one) => lastText(one, Entry.key) === 'task_type',
  );
  return entry ? lastText(merged(entry, Entry.value), STRING_VALUE) : '';
}

function occurrences(message: Buffer, field: number): Buffer[] {
  const found: Buffer[] = [];
  scanner.open(message, 0, message.length);
  while (scanner.next())
    if (scanner.field === field) found.push(message.subarray(scanner.start, scanner.stop));
  return found;
}

/** Protobuf merges the occurrences of a message field, and takes the last one of any other. */
function merged(message: Buffer, field: number): Buffer | undefined {
  const found = occurrences(message, field);
  return found.length > 1 ? Buffer.concat(found) : found[0];
}

function lastText(message: Buffer = NO_BYTES, field: number): string {
  let text = '';
  scanner.open(message, 0, message.length);
  while (scanner.next()) if (scanner.field === field) text = textOf(message, scanner.start, scanner.stop);
  return text;
}

function lastNumber(message: Buffer = NO_BYTES, field: number): number {
  let value = 0;
  scanner.open(message, 0, message.length);
  while (scanner.next()) if (scanner.field === field) value = scanner.value;
  return value;
}
