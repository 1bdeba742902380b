/** The calls to the broker that start, find and stop the turns of a chat. */
import { HubError, unless } from '../../std/errors.ts';
import { systemClock } from '../../std/system.ts';
import { Broker } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { QuestionTerms, StreamEvent, SubtaskQuestionEvent } from '../tasks/stream-event.ts';
import type { Hub } from '../hub/hub.ts';
import type { TaskInput } from '../tasks/messages.ts';
import type { TaskInfo } from '../queries/task-query.ts';
import { listAllTasks } from '../queries/task-query.ts';
import type { Decision } from './decision.ts';
import { decisionIn, recordedName } from './decision.ts';
import type { NewTurn } from './request.ts';
import { isTurnOf } from './request.ts';
import { wasIdInUse } from './id-in-use.ts';

/** Has the Unix milliseconds at which the request of a turn has arrived. */
export const ARRIVAL_HEADER = 'agenthub-chat-arrival';
/** Stored events arrive by the thousand, so other requests get the event loop after this many. */
const EVENTS_PER_SLICE = 256;

/** The latest turn of a chat. */
export interface LatestTurn {
  readonly taskId: string;
  readonly hasEnded: boolean;
  /** The event number of its open question. */
  readonly question?: number | undefined;
  /** Only for an ended turn. */
  readonly headers?: Readonly<Record<string, string>>;
}

/** The tasks of the chats in one mailbox. All state is at the broker, so any replica of a back end can serve any chat. */
export class ChatTasks {
  private readonly hub: Hub;
  private readonly mailbox: string;

  constructor(hub: Hub, mailbox: string) {
    this.hub = hub;
    this.mailbox = mailbox;
  }

  /** Publishes a turn, and returns its id. A repeated one is dropped. */
  async publish(
    { taskId, unusedId, isAmbiguous, conversation }: NewTurn,
    fields: TaskInput,
  ): Promise<string> {
    const task = {
      ...fields,
      to: this.mailbox,
      contextId: conversation,
      serialKey: conversation,
      retain: true,
    };
    const duplicate = await wasIdInUse(this.hub.publish({ ...task, id: taskId }));
    if (unusedId === undefined || duplicate !== true) return taskId;
    // An edit is a repeated request only if no other turn has followed.
    const latest = await (isAmbiguous ? this.lastUnfinished(conversation) : this.latest(conversation));
    if (latest ? latest.taskId === taskId : !isAmbiguous) return taskId;
    await this.hub.publish({ ...task, id: unusedId });
    return unusedId;
  }

  /** The latest turn; undefined if there is none, or if it has ended and the history is off. */
  async latest(conversation: string): Promise<LatestTurn | undefined> {
    return (await this.lastUnfinished(conversation)) ?? this.lastEnded(conversation);
  }

  /** The latest of the unfinished turns, unless later ones wait behind a question. */
  async lastUnfinished(conversation: string): Promise<LatestTurn | undefined> {
    const turns = await this.unfinished(conversation);
    const task = turns.find(({ question }) => question) ?? turns[0];
    return task && { taskId: task.id, hasEnded: false, question: task.question?.number };
  }

  /** The unfinished turns, newest first. */
  private async unfinished(conversation: string): Promise<TaskInfo[]> {
    const states = ['queued', 'delayed', 'running', 'suspended'] as const;
    // The serial key saves a scan.
    const tasks = listAllTasks(
      (request) => this.hub.call(Broker.method.listTasks, { ...request, serialKey: conversation }),
      { mailbox: this.mailbox, contextId: conversation, states },
      () => {},
    );
    const turns = (await Array.fromAsync(tasks)).filter(({ id }) => isTurnOf(conversation, id));
    return turns.sort((a, b) => a.acceptedAtMs - b.acceptedAtMs).reverse();
  }

