import { create } from '@bufbuild/protobuf';
import type { Task as NativeTask } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { TaskSchema as NativeTaskSchema } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { Message } from '../../../wire/gen/compat/a2a_pb.ts';
import { MessageSchema, Role } from '../../../wire/gen/compat/a2a_pb.ts';
import { Priority } from '../../../wire/gen/compat/agenthub_pb.ts';
import type { TraceContext } from '../../../wire/native/tasks/trace-context.ts';
import { traceHeaders } from '../../../wire/native/tasks/trace-context.ts';
import type { IncomingMessage } from './message-reader.ts';
import { taskIdOf } from '../names.ts';
import type { Body } from './parts.ts';
import { bodyOf, partsOf } from './parts.ts';
import { fromTypedJson, parseForStruct, typedJson } from './typed-json.ts';

/** The header with the message's id, role, metadata and extensions, as typed JSON. */
const MESSAGE_HEADER = 'agenthub-message';
const EVENT_TYPE_HEADER = 'agenthub-event-type';
/** Agents drop a task without a type, instead of failing it. */
const DEFAULT_TYPE = 'task';

/** The fields of a native task that make up a message. */
export interface StoredMessage extends Body {
  readonly id: string;
  readonly type: string;
  readonly contextId: string;
  readonly headers: Readonly<Record<string, string>>;
}

/** The native task for a message with a task id. */
export function nativeTaskOf(
  message: Message,
  { to, from, taskType, eventType, priority }: IncomingMessage,
  trace: TraceContext | undefined,
): NativeTask {
  const rest = typedJson(MessageSchema, { ...message, taskId: '', contextId: '', content: [] });
  return create(NativeTaskSchema, {
    ...bodyOf(message.content),
    id: message.taskId,
    to,
    type: taskType,
    requester: from,
    priority: nativePriority(priority),
    contextId: message.contextId,
    headers: {
      [MESSAGE_HEADER]: JSON.stringify(rest),
      [EVENT_TYPE_HEADER]: eventType,
      ...(trace && traceHeaders(trace)),
    },
    retain: true,
  });
}

/** The message for a native task, whoever has published it. The headers of a native publisher become metadata. */
export function messageOf(task: StoredMessage): Message {
  const { id, type, contextId, headers } = task;
  const stored = fromTypedJson(MessageSchema, parseForStruct(headers[MESSAGE_HEADER] ?? ''));
  const claimedType = stored?.metadata?.['task_type'];
  // A policy limits the type of a task, but not its headers.
  const rest =
    stored && (typeof claimedType === 'string' ? claimedType : '') === type
      ? stored
      : create(MessageSchema, {
          messageId: id,
          role: Role.USER,
          metadata: { ...headers, task_type: type || DEFAULT_TYPE },
        });
  return { ...rest, taskId: taskIdOf(id), contextId, content: partsOf(task) };
}

/** `routing.event_type` of the publish that created a native task, or `fallback`. */
export function eventTypeOf({ headers }: StoredMessage, fallback: string): string {
  return headers[EVENT_TYPE_HEADER] ?? fallback;
}

/** The native priority for a priority of this service, whose numbers are the same. An unknown one is unspecified. */
export function nativePriority(priority: number): NativeTask['priority'] {
  return (priority <= Priority.CRITICAL ? priority : Priority.UNSPECIFIED) as NativeTask['priority'];
}

/** The priority of this service for a native one. */
export function priorityOf(native: number): Priority {
  return Math.min(native, Priority.CRITICAL) as Priority;
}

/** The id of the input for a message. It is unique, because message ids repeat. */
export function inputIdOf({ messageId }: Message, token: string): string {
  return Buffer.byteLength(messageId) <= 200 ? `${messageId}~${token}` : token;
}

/** The message for an input to a task. */
export function messageOfInput(id: string, body: Body, task: { id: string; contextId: string }): Message {
  return create(MessageSchema, {
    messageId: id.replace(/~[0-9a-f]{16}$/, ''),
    taskId: task.id,
    contextId: task.contextId,
    role: Role.USER,
    content: partsOf(body),
  });
}
