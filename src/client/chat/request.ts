/** Validates the requests of `useChat`, and derives the ids of their tasks. Pure. */
import { TURN_ID } from '../../core/chat-turn.ts';
import { idOf } from '../workers/subtask-ids.ts';

/** A valid id of a chat. */
export const CHAT_ID = /^[\w-]{1,128}$/;
const EVENT_NUMBER = /^[1-9]\d{0,8}$/;

/** A message of a conversation, in the form that most model APIs accept. */
export interface Message {
  readonly role: 'user' | 'assistant';
  readonly content: string;
}

/** A message of the user that needs an answer. Everything except `user` comes from the browser. */
export interface Turn {
  readonly user: string;
  readonly chatId: string;
  /** The text of the new message. */
  readonly text: string;
  /** The texts of the user and the assistant so far, ending with the new message. */
  readonly messages: readonly Message[];
}

/** A request to start a turn. */
export interface NewTurn {
  readonly kind: 'new';
  readonly taskId: string;
  /** For an edit: an unused id, because an earlier version of the message may have had the same text. */
  readonly unusedId: string | undefined;
  readonly conversation: string;
  readonly turn: Turn;
}

/** Whether a tool call is approved. It is an object only if there is a reason. */
export type Decision = boolean | { readonly approved: boolean; readonly reason: string };

/** A request to continue a turn. */
export interface Continuation {
  readonly kind: 'continue';
  readonly taskId: string;
  /** Whether the user has approved, by the event number of the question. */
  readonly decisions: ReadonlyMap<number, Decision>;
}

/** An error response. The user may see its message. */
export class Refusal extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

type Fields = Readonly<Record<string, unknown>>;

interface UiMessage {
  readonly id: string;
  readonly role: string;
  readonly parts: readonly Fields[];
}

/** The context id and the serial key of a chat's tasks. No user can name the conversation of another one. */
export function conversationOf(user: string, chatId: unknown): string {
  if (typeof chatId !== 'string' || !CHAT_ID.test(chatId))
    throw new Refusal(400, 'The chat id must have 1 to 128 letters, digits, "-" or "_".');
  return `chat-${idOf([user, chatId])}`;
}

/** Whether a task is a turn of the conversation. Sub-tasks have the same context id, but other ids. */
export function isTurnOf(conversation: string, taskId: string): boolean {
  return TURN_ID.exec(taskId)?.[1] === conversation;
}

/** The id of an approval, which is unique among all messages. */
export function approvalIdOf(taskId: string, question: number): string {
  return `${taskId}:${question}`;
}

/**
 * Reads the JSON body of a POST. `nonce` is a random text.
 *
 * @throws Refusal
 */
export function parsePost(user: string, body: unknown, nonce: string): NewTurn | Continuation {
  if (!isObject(body)) throw new Refusal(400, 'The body must be a JSON object.');
  const conversation = conversationOf(user, body['id']);
  const trigger = body['trigger'] ?? 'submit-message';
  if (trigger !== 'submit-message' && trigger !== 'regenerate-message')
    throw new Refusal(400, '"trigger" must be "submit-message" or "regenerate-message".');
  const messageId = body['messageId'] ?? '';
  if (typeof messageId !== 'string') throw new Refusal(400, '"messageId" must be text.');
  const messages = messagesIn(body['messages']);
  const last = messages.at(-1)!;
  const named = messages.findLast(({ id }) => id === messageId);

  if (trigger === 'submit-message') {
    const continued = named?.role === 'assistant' ? named : last;
    if (continued.role === 'assistant') return continuationOf(conversation, continued);
  }
  const text = newTextOf(last);
  // A replaced answer is no longer among the messages, and its id identifies the regeneration. Without that id, a
  // repeated request can't be told from the next regeneration.
  const replaced = messageId !== '' && named === undefined ? messageId : nonce;
  const version = trigger === 'regenerate-message' ? replaced : '';
  const turn = { user, chatId: body['id'] as string, text, messages: messages.flatMap(plainMessageOf) };
  const taskIdOf = (each: string): string => `${conversation}-${idOf([last.id, text, each])}`;
  const unusedId = messageId === last.id ? taskIdOf(nonce) : undefined;
  return { kind: 'new', taskId: taskIdOf(version), unusedId, conversation, turn };
}

function messagesIn(value: unknown): UiMessage[] {
  if (!Array.isArray(value) || value.length === 0)
    throw new Refusal(400, '"messages" must be a list with at least one message.');
  return value.map((message: unknown, index) => {
    const { id, role, parts } = isObject(message) ? message : ({} as Fields);
    if (typeof id === 'string' && id !== '' && typeof role === 'string' && isParts(parts))
      return { id, role, parts };
    throw new Refusal(400, `Message ${index + 1} must have an "id", a "role" and valid "parts".`);
  });
}

function isParts(value: unknown): value is Fields[] {
  const isPart = (part: unknown): boolean =>
    isObject(part) && (part['type'] !== 'text' || typeof part['text'] === 'string');
  return Array.isArray(value) && value.every(isPart);
}

function newTextOf(message: UiMessage): string {
  if (message.role !== 'user') throw new Refusal(400, 'The last message must be from the user.');
  if (message.parts.some((part) => part['type'] !== 'text'))
    throw new Refusal(400, 'A message can contain only text.');
  const text = textOf(message);
  if (text === '') throw new Refusal(400, 'The message is empty.');
  return text;
}

/** Other roles are left out, so that a browser can't set the system prompt. */
function plainMessageOf(message: UiMessage): Message[] {
  const { role } = message;
  const content = textOf(message);
  return (role === 'user' || role === 'assistant') && content !== '' ? [{ role, content }] : [];
}

function textOf({ parts }: UiMessage): string {
  const texts = parts.flatMap((part) => (part['type'] === 'text' && part['text'] ? [part['text']] : []));
  return (texts as string[]).join('\n\n').toWellFormed();
}

/** Takes only the decisions from the browser. The tools and their arguments are those in the journal. */
function continuationOf(conversation: string, { id: taskId, parts }: UiMessage): Continuation {
  if (!isTurnOf(conversation, taskId)) throw new Refusal(404, 'This chat has no such answer.');
  const decisions = new Map<number, Decision>();
  for (const { state, approval } of parts) {
    if (state !== 'approval-responded') continue;
    const { id, approved, reason } = isObject(approval) ? approval : ({} as Fields);
    const number = typeof id === 'string' && id.startsWith(`${taskId}:`) ? id.slice(taskId.length + 1) : '';
    if (!EVENT_NUMBER.test(number) || typeof approved !== 'boolean')
      throw new Refusal(400, 'An approval must have the "id" of its request, and a boolean "approved".');
    if (typeof (reason ?? '') !== 'string')
      throw new Refusal(400, 'The "reason" of an approval must be text.');
    decisions.set(Number(number), decisionOf(approved, reason));
  }
  return { kind: 'continue', taskId, decisions };
}

/** An empty reason counts as none. */
export function decisionOf(approved: boolean, reason: unknown): Decision {
  return typeof reason === 'string' && reason !== '' ? { approved, reason: reason.toWellFormed() } : approved;
}

/** Whether the value is a JSON object. */
export function isObject(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
