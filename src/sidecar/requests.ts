import type { Message, SendMessageRequest } from '@a2a-js/sdk';
import { create } from '@bufbuild/protobuf';
import { encodeContent } from '../client/values/content.ts';
import { PermanentError } from '../client/tasks/failures.ts';
import type { Input, ReceivedTask } from '../client/index.ts';
import { InputSchema } from '../wire/gen/agenthub/v1/task_pb.ts';
import { A2A_MEDIA_TYPE, A2aHeader } from '../wire/a2a/media-type.ts';
import type { AddressedRequest } from '../wire/a2a/request.ts';
import { firstMessageOf, followUpOf, requestIn } from '../wire/a2a/request.ts';

/**
 * The request that a task stands for, still with the broker's ids.
 *
 * @throws PermanentError if the task has the content type of A2A, but no message.
 */
export function firstRequestOf(task: ReceivedTask): AddressedRequest {
  const speaksA2a = task.contentType === A2A_MEDIA_TYPE;
  const request = requestIn(speaksA2a ? task.text() : task.headers[A2aHeader.request]);
  if (speaksA2a && !request?.message?.messageId)
    throw new PermanentError(
      `a payload of the type ${A2A_MEDIA_TYPE} must be a SendMessageRequest with a message.messageId, of at most 100 levels`,
    );
  return withMessage(request, firstMessageOf(task));
}

/**
 * The request that the last input stands for, still with the broker's ids. Its message id is unique in the task, even
 * if the caller has reused one, because only that id shows whether the server has the message.
 */
export function followUpRequestOf(task: ReceivedTask, inputs: readonly Input[]): AddressedRequest {
  const input = inputs.at(-1)!;
  const content = { value: encodeContent(input, 'input'), contentType: input.contentType };
  const request = input.kind === 'json' ? requestIn(input.text()) : undefined;
  const message = followUpOf(create(InputSchema, { id: input.id, content }));
  const isWhole = request?.message?.messageId === message.messageId;
  const messageId = input.id === firstMessageOf(task).messageId ? `${input.id}#${inputs.length}` : input.id;
  return withMessage(isWhole ? request : undefined, { ...message, messageId });
}

/** The URIs of the extensions that the caller has requested. */
export function extensionsOf({ headers }: ReceivedTask, { extensions }: Message): string[] {
  return [...(headers[A2aHeader.extensions]?.split(',') ?? []), ...extensions];
}

function withMessage(request: SendMessageRequest | undefined, message: Message): AddressedRequest {
  return { tenant: '', configuration: request?.configuration, metadata: request?.metadata, message };
}