  private async lastEnded(conversation: string): Promise<LatestTurn | undefined> {
    const filters = { mailbox: this.mailbox, contextId: conversation, idPrefix: conversation, pageSize: 1 };
    try {
      for await (const { task } of this.hub.search(filters))
        if (isTurnOf(conversation, task.id))
          return { taskId: task.id, hasEnded: true, headers: task.headers };
    } catch (error) {
      if (!hasCode(error, 'precondition')) throw error;
    }
    return undefined;
  }

  /** Cancels the unfinished turns. The newest comes first, or it would start when the one before it ends. */
  async stop(conversation: string): Promise<void> {
    for (const { id } of await this.unfinished(conversation)) await this.cancel(id);
  }

  /** Cancels the unfinished turns whose requests have arrived before this time. */
  async stopEarlier(conversation: string, atMs: number): Promise<void> {
    for (const { id } of await this.unfinished(conversation)) {
      const found = await this.hub.getTask({ mailbox: this.mailbox, id, includeTask: true });
      if (Number(found?.task?.headers[ARRIVAL_HEADER]) < atMs) await this.cancel(id);
    }
  }

  /** Cancels one turn. */
  async cancel(id: string): Promise<void> {
    await this.hub.cancel({ mailbox: this.mailbox, id });
  }

  /** What the broker knows about a turn. */
  get(id: string): Promise<TaskInfo | undefined> {
    return this.hub.getTask({ mailbox: this.mailbox, id, includeHistory: true });
  }

  /** The events of a turn, from the first one. */
  async *events(id: string, signal: AbortSignal): AsyncGenerator<StreamEvent, undefined> {
    let count = 0;
    for await (const event of this.hub.events({ mailbox: this.mailbox, id }, { signal })) {
      yield event;
      if (++count % EVENTS_PER_SLICE === 0) await new Promise<void>((resolve) => systemClock.soon(resolve));
    }
  }

  /** Whether a question still waits. Its answer may be the next event, so only the state of the task is conclusive. */
  async isOpen(id: string, question: number): Promise<boolean> {
    const task = await this.hub.getTask({ mailbox: this.mailbox, id });
    return [task?.question, ...(task?.subtaskQuestions ?? [])].some((open) => open?.number === question);
  }

  /** Whether the chat's user may answer a question. That the back end has `manage` is not enough. */
  async isAnswerer(taskId: string, { answerers = ['*'] }: QuestionTerms): Promise<boolean> {
    const request = { mailbox: this.mailbox, taskId, answerers: [...answerers], forEndUser: true };
    return (await unless(['not_found'], this.hub.call(Broker.method.getTask, request)))?.isAnswerer === true;
  }

  /** Answers an approval, unless it has an answer or its task has ended. */
  async answer(id: string, question: number, decision: Decision, user = ''): Promise<void> {
    try {
      // `onQuestion` uses the same id, so only the first answer counts.
      await this.hub.answer({ mailbox: this.mailbox, id }, decision, {
        id: `question-${question}`,
        question,
        onBehalfOf: recordedName(user),
      });
    } catch (error) {
      if (!hasCode(error, 'precondition', 'not_found')) throw error;
    }
  }

  /** Reads from a sub-task's events how its closed question was answered; undefined if they can't be read. */
  async decisionOn(asked: SubtaskQuestionEvent, signal: AbortSignal): Promise<Decision | undefined> {
    let wasAsked = false;
    try {
      for await (const event of this.hub.events(asked.subtask, { signal })) {
        if (wasAsked && event.kind === 'input') return decisionIn(event.content);
        if (event.kind !== 'question') continue;
        // A sub-task that runs again after a replay has lost its earlier events.
        if (event.atMs > asked.atMs) return undefined;
        wasAsked =
          event.atMs === asked.atMs && Buffer.compare(event.content.payload, asked.content.payload) === 0;
      }
    } catch (error) {
      if (!hasCode(error, 'permission', 'not_found')) throw error;
    }
    return wasAsked ? false : undefined;
  }
}

/** Whether the error is a HubError with one of these codes. */
export function hasCode(error: unknown, ...codes: HubError['code'][]): error is HubError {
  return error instanceof HubError && codes.includes(error.code);
}
