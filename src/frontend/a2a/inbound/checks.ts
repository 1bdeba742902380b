import type { Message } from '@a2a-js/sdk';
import { Role } from '@a2a-js/sdk';
import { ExtensionSupportRequiredError, RequestMalformedError, TaskNotFoundError } from '@a2a-js/sdk/errors';
import type { Card } from '../../../wire/gen/agenthub/v1/registry_pb.ts';
import { MAX_ID_BYTES } from '../../../wire/native/tasks/task-scan.ts';
import { declaredIn, requiredExtensionsOf } from '../../../wire/a2a/agent-card.ts';

/** The id of an input is that of its message, and may have a suffix. */
const MAX_MESSAGE_ID_BYTES = MAX_ID_BYTES - 16;

/** The error for a field with an invalid value. */
export function malformed(field: string, problem: string): Error {
  return new RequestMalformedError(`${field}: ${problem}`);
}

/** The error for a task that does not exist, or that the caller may not read. */
export function taskNotFound(id: string): Error {
  return new TaskNotFoundError(`there is no task ${id.slice(0, MAX_ID_BYTES).toWellFormed()}`);
}

/** @throws RequestMalformedError unless the message is one that a client may send. */
export function checkMessage(message: Message | undefined): asserts message is Message {
  if (!message) throw malformed('message', 'is required');
  const { messageId, role, parts } = message;
  if (messageId === '' || Buffer.byteLength(messageId) > MAX_MESSAGE_ID_BYTES)
    throw malformed('message.messageId', `must have 1 to ${MAX_MESSAGE_ID_BYTES} bytes`);
  if (role !== Role.ROLE_USER && role !== Role.ROLE_AGENT)
    throw malformed('message.role', 'must be ROLE_USER');
  if (parts.length === 0) throw malformed('message.parts', 'must not be empty');
  const empty = parts.findIndex(({ content }) => content === undefined);
  if (empty >= 0) throw malformed(`message.parts[${empty}]`, 'must have text, raw, url or data');
}

/** @throws ExtensionSupportRequiredError unless the call has declared every extension that the card requires. */
export function checkExtensions(card: Card | undefined, requested: readonly string[] = []): void {
  if (!card?.a2aCard) return;
  const missing = requiredExtensionsOf(declaredIn(card)).filter((uri) => !requested.includes(uri));
  if (missing.length > 0)
    throw new ExtensionSupportRequiredError(
      `this agent requires extensions that the header A2A-Extensions does not list: ${missing.join(', ')}`,
    );
}

/** @throws RequestMalformedError if the id is empty, and TaskNotFoundError if no task can have it. */
export function checkTaskId(id: string, field: string): void {
  if (id === '') throw malformed(field, 'is required');
  if (Buffer.byteLength(id) > MAX_ID_BYTES) throw taskNotFound(id);
}

/** @throws RequestMalformedError if the length is negative. */
export function checkHistoryLength(length: number | undefined, field: string): void {
  if (length !== undefined && !(length >= 0)) throw malformed(field, 'must not be negative');
}
