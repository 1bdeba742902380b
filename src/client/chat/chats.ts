/** Starts, continues, resumes and stops the turns of a route. */
import { CHAT_ID_HEADER, PREVIOUS_HEADER, TRANSCRIPT_HEADER } from '../../core/chat-turn.ts';
import { systemClock } from '../../std/system.ts';
import { withTimeout } from '../../std/timeout.ts';
import type { Hub } from '../hub/hub.ts';
import type { TaskInput } from '../tasks/messages.ts';
import { upload } from '../values/upload.ts';
import { idOf } from '../subtasks/subtask-ids.ts';
import type { Owner } from './notes.ts';
import { ChatNotes, headersOf, UNDELIVERED } from './notes.ts';
import type { ChatOptions } from './options.ts';
import { checkFields } from './options.ts';
import { withBrowserResults } from './parts/browser-results.ts';
import { lastTurnOf, nextIdOf, nextTurnOf, successorOf } from './parts/continuation.ts';
import type { ReplyOptions } from './parts/parts-reply.ts';
import { PartsReply } from './parts/parts-reply.ts';
import type { Reading } from './relay.ts';
import type { Reply } from './reply.ts';
import { textOfFailure } from './reply.ts';
import type { Continuation, NewTurn } from './request.ts';
import { ARRIVAL_HEADER, ChatTasks, hasCode } from './tasks.ts';
import { TextReply } from './text-reply.ts';
import type { Turn } from './turn.ts';
import { encodeTurn, rangeOfEarlierMessages } from './turn.ts';

/** What a response streams. */
export interface Answer {
  readonly reading: Reading;
  readonly reply: Reply;
}

/** Has a hash of the id of the message that a turn answers. */
const MESSAGE_HEADER = 'agenthub-chat-message';
/** A full mailbox delays a note. */
const NOTE_TIMEOUT_MS = 1_000;

/** The chats of one route. */
export class Chats {
  readonly tasks: ChatTasks;
  readonly notes: ChatNotes;
  private readonly options: ChatOptions;
  private readonly log: (error: unknown) => undefined;

  constructor(hub: Hub, options: ChatOptions, log: (error: unknown) => undefined) {
    this.tasks = new ChatTasks(hub, options.to);
    this.notes = new ChatNotes(hub, options.to);
    this.options = options;
    this.log = log;
  }

  /** Publishes a turn. @param arrivedAtMs when its request has arrived */
  async start(post: NewTurn, arrivedAtMs: number, from: ReplyOptions = {}): Promise<Answer> {
    const { turn, conversation } = post;
    const { parts, payload = parts ? undefined : (): string => turn.text } = this.options;
    const fields = await this.fieldsOf(post, arrivedAtMs);
    const content = payload && { payload: await payload(turn) };
    const hasStop = (): Promise<boolean> =>
      this.notes.hasStop({ user: turn.user, conversation }, arrivedAtMs, systemClock.now());
    // An outage of the history must not keep users from chatting.
    const wasStopped = await hasStop().catch(() => false);
    // A stopped turn must not interrupt the user's next message.
    const task: TaskInput = wasStopped ? { ...fields, ...UNDELIVERED, ifBusy: 'queue' } : fields;
    const taskId = await (content
      ? this.tasks.publish(post, { ...task, ...content })
      : this.publishTurn(post, task));
    // A stop that comes after this check finds the task.
    if (wasStopped || (await hasStop().catch(this.log))) await this.tasks.cancel(taskId);
    return this.answer({ taskId }, from);
  }

