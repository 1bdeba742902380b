/** Follows the events of a turn for one response. */
import type { QuestionEvent, StreamEvent, SubtaskQuestionEvent } from '../tasks/stream-event.ts';
import type { Decision } from './decision.ts';
import { answerFor, toolCallIn } from './decision.ts';
import type { Chunk } from './parts/message.ts';
import type { Reply } from './reply.ts';
import { NOT_STORED } from './reply.ts';
import type { ChatTasks } from './tasks.ts';

/** The turn that a response is about. */
export interface Reading {
  readonly taskId: string;
  /** Set if a page continues its answer: whether the user has approved, by the event number of the question. */
  readonly decisions?: ReadonlyMap<number, Decision>;
  /** Who has made the decisions. */
  readonly user?: string;
  /** Set if a page resumes a turn that has ended. */
  readonly hasEnded?: boolean;
  /** Set if a page resumes a turn that asks: the event number of the question. */
  readonly question?: number | undefined;
}

/** Yields the chunks of a turn until it ends or needs an approval, and passes the user's decisions to the task. */
export async function* relay(
  tasks: ChatTasks,
  { taskId, decisions, user, hasEnded = false, question = 0 }: Reading,
  reply: Reply,
  signal: AbortSignal,
): AsyncGenerator<Chunk[], undefined> {
  // The page gets the events that it has seen as one update, so that its text does not flicker.
  const seen = hasEnded
    ? Infinity
    : [...(decisions?.keys() ?? [])].reduce((a, b) => Math.max(a, b), question);
  // A start clears the page's answer, so it waits for an event if the broker may have forgotten the task.
  let hasStarted = seen === 0 && decisions === undefined;
  let isFirst = true;
  if (hasStarted) yield reply.start();

  for await (const event of tasks.events(taskId, signal)) {
    if (!hasStarted && isFirst && event.kind === 'end' && event.incomplete) {
      // The page has the only copy of the text.
      if (!hasEnded) yield [{ type: 'error', errorText: NOT_STORED }];
      return;
    }
    isFirst = false;
    const isApproval = asksForApproval(event) && (await tasks.isAnswerer(taskId, event));
    const chunks = reply.add(event, isApproval);
    let isLast = event.kind === 'end';
    if (isApproval) {
      const decision = decisions?.get(event.number);
      if (decision !== undefined)
        await tasks.answer(taskId, event.number, answerFor(decision, event.schema), user);
      else isLast = await tasks.isOpen(taskId, event.number);
      if (!isLast && event.kind === 'subtaskQuestion')
        chunks.push(...reply.decide(event.number, await tasks.decisionOn(event, signal)));
    }
    // The decision on the task's own approval is a later event.
    const hasCaughtUp = event.number >= seen && !(isApproval && event.kind === 'question');
    if (hasStarted) yield chunks;
    else if (isLast || hasCaughtUp) yield reply.start();
    hasStarted ||= hasCaughtUp;
    if (isLast) break;
  }
  yield reply.finish();
}

/** Applies the events of a turn to a reply that no page gets, up to the end or to the event that `isLast` accepts. */
export async function readReply(
  tasks: ChatTasks,
  taskId: string,
  reply: Reply,
  signal: AbortSignal,
  isLast: (event: StreamEvent) => boolean = () => false,
): Promise<void> {
  for await (const event of tasks.events(taskId, signal)) {
    if (isLast(event)) return;
    const isApproval = asksForApproval(event) && (await tasks.isAnswerer(taskId, event));
    reply.add(event, isApproval);
    if (isApproval && event.kind === 'subtaskQuestion')
      reply.decide(event.number, await tasks.decisionOn(event, signal));
  }
}

function asksForApproval(event: StreamEvent): event is QuestionEvent | SubtaskQuestionEvent {
  const isQuestion = event.kind === 'question' || event.kind === 'subtaskQuestion';
  return isQuestion && toolCallIn(event.content) !== undefined;
}
