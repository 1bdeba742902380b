/** Validates the requests of `useChat`, and derives the ids of their tasks. Pure. */
import { TURN_ID } from '../../core/chat-turn.ts';
import { idOf } from '../subtasks/subtask-ids.ts';
import type { Decision } from './decision.ts';
import { decisionOf } from './decision.ts';
import type { Part, UiMessage } from './parts/message.ts';
import { defined, hasOutcome, isObject, isTool } from './parts/message.ts';
import { NO_SUCH_ANSWER } from './reply.ts';
import type { Turn } from './turn.ts';
import { textOf, turnOf } from './turn.ts';

/** A valid id of a chat. */
export const CHAT_ID = /^[\w-]{1,128}$/;
const APPROVAL_ID = /^(chat-[0-9a-f]{32}-[0-9a-f]{32}):([1-9]\d{0,8})$/;
/** A worker must not read its own files for a browser. */
const FILE_URL = /^(data|https?):/i;

/** A request to start a turn. */
export interface NewTurn {
  readonly kind: 'new';
  readonly taskId: string;
  /** For an edit: an unused id, because an earlier version of the message may have had the same text. */
  readonly unusedId: string | undefined;
  readonly conversation: string;
  /** Whether it is an edit or a regeneration, which never waits for the turn that it replaces. */
  readonly replaces: boolean;
  /** Whether the page sends the same request for an edit or a regeneration, so that only an unfinished turn is a repeat. */
  readonly isAmbiguous: boolean;
  readonly turn: Turn;
}