  /** Passes the page's decisions to its turn, or starts a turn with the results of its tools. */
  async continue(post: Continuation, arrivedAtMs: number, signal: AbortSignal): Promise<Answer> {
    const { shown, conversation } = post;
    const { user } = post.turn;
    if (!this.options.parts) return this.answer({ taskId: post.taskId!, decisions: post.decisions, user });
    const last = await lastTurnOf(this, post, signal);
    const answered = last.message?.id === shown.id ? withBrowserResults(last.message, shown) : undefined;
    if (answered === undefined) {
      const { taskId, base } = last;
      const decisions = taskId === post.taskId ? post.decisions : new Map();
      return this.answer({ taskId, decisions, user }, { base, shown });
    }
    const taskId = nextIdOf(conversation, last.taskId);
    const base = await this.notes.addBase({ user, conversation }, taskId, answered);
    return this.start(nextTurnOf(post, taskId, base), arrivedAtMs, { base, shown });
  }

  /** The turn to resume, if any. @param after the id of the page's last message, if the page has named it */
  async resume(conversation: string, after: string | null): Promise<Answer | undefined> {
    const { tasks, notes, options } = this;
    const skipsEnded = options.resume === 'unfinished';
    const latest = await (skipsEnded && after === null
      ? tasks.lastUnfinished(conversation)
      : tasks.latest(conversation));
    if (latest === undefined) return undefined;
    if (skipsEnded && latest.hasEnded && latest.headers?.[MESSAGE_HEADER] !== idOf([after!]))
      return undefined;
    if (!options.parts) return this.answer(latest);
    const last = (latest.hasEnded && (await successorOf(tasks, conversation, latest.taskId))) || latest;
    return this.answer(last, { base: await notes.baseOf(last.taskId) });
  }

  /** Cancels the unfinished turns, and those whose requests have arrived but are not published yet. */
  async stop(owner: Owner, arrivedAtMs: number): Promise<void> {
    await this.tasks.stop(owner.conversation);
    await withTimeout(systemClock, NOTE_TIMEOUT_MS, this.notes.addStop(owner, arrivedAtMs).catch(this.log));
    // A turn may have been published before the note.
    await this.tasks.stopEarlier(owner.conversation, arrivedAtMs);
  }

  private async fieldsOf({ turn, replaces, conversation }: NewTurn, arrivedAtMs: number): Promise<TaskInput> {
    const { fields: given = {}, ifBusy = 'interrupt' } = this.options;
    const fields = typeof given === 'function' ? await given(turn) : given;
    checkFields(fields);
    const previous = this.options.parts && (await this.tasks.lastUnfinished(conversation));
    const headers = {
      ...(previous && { [PREVIOUS_HEADER]: previous.taskId }),
      ...headersOf(turn.user, fields.headers),
      ...this.ownHeaders(turn),
      [ARRIVAL_HEADER]: String(arrivedAtMs),
    };
    return { requester: '', ...fields, headers, ifBusy: replaces ? 'interrupt' : ifBusy };
  }

  private ownHeaders({ chatId, uiMessages }: Turn): Record<string, string> {
    const { parts, resume } = this.options;
    const last = uiMessages.at(-1);
    return {
      ...(parts && { [CHAT_ID_HEADER]: chatId }),
      ...(resume === 'unfinished' && last?.role === 'user' && { [MESSAGE_HEADER]: idOf([last.id]) }),
    };
  }

  private async publishTurn(post: NewTurn, task: TaskInput): Promise<string> {
    const [payload, contentType] = [encodeTurn(post.turn), 'application/json'];
    const range = this.options.shorten && rangeOfEarlierMessages(post.turn);
    const headers = { ...task.headers, ...(range && { [TRANSCRIPT_HEADER]: range }) };
    try {
      return await this.tasks.publish(post, { ...task, headers, payload, contentType });
    } catch (error) {
      if (!hasCode(error, 'invalid') || error.limit !== 'limits.taskBytes') throw error;
      return this.tasks.publish(post, { ...task, payload: upload(payload), contentType });
    }
  }

  private answer(reading: Reading, from: ReplyOptions = {}): Answer {
    const { parts, errorText } = this.options;
    const reply = parts
      ? new PartsReply(reading.taskId, { ...from, errorText })
      : new TextReply(reading.taskId, errorText ?? textOfFailure);
    return { reading, reply };
  }
}
