import { hash } from 'node:crypto';
import type { OpenQuestion, Payload, TaskInfo } from '../../../client/index.ts';
import { stringifyJson } from '../../../client/values/json.ts';
import { REQUESTER_OR_MANAGER } from '../../../core/answerers.ts';
import type { TaskName } from '../../../core/task-name.ts';
import type { Clock } from '../../../std/clock.ts';
import { HubError } from '../../../std/errors.ts';
import { Broker } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { BrokerClient } from '../broker-client.ts';

/** Timeout for finding a question among a task's events. Without it, a wrong number would wait for that event. */
const SEARCH_MS = 5000;

/** Answers a question of the task or of a descendant. Returns the `input` for the wait that follows. */
export async function sendAnswer(
  broker: BrokerClient,
  { mailbox, id }: TaskName,
  answer: Payload,
  question: number | undefined,
): Promise<number> {
  const { number } = await broker.answer({ mailbox, id }, answer, {
    id: inputIdOf(question, answer),
    question,
  });
  // The answer to a descendant has the number of its question, and leaves an earlier question of the task open.
  return number === question ? 0 : number;
}

/** Whether the caller may answer a question. Only the broker knows the caller's name, groups and permissions. */
export async function isAnswerer(
  broker: BrokerClient,
  { mailbox, id }: TaskName,
  { answerers = [] }: Pick<OpenQuestion, 'answerers'>,
): Promise<boolean> {
  const request = {
    mailbox,
    taskId: id,
    answerers: answerers.length > 0 ? [...answerers] : ['*'],
    includeHistory: true,
  };
  return (await broker.call(Broker.method.getTask, request)).isAnswerer;
}

/** The questions that a task shows: its own, and those of its descendants. */
export function shownQuestions(info: TaskInfo | undefined): OpenQuestion[] {
  return [...(info?.question ? [info.question] : []), ...(info?.subtaskQuestions ?? [])];
}

/**
 * The question with this number, which may be closed. Without a number: the question that an answer would go to.
 *
 * @throws HubError if there is no such question, or if the caller may not read the question.
 */
export async function findQuestion(
  broker: BrokerClient,
  clock: Clock,
  { mailbox, id }: TaskName,
  number: number | undefined,
): Promise<OpenQuestion> {
  const info = await broker.getTask({ mailbox, id });
  const shown = shownQuestions(info);
  const question =
    number === undefined
      ? (info?.question ?? (shown.length === 1 ? shown[0] : undefined))
      : (shown.find((each) => each.number === number && each.content) ??
        (await search(broker, clock, { mailbox, id }, number)));
  if (question?.content) return question;
  // A caller that may answer nothing does not see the questions of descendants.
  if (question ?? (info && !(await isAnswerer(broker, { mailbox, id }, { answerers: REQUESTER_OR_MANAGER }))))
    throw unreadableQuestion({ mailbox, id });
  throw new HubError(
    'precondition',
    `task ${id} does not wait for this answer; get_result returns its next question with the number`,
  );
}

/** The error for a caller that may see a task, but not its question. */
export function unreadableQuestion({ mailbox, id }: TaskName): HubError {
  const message = `you may not read or answer the questions of task ${id}; that needs the permission manage on ${mailbox}`;
  return new HubError('permission', message);
}

async function search(
  broker: BrokerClient,
  clock: Clock,
  task: TaskName,
  number: number,
): Promise<OpenQuestion | undefined> {
  const timeout = new AbortController();
  const timer = clock.after(SEARCH_MS, () => timeout.abort());
  try {
    for await (const event of broker.events(task, { signal: timeout.signal })) {
      if (event.kind === 'end' || event.number > number) break;
      if (event.number === number)
        return event.kind === 'question' || event.kind === 'subtaskQuestion' ? event : undefined;
    }
  } catch (error) {
    if (!timeout.signal.aborted) throw error;
  } finally {
    timer.cancel();
  }
  return undefined;
}

/** A repeated call has the same id, so it waits for the result again. Without the question, a repetition is not known. */
function inputIdOf(question: number | undefined, answer: unknown): string | undefined {
  return question === undefined
    ? undefined
    : `mcp-${question}-${hash('sha256', stringifyJson(answer, 'answer')).slice(0, 16)}`;
}