/** A request to continue an answer. */
export interface Continuation {
  readonly kind: 'continue';
  /** Undefined if the answer has an id of the app, and no decision. */
  readonly taskId: string | undefined;
  /** Whether the user has approved, by the event number of the question. */
  readonly decisions: ReadonlyMap<number, Decision>;
  readonly conversation: string;
  /** The page's copy of the answer. */
  readonly shown: UiMessage;
  /** Has the messages before the answer. */
  readonly turn: Turn;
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
 * Reads the JSON body of a POST.
 *
 * @param nonce a random text
 * @param hasParts whether the route has the option `parts`
 * @throws Refusal
 */
export function parsePost(
  user: string,
  given: unknown,
  nonce: string,
  hasParts = false,
): NewTurn | Continuation {
  if (!isObject(given)) throw new Refusal(400, 'The body must be a JSON object.');
  const conversation = conversationOf(user, given['id']);
  const trigger = given['trigger'] ?? 'submit-message';
  if (trigger !== 'submit-message' && trigger !== 'regenerate-message')
    throw new Refusal(400, '"trigger" must be "submit-message" or "regenerate-message".');
  const messageId = given['messageId'] ?? '';
  if (typeof messageId !== 'string') throw new Refusal(400, '"messageId" must be text.');
  const isRegeneration = trigger === 'regenerate-message';
  const { messages, body } = splitBody(given, hasParts && isRegeneration);
  const turnWith = (some: UiMessage[]): Turn =>
    turnOf({ user, chatId: given['id'] as string, uiMessages: some.flatMap(cleaned), body });
  const last = messages.at(-1);
  const named = messages.findLast(({ id }) => id === messageId);

  const shown = named?.role === 'assistant' ? named : last;
  if (!isRegeneration && shown?.role === 'assistant') {
    const turn = turnWith(messages.slice(0, messages.lastIndexOf(shown)));
    return { kind: 'continue', ...decisionsIn(conversation, shown, hasParts), conversation, shown, turn };
  }
  const content = last ? contentOf(last, hasParts) : '';
  // A replaced answer is no longer among the messages, and its id identifies the regeneration. Without that id, a
  // repeated request can't be told from the next regeneration.
  const replaced = messageId !== '' && named === undefined ? messageId : nonce;
  const taskIdOf = (version: string): string => `${conversation}-${idOf([last?.id ?? '', content, version])}`;
  const isEdit = messageId === last?.id;
  const isAmbiguous = (given['trigger'] ?? given['messages'] ?? undefined) === undefined;
  return {
    kind: 'new',
    taskId: taskIdOf(isRegeneration ? replaced : ''),
    unusedId: isEdit || isAmbiguous ? taskIdOf(nonce) : undefined,
    conversation,
    replaces: isEdit || isRegeneration,
    isAmbiguous,
    turn: turnWith(messages),
  };
}

/** An app that stores its chats sends only the newest message, and for a regeneration maybe none. */
function splitBody(given: Fields, mayBeEmpty: boolean): { messages: UiMessage[]; body: Fields } {
  const name =
    (given['messages'] ?? undefined) === undefined && isObject(given['message']) ? 'message' : 'messages';
  const list = name === 'message' ? [given[name]] : (given[name] ?? []);
  if (!Array.isArray(list) || (list.length === 0 && !mayBeEmpty))
    throw new Refusal(400, '"messages" must be a list with at least one message.');
  const messages = list.map((message: unknown, index) => {
    const { id, role, parts, metadata } = isObject(message) ? message : ({} as Fields);
    if (typeof id === 'string' && id !== '' && typeof role === 'string' && isParts(parts))
      return defined<UiMessage>({ id, role, metadata, parts: parts.map(typed) });
    throw new Refusal(400, `Message ${index + 1} must have an "id", a "role" and valid "parts".`);
  });
  return { messages, body: defined({ ...given, [name]: undefined }) };
}

function isParts(value: unknown): value is Fields[] {
  const isPart = (part: unknown): boolean =>
    isObject(part) && (part['type'] !== 'text' || typeof part['text'] === 'string');
  return Array.isArray(value) && value.every(isPart);
}

function typed(part: Fields): Fields {
  return typeof part['type'] === 'string' ? part : { ...part, type: '' };
}

/** Validates the new message, and returns a text that differs for other content. */
function contentOf(message: UiMessage, hasParts: boolean): string {
  if (message.role !== 'user') throw new Refusal(400, 'The last message must be from the user.');
  const others = message.parts.filter(({ type }) => type !== 'text');
  if (others.length > 0 && !hasParts) throw new Refusal(400, 'A message can contain only text.');
  if (!others.every(isOfUser))
    throw new Refusal(400, 'A message can contain only text, data, and files with a data or HTTP URL.');
  const names = others.map(({ type, id, url }) => idOf([type, asText(id), asText(url)]));
  const content = [textOf(message), ...names].join('\0');
  if (content === '') throw new Refusal(400, 'The message is empty.');
  return content;
}

function asText(value: unknown): string {
  return typeof value === 'string' ? value.toWellFormed() : '';
}

/** Other roles are left out, so that a browser can't set the system prompt. */
function cleaned(message: UiMessage): UiMessage[] {
  const { role, parts } = message;
  if (role !== 'user' && role !== 'assistant') return [];
  return [{ ...message, parts: parts.filter(role === 'user' ? isOfUser : isOfAssistant) }];
}

function isOfUser(part: Part): boolean {
  return part.type === 'text' || part.type.startsWith('data-') || (part.type === 'file' && isSafeFile(part));
}

/** A call without an outcome is left out: a forged approval would run its tool, and models refuse an open call. */
function isOfAssistant(part: Part): boolean {
  if (isTool(part)) return hasOutcome(part) && isOfModel(part);
  return part.type.endsWith('file') ? isSafeFile(part) : !['', 'steering-message'].includes(part.type);
}

/** False for a part that only shows the approval of a call that is not in the message. */
export function isOfModel({ toolCallId }: Part): boolean {
  return !APPROVAL_ID.test(asText(toolCallId));
}

function isSafeFile({ url, mediaType, providerReference }: Part): boolean {
  return (
    typeof mediaType === 'string' &&
    (FILE_URL.test(asText(url)) || (url === '' && isObject(providerReference)))
  );
}

/** Takes only the decisions from the browser. The tools and their arguments are those in the journal. */
function decisionsIn(
  conversation: string,
  { id: messageId, parts }: UiMessage,
  hasParts: boolean,
): Pick<Continuation, 'taskId' | 'decisions'> {
  let taskId = hasParts && !TURN_ID.test(messageId) ? undefined : messageId;
  if (taskId !== undefined && !isTurnOf(conversation, taskId)) throw new Refusal(404, NO_SUCH_ANSWER);
  const decisions = new Map<number, Decision>();
  for (const { state, approval } of parts) {
    if (state !== 'approval-responded') continue;
    const { id, approved, reason } = isObject(approval) ? approval : ({} as Fields);
    const [, asker, number] = APPROVAL_ID.exec(asText(id)) ?? [];
    if (typeof approved !== 'boolean' || (!hasParts && asker !== taskId))
      throw new Refusal(400, 'An approval must have the "id" of its request, and a boolean "approved".');
    if (typeof (reason ?? '') !== 'string')
      throw new Refusal(400, 'The "reason" of an approval must be text.');
    // The AI SDK has its own approvals, which are no questions.
    if (asker === undefined) continue;
    if (!isTurnOf(conversation, asker)) throw new Refusal(404, NO_SUCH_ANSWER);
    if (asker !== taskId) decisions.clear();
    taskId = asker;
    decisions.set(Number(number), decisionOf(approved, reason));
  }
  return { taskId, decisions };
}
