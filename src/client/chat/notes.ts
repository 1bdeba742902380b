/** What the replicas of a back end must know about a chat, beside its turns. */
import { CHAT_USER_HEADER, USER_HEADER } from '../../core/chat-turn.ts';
import { HubError } from '../../std/errors.ts';
import type { Hub } from '../hub/hub.ts';
import type { UiMessage } from './parts/message.ts';
import { wasIdInUse } from './id-in-use.ts';

/** Whose chat a note belongs to. */
export interface Owner {
  readonly user: string;
  readonly conversation: string;
}

/** A task with these fields expires before any worker can get it. */
export const UNDELIVERED = { delay: 3_600_000, ttlMs: 60_000, deadline: undefined } as const;

/** A stop is looked for only in the last seconds of a longer request. */
const MAX_SECONDS = 120;

/** The headers by which an erasure finds the tasks of a user. */
export function headersOf(user: string, own: Readonly<Record<string, string>> = {}): Record<string, string> {
  // As in the id of the conversation.
  const name = user.toWellFormed();
  return { [USER_HEADER]: name, ...own, [CHAT_USER_HEADER]: name };
}

/**
 * A note is a retained task that is cancelled at once. So it can be read by its id, only the first one with an id counts,
 * and it is erased with its chat.
 */
export class ChatNotes {
  private readonly hub: Hub;
  private readonly mailbox: string;

  constructor(hub: Hub, mailbox: string) {
    this.hub = hub;
    this.mailbox = mailbox;
  }

  /** Notes a stop for the turns that are not published yet. */
  async addStop(owner: Owner, atMs: number): Promise<void> {
    const second = Math.floor(atMs / 1000);
    for (let number = 0; !(await this.add(owner, stopIdOf(owner, second, number), atMs)); number++);
  }

  /** Whether the user has stopped the chat in this period. */
  async hasStop(owner: Owner, fromMs: number, toMs: number): Promise<boolean> {
    const last = Math.floor(toMs / 1000);
    const length = Math.min(MAX_SECONDS, last - Math.floor(fromMs / 1000) + 1);
    const hasStopIn = async (second: number): Promise<boolean> => {
      for (let number = 0; ; number++) {
        const note = await this.get(stopIdOf(owner, second, number));
        if (note === undefined) return false;
        if (Number(note.value ?? second * 1000) > fromMs) return true;
      }
    };
    return (await Promise.all(Array.from({ length }, (_, ago) => hasStopIn(last - ago)))).includes(true);
  }

  /** Notes the message that a turn continues. Returns the message that counts, which may be that of another request. */
  async addBase(owner: Owner, taskId: string, message: UiMessage): Promise<UiMessage> {
    const isNew = await this.add(owner, baseIdOf(taskId), message);
    return isNew ? message : ((await this.baseOf(taskId)) ?? message);
  }

  /** The message that a turn continues, if any. @throws HubError `not_found` if the broker has dropped that message. */
  async baseOf(taskId: string): Promise<UiMessage | undefined> {
    const note = await this.get(baseIdOf(taskId));
    if (note && note.value === undefined)
      throw new HubError('not_found', `the history lacks the message that the task ${taskId} continues`);
    return note?.value as UiMessage | undefined;
  }

  /** Notes that the partial answer of a turn is saved. */
  async addSaved(owner: Owner, taskId: string): Promise<void> {
    await this.add(owner, savedIdOf(taskId), true);
  }

  /** Whether {@link addSaved} was called. */
  async isSaved(taskId: string): Promise<boolean> {
    return (await this.get(savedIdOf(taskId))) !== undefined;
  }

  /** Returns whether the note is new. */
  private async add({ user, conversation }: Owner, id: string, value: unknown): Promise<boolean> {
    const { mailbox } = this;
    const published = this.hub.publish({
      ...UNDELIVERED,
      to: mailbox,
      id,
      type: 'chat-note',
      payload: JSON.stringify(value),
      requester: '',
      contextId: conversation,
      headers: headersOf(user),
      retain: true,
    });
    const duplicate = await wasIdInUse(published);
    await this.hub.cancel({ mailbox, id });
    return duplicate !== true;
  }

  /** A note has no value if the history has omitted its payload. */
  private async get(id: string): Promise<{ readonly value?: unknown } | undefined> {
    const found = await this.hub.getTask({
      mailbox: this.mailbox,
      id,
      includeTask: true,
      includeHistory: true,
    });
    const task = found?.task ?? found?.record?.task;
    const isWhole =
      task !== undefined && task.size > 0 && task.size === (found?.record?.payloadBytes ?? task.size);
    return found && (isWhole ? { value: JSON.parse(task.text()) as unknown } : {});
  }
}

function stopIdOf({ conversation }: Owner, second: number, number: number): string {
  return `stop-${conversation}-${second}-${number}`;
}

function savedIdOf(taskId: string): string {
  return `saved-${taskId}`;
}

function baseIdOf(taskId: string): string {
  return `base-${taskId}`;
}
