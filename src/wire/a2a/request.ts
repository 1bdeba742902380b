import type { Message, Part } from '@a2a-js/sdk';
import { Role, SendMessageRequest } from '@a2a-js/sdk';
import { create, equals } from '@bufbuild/protobuf';
import { asBuffer } from '../codec/bytes.ts';
import type { Content, Input, Task } from '../gen/agenthub/v1/task_pb.ts';
import { ContentSchema } from '../gen/agenthub/v1/task_pb.ts';
import { documentIn } from './documents.ts';
import { A2A_MEDIA_TYPE, A2aHeader } from './media-type.ts';
import { messageOf } from './messages.ts';
import { contentOf, partOf, partOfPayload, payloadOf } from './parts.ts';

/** A request whose message has the ids of its task and its context. */
export type AddressedRequest = SendMessageRequest & { readonly message: Message };

/** The fields of a task that hold its first message. */
export type TaskBody = Pick<Task, 'payload' | 'contentType' | 'headers'>;

/** The body of the task for a new message: plain if the message has one part, unless the workers speak A2A. */
export function bodyOf(request: AddressedRequest, speaksA2a: boolean): TaskBody {
  const { message } = request;
  const headers: Record<string, string> = { [A2aHeader.messageId]: message.messageId };
  const part = speaksA2a ? undefined : onlyPart(message);
  const plain = part && payloadOf(part);
  // A part of the A2A type would otherwise be taken for the request.
  if (!plain || plain.contentType === A2A_MEDIA_TYPE)
    return { payload: Buffer.from(serialize(request)), contentType: A2A_MEDIA_TYPE, headers };
  if (hasDetails(request, part)) {
    const parts = [emptied(part)];
    headers[A2aHeader.request] = serialize({ ...request, message: { ...message, parts } });
  }
  return { ...plain, headers };
}

/** The content of the input for a follow-up message, by the rule of {@link bodyOf}. */
export function inputOf(request: AddressedRequest, speaksA2a: boolean): Content {
  const part = speaksA2a ? undefined : onlyPart(request.message);
  return (
    (part && contentOf(part)) ?? create(ContentSchema, { value: { case: 'json', value: serialize(request) } })
  );
}

/** The message that a task stands for, whichever protocol has published the task. */
export function firstMessageOf(task: TaskBody & Pick<Task, 'id'>): Message {
  const { payload, contentType, headers } = task;
  const whole = contentType === A2A_MEDIA_TYPE ? messageIn(asBuffer(payload).toString()) : undefined;
  if (whole) return whole;
  const details = messageIn(headers[A2aHeader.request]);
  if (details)
    return { ...details, parts: [details.parts[0] ? refilled(details.parts[0], task) : partOfPayload(task)] };
  return messageOf(Role.ROLE_USER, headers[A2aHeader.messageId] ?? task.id, partOfPayload(task));
}

/** The message that an input stands for. */
export function followUpOf({ id, content = create(ContentSchema) }: Input): Message {
  const whole = content.value.case === 'json' ? messageIn(content.value.value) : undefined;
  const isWhole = whole && (id === whole.messageId || id.startsWith(`${whole.messageId}#`));
  return isWhole ? whole : messageOf(Role.ROLE_USER, id, partOf(content));
}

/**
 * The id of the input for a follow-up message; undefined if the task has that message already. Some clients reuse a
 * message id for another answer, which must not be dropped as a duplicate.
 */
export function inputIdFor(
  messageId: string,
  content: Content,
  inputs: readonly Input[],
): string | undefined {
  const earlier = inputs.filter(({ id }) => id === messageId || id.startsWith(`${messageId}#`));
  if (earlier.some((input) => input.content && equals(ContentSchema, input.content, content)))
    return undefined;
  return earlier.length === 0 ? messageId : `${messageId}#${inputs.length + 1}`;
}

/** The request in a payload, a header or an input. Any publisher can set those, so the text may be anything. */
export function requestIn(json: string | undefined): SendMessageRequest | undefined {
  return json === undefined ? undefined : documentIn(json, (value) => SendMessageRequest.fromJSON(value));
}

function onlyPart({ parts }: Message): Part | undefined {
  return parts.length === 1 ? parts[0] : undefined;
}

function hasDetails({ message, metadata }: AddressedRequest, part: Part): boolean {
  return (
    (metadata ?? message.metadata ?? part.metadata) !== undefined ||
    message.extensions.length +
      message.referenceTaskIds.length +
      part.filename.length +
      part.mediaType.length >
      0
  );
}

/** The part without its content. An empty text or file keeps the kind, which the media type does not tell. */
function emptied(part: Part): Part {
  if (part.content?.$case === 'text') return { ...part, content: { $case: 'text', value: '' } };
  if (part.content?.$case === 'raw') return { ...part, content: { $case: 'raw', value: Buffer.alloc(0) } };
  return { ...part, content: undefined };
}

/** The reverse of {@link emptied}. */
function refilled(part: Part, body: TaskBody): Part {
  const bytes = asBuffer(body.payload);
  if (part.content?.$case === 'text') return { ...part, content: { $case: 'text', value: bytes.toString() } };
  if (part.content?.$case === 'raw') return { ...part, content: { $case: 'raw', value: bytes } };
  return { ...part, content: partOfPayload(body).content };
}

/** Leaves out what is meant for the broker, above all the credentials of a push configuration. */
function serialize({ message, metadata, configuration }: AddressedRequest): string {
  const acceptedOutputModes = configuration?.acceptedOutputModes ?? [];
  const forWorker = { acceptedOutputModes, taskPushNotificationConfig: undefined, returnImmediately: false };
  return JSON.stringify(
    SendMessageRequest.toJSON({
      tenant: '',
      message,
      metadata,
      configuration: acceptedOutputModes.length > 0 ? forWorker : undefined,
    }),
  );
}

function messageIn(json: string | undefined): Message | undefined {
  const message = requestIn(json)?.message;
  return message?.messageId ? message : undefined;
}
