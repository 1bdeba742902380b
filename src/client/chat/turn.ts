/** What a handler learns about a turn. */
import { buffer } from 'node:stream/consumers';
import { PermanentError } from '../tasks/failures.ts';
import type { ReceivedTask } from '../tasks/messages.ts';
import type { UiMessage } from './parts/message.ts';
import { isObject } from './parts/message.ts';

/** A message of a conversation, in the form that most model APIs accept. */
export interface Message {
  readonly role: 'user' | 'assistant';
  readonly content: string;
}

/**
 * A request of the user that needs an answer. Everything except `user` comes from the browser.
 *
 * @typeParam Ui the type of the page's messages, such as the AI SDK's `UIMessage`
 */
export interface Turn<Ui = UiMessage> {
  readonly user: string;
  readonly chatId: string;
  /** The text of the user's last message. */
  readonly text: string;
  /** The texts of the user and the assistant so far. */
  readonly messages: readonly Message[];
  /**
   * The messages that the page has sent, with their attachments and finished tool calls. The last one is from the
   * assistant if the turn continues after a tool in the browser.
   */
  readonly uiMessages: Ui[];
  /** The fields of the request's body other than its messages. */
  readonly body: Readonly<Record<string, unknown>>;
}

type StoredTurn = Omit<Turn, 'text' | 'messages'>;

/** Adds the fields that derive from the messages. */
export function turnOf({ user, chatId, uiMessages, body }: StoredTurn): Turn {
  const messages = uiMessages
    .map((message) => ({ role: message.role as Message['role'], content: textOf(message) }))
    .filter(({ content }) => content !== '');
  const last = uiMessages.findLast(({ role }) => role === 'user');
  return { user, chatId, text: last ? textOf(last) : '', messages, uiMessages, body };
}

/** The texts of a message, joined. */
export function textOf({ parts }: UiMessage): string {
  const texts = parts.flatMap(({ type, text }) => (type === 'text' && text ? [text] : []));
  return texts.join('\n\n').toWellFormed();
}

/** The payload that {@link readTurn} reads. */
export function encodeTurn({ user, chatId, uiMessages, body }: Turn): Buffer {
  return Buffer.from(JSON.stringify({ user, chatId, uiMessages, body }));
}

/** Where {@link encodeTurn} puts the messages before the user's last one, as `<start>-<end>` in bytes. Undefined if there are none. */
export function rangeOfEarlierMessages({ user, chatId, uiMessages }: Turn): string | undefined {
  const count = uiMessages.findLastIndex(({ role }) => role === 'user');
  if (count <= 0) return undefined;
  const endOf = (messages: UiMessage[]): number =>
    Buffer.byteLength(JSON.stringify({ user, chatId, uiMessages: messages })) - ']}'.length;
  return `${endOf([])}-${endOf(uiMessages.slice(0, count)) + ','.length}`;
}

/**
 * Reads the turn that a route with `parts` and without `payload` has published. A large turn is downloaded.
 *
 * @throws PermanentError for any other payload.
 */
export async function readTurn<Ui = UiMessage>(task: ReceivedTask): Promise<Turn<Ui>> {
  const isJson = task.contentType === 'application/json';
  const stored: unknown = isJson ? JSON.parse((await buffer(task.open())).toString()) : undefined;
  if (!isObject(stored) || !Array.isArray(stored['uiMessages']))
    throw new PermanentError('the payload is no turn; give the chat route the option parts, and no payload');
  return turnOf(stored as unknown as StoredTurn) as Turn<Ui>;
}
