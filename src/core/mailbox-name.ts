import { invalid } from '../std/errors.ts';
import { fnv1a, fnv1aText } from '../std/hash/fnv1a.ts';

/**
 * The kinds of mailboxes, identified by the form of their ids:
 *
 * | id                        | holds                                                             |
 * | ------------------------- | ----------------------------------------------------------------- |
 * | `planner`                 | an agent's tasks; `planner@eu-west` also names its region         |
 * | `type:<task type>`        | a capability's tasks, shared by competing workers                 |
 * | `reply:<agent>`           | the results for an agent                                          |
 * | `reply:<agent>#<session>` | the results for one session of an agent (a reply queue)           |
 * | `dead:<mailbox>`          | the dead letters of that mailbox                                  |
 * | `dead:reply:<mailbox>`    | the kept results of finished tasks of that mailbox                |
 * | `*`                       | nothing: it addresses every listening agent (broadcast)           |
 */
export type Mailbox =
  | { readonly kind: 'agent'; readonly agent: string }
  | { readonly kind: 'capability'; readonly taskType: string }
  | { readonly kind: 'reply'; readonly agent: string; readonly session: string | undefined }
  | { readonly kind: 'dead'; readonly of: string }
  | { readonly kind: 'broadcast' };

/** The mailbox id that stands for every agent. */
export const BROADCAST = '*';

/** The maximum length of an agent id, task type or session id, in bytes of UTF-8. */
export const MAX_NAME_BYTES = 256;

const TYPE = 'type:';
const REPLY = 'reply:';
const DEAD = 'dead:';
const KEPT = DEAD + REPLY;
const RESERVED = [TYPE, REPLY, DEAD];
const SESSION_MARK = '#';
const REGION_MARK = '@';

const REPLY_BYTES = new TextEncoder().encode(REPLY);
const DEAD_BYTES = new TextEncoder().encode(DEAD);
const TYPE_BYTES = new TextEncoder().encode(TYPE);
const SESSION_BYTE = SESSION_MARK.charCodeAt(0);

/** The mailbox for the results of an agent, or the reply queue of one of its sessions. */
export function replyMailbox(agent: string, session?: string): string {
  return session === undefined ? REPLY + agent : REPLY + agent + SESSION_MARK + session;
}

/** Whether the mailbox is the reply queue of one session. */
export function isReplyQueue(mailbox: string): boolean {
  return mailbox.startsWith(REPLY) && mailbox.includes(SESSION_MARK);
}

/** The session that a reply queue belongs to. */
export function sessionOfQueue(queue: string): string {
  return queue.slice(queue.indexOf(SESSION_MARK) + 1);
}

/** The mailbox that all workers for a task type share. */
export function capabilityMailbox(taskType: string): string {
  return TYPE + taskType;
}

/** The task type whose workers share this mailbox; '' if it belongs to no capability. */
export function capabilityOf(mailbox: string): string {
  return mailbox.startsWith(TYPE) ? mailbox.slice(TYPE.length) : '';
}

/** The mailbox for the dead letters of `mailbox`. */
export function deadMailbox(mailbox: string): string {
  return DEAD + mailbox;
}

/** The mailbox for the kept results of the tasks of `mailbox`. Like dead letters, they are never delivered. */
export function keptMailbox(mailbox: string): string {
  return KEPT + mailbox;
}

/** The original mailbox of a mailbox of dead letters or kept results. Any other mailbox is returned unchanged. */
export function sourceMailbox(mailbox: string): string {
  if (!mailbox.startsWith(DEAD)) return mailbox;
  return mailbox.slice(mailbox.startsWith(KEPT) ? KEPT.length : DEAD.length);
}

/** Parses a mailbox id by its form alone. Use {@link checkMailbox} to find out whether it is valid. */
export function parseMailbox(id: string): Mailbox {
  if (id === BROADCAST) return { kind: 'broadcast' };
  if (id.startsWith(TYPE)) return { kind: 'capability', taskType: id.slice(TYPE.length) };
  if (id.startsWith(DEAD)) return { kind: 'dead', of: id.slice(DEAD.length) };
  if (!id.startsWith(REPLY)) return { kind: 'agent', agent: id };
  const mark = id.indexOf(SESSION_MARK);
  if (mark < 0) return { kind: 'reply', agent: id.slice(REPLY.length), session: undefined };
  return { kind: 'reply', agent: id.slice(REPLY.length, mark), session: id.slice(mark + 1) };
}

/** The region at the end of an agent id (`eu-west` in `planner@eu-west`), or ''. */
export function regionOf(agent: string): string {
  const mark = agent.lastIndexOf(REGION_MARK);
  return mark < 0 ? '' : agent.slice(mark + 1);
}

/**
 * The agent or capability that a mailbox belongs to, which determines its shard: `dead:reply:planner#7` → `planner`,
 * `dead:type:ocr` → `type:ocr`.
 */
export function routingKey(mailbox: string): string {
  const start = routingKeyStart(mailbox);
  return start === 0 ? mailbox : mailbox.slice(start, routingKeyEnd(mailbox, start));
}

