/** Finds the turn that a page continues. After a tool in the browser, one answer consists of several turns. */
import { sleep } from '../../../std/clock.ts';
import { systemClock } from '../../../std/system.ts';
import { hasEnded } from '../../queries/task-query.ts';
import { idOf } from '../../subtasks/subtask-ids.ts';
import type { ChatNotes } from '../notes.ts';
import { readReply } from '../relay.ts';
import { NO_SUCH_ANSWER } from '../reply.ts';
import type { Continuation, NewTurn } from '../request.ts';
import { isOfModel, Refusal } from '../request.ts';
import type { ChatTasks, LatestTurn } from '../tasks.ts';
import { turnOf } from '../turn.ts';
import type { UiMessage } from './message.ts';
import { PartsReply } from './parts-reply.ts';

/** The last turn of an answer, and the message that this turn continues. */
export interface LastTurn {
  readonly taskId: string;
  readonly base: UiMessage | undefined;
  readonly hasEnded: boolean;
  /** Set if the turn has succeeded: the whole answer. */
  readonly message?: UiMessage | undefined;
}

/** The stores of a chat. */
export interface ChatStores {
  readonly tasks: ChatTasks;
  readonly notes: ChatNotes;
}

/** The search index may get a turn this much later than the page. */
const INDEX_DELAYS_MS = [0, 50, 100, 200, 400, 800, 1600];

/** Finds the last turn of the page's answer. @throws Refusal */
export async function lastTurnOf(
  stores: ChatStores,
  post: Continuation,
  signal: AbortSignal,
): Promise<LastTurn> {
  if (post.taskId !== undefined) return follow(stores, post, post.taskId, signal);
  for (const ms of INDEX_DELAYS_MS) {
    if (ms > 0) await sleep(systemClock, ms, signal);
    const latest = await stores.tasks.latest(post.conversation);
    const last = latest && (await follow(stores, post, latest.taskId, signal));
    if (last && (!last.hasEnded || last.messageId === post.shown.id)) return last;
  }
  throw new Refusal(404, NO_SUCH_ANSWER);
}

/** The turn that continues an answer, which has the page's results. */
export function nextTurnOf({ conversation, turn }: Continuation, taskId: string, base: UiMessage): NewTurn {
  const uiMessages = [...turn.uiMessages, { ...base, parts: base.parts.filter(isOfModel) }];
  return {
    kind: 'new',
    taskId,
    unusedId: undefined,
    replaces: false,
    isAmbiguous: false,
    conversation,
    turn: turnOf({ ...turn, uiMessages }),
  };
}

/** The turn that continues this one, if any. The search index may not have it yet. */
export async function successorOf(
  tasks: ChatTasks,
  conversation: string,
  taskId: string,
): Promise<LatestTurn | undefined> {
  const next = await tasks.get(nextIdOf(conversation, taskId));
  if (next === undefined) return undefined;
  const later = await successorOf(tasks, conversation, next.id);
  return later ?? { taskId: next.id, hasEnded: hasEnded(next.state), question: next.question?.number };
}

async function follow(
  { tasks, notes }: ChatStores,
  { conversation }: Continuation,
  firstId: string,
  signal: AbortSignal,
): Promise<LastTurn & { readonly messageId?: string }> {
  const taskId = (await successorOf(tasks, conversation, firstId))?.taskId ?? firstId;
  const [task, base] = await Promise.all([tasks.get(taskId), notes.baseOf(taskId)]);
  if (task === undefined || !hasEnded(task.state)) return { taskId, base, hasEnded: false };
  const reply = new PartsReply(taskId, { base });
  await readReply(tasks, taskId, reply, signal);
  const { message, end } = reply;
  return {
    taskId,
    base,
    hasEnded: true,
    messageId: message.id,
    message: end === 'succeeded' ? message : undefined,
  };
}

/** A turn has at most one successor, so only the first results count. */
export function nextIdOf(conversation: string, taskId: string): string {
  return `${conversation}-${idOf([taskId])}`;
}