/** The shard that holds a mailbox, from 0 to `shards - 1`: FNV-1a-32 of its {@link routingKey}, modulo `shards`. */
export function shardOf(mailbox: string, shards: number): number {
  const start = routingKeyStart(mailbox);
  // `| 0` yields a small integer. V8 would otherwise box the remainder of a large number on the heap.
  return (fnv1aText(mailbox, start, routingKeyEnd(mailbox, start)) % shards) | 0;
}

/** {@link shardOf} for a mailbox id in UTF-8 at `bytes[start, end)`. */
export function shardOfBytes(bytes: Uint8Array, start: number, end: number, shards: number): number {
  let from = start;
  while (startsWith(bytes, from, end, DEAD_BYTES)) from += DEAD_BYTES.length;
  if (!startsWith(bytes, from, end, REPLY_BYTES)) return fnv1a(bytes, from, end) % shards;
  from += REPLY_BYTES.length;
  if (startsWith(bytes, from, end, TYPE_BYTES)) return fnv1a(bytes, from, end) % shards;
  let to = from;
  while (to < end && bytes[to] !== SESSION_BYTE) to++;
  return fnv1a(bytes, from, to) % shards;
}

/**
 * Checks an agent id. It must have 1 to 256 bytes of well-formed UTF-8 without control characters or `#`, must not
 * start with `type:`, `reply:` or `dead:`, and must not be `*`.
 *
 * @throws HubError `invalid`, naming `field`.
 */
export function checkAgentId(text: string, field: string): void {
  checkName(text, field);
  if (text === BROADCAST) {
    throw invalid(field, `"${BROADCAST}" means every agent; choose another agent id`);
  }
  if (text.includes(SESSION_MARK)) {
    throw invalid(field, `an agent id must not contain "${SESSION_MARK}"; choose another agent id`);
  }
  for (const prefix of RESERVED) {
    if (text.startsWith(prefix)) {
      throw invalid(field, `the prefix "${prefix}" is reserved; choose another agent id`);
    }
  }
}

/**
 * Checks a task type or session id. It must have 1 to 256 bytes of well-formed UTF-8 without control characters.
 *
 * @throws HubError `invalid`, naming `field`.
 */
export function checkName(text: string, field: string): void {
  const bytes = text.length <= MAX_NAME_BYTES ? nameBytes(text) : Infinity;
  if (bytes === 0) throw invalid(field, 'must not be empty');
  if (bytes === BAD_CHARACTER) {
    throw invalid(field, 'must be Unicode text without control characters');
  }
  if (bytes > MAX_NAME_BYTES) {
    throw invalid(field, `is too long; at most ${MAX_NAME_BYTES} bytes of UTF-8 are allowed`);
  }
}

/**
 * Checks the id of a mailbox of any kind. Dead letters and broadcasts have no dead letters.
 *
 * @throws HubError `invalid`, naming `field`.
 */
export function checkMailbox(text: string, field: string): void {
  const mailbox = parseMailbox(text);
  switch (mailbox.kind) {
    case 'broadcast':
      return;
    case 'agent':
      return checkAgentId(mailbox.agent, field);
    case 'capability':
      if (mailbox.taskType === '') throw invalid(field, `a capability must follow "${TYPE}"`);
      return checkName(mailbox.taskType, field);
    case 'reply':
      checkAgentId(mailbox.agent, field);
      if (mailbox.session !== undefined) checkName(mailbox.session, field);
      return;
    case 'dead':
      if (mailbox.of === BROADCAST || mailbox.of.startsWith(DEAD)) {
        throw invalid(field, `only agents, capabilities and replies have dead letters`);
      }
      // The kept results of a capability.
      return checkMailbox(text.startsWith(KEPT + TYPE) ? sourceMailbox(text) : mailbox.of, field);
  }
}

const BAD_CHARACTER = -1;

/** The length of `text` in bytes of UTF-8, or {@link BAD_CHARACTER}. */
function nameBytes(text: string): number {
  let bytes = 0;
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code < 0x80) {
      if (code < 0x20 || code === 0x7f) return BAD_CHARACTER;
      bytes += 1;
    } else if (code < 0x800) {
      if (code < 0xa0) return BAD_CHARACTER;
      bytes += 2;
    } else if ((code & 0xf800) !== 0xd800) {
      bytes += 3;
    } else {
      at++;
      if (code >= 0xdc00 || (text.charCodeAt(at) & 0xfc00) !== 0xdc00) return BAD_CHARACTER;
      bytes += 4;
    }
  }
  return bytes;
}

function routingKeyStart(mailbox: string): number {
  let start = 0;
  while (mailbox.startsWith(DEAD, start)) start += DEAD.length;
  return mailbox.startsWith(REPLY, start) ? start + REPLY.length : start;
}

function routingKeyEnd(mailbox: string, start: number): number {
  const isReply = start >= REPLY.length && mailbox.startsWith(REPLY, start - REPLY.length);
  // A capability name may contain `#`, as in `c#`.
  if (!isReply || mailbox.startsWith(TYPE, start)) return mailbox.length;
  const mark = mailbox.indexOf(SESSION_MARK, start);
  return mark < 0 ? mailbox.length : mark;
}

function startsWith(bytes: Uint8Array, start: number, end: number, prefix: Uint8Array): boolean {
  if (start + prefix.length > end) return false;
  for (let at = 0; at < prefix.length; at++) {
    if (bytes[start + at] !== prefix[at]) return false;
  }
  return true;
}
