import { create } from '@bufbuild/protobuf';
import { BROADCAST } from '../../../core/mailbox-name.ts';
import { asksForNumber, withNumberAdvice } from '../../../core/question-number.ts';
import { sleep } from '../../../std/clock.ts';
import { invalid, toHubError, unless } from '../../../std/errors.ts';
import { isQuestionNumber, NUMBER_ADVICE, QUESTION_KEY } from '../../../wire/a2a/questions.ts';
import { SendInputRequestSchema } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Task as NativeTask } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { Message } from '../../../wire/gen/compat/a2a_pb.ts';
import type { CallContext } from '../context.ts';
import { MAX_RUNS, runId } from '../names.ts';
import { contentOf } from '../mapping/parts.ts';
import { questionOf } from '../mapping/task-fold.ts';
import { inputIdOf } from '../mapping/stored-message.ts';
import { readRun, viewRun, viewRuns } from '../tasks/task-reader.ts';
import { isInterrupted } from '../mapping/updates.ts';

/** How often, and for how long, a message waits for a task that has asked for input but is not suspended yet. */
const POLL_MS = 20;
const MAX_POLLS = 100;

/**
 * Stores a message with a task id: as a new task, as the input for a suspended one, or as another run of a task with the
 * same id. Resolves with the task's agent id when the message is durable.
 */
export async function submitTask(context: CallContext, task: NativeTask, message: Message): Promise<string> {
  const { client, random } = context;
  const { id, to, requester } = task;
  const publish = async (run: number | string): Promise<boolean> => {
    const published = client.publishTask({ ...task, id: runId(id, run) }, { checkDuplicate: true });
    // A conflict means that another user's task has the id.
    return (await unless(['conflict'], published))?.isDuplicate === false;
  };
  if (to === BROADCAST) {
    // A publish can't tell whether the id of a broadcast is in use, and a lookup misses concurrent and hidden tasks.
    const free = client.notices.claim(id);
    try {
      const isRepeat = !free || (await viewRun(client, to, id)) !== undefined;
      await publish(isRepeat ? random.token(8) : 1);
    } catch (error) {
      free?.();
      throw error;
    }
    return id;
  }
  const isNew = await publish(1);
  client.notices.remember(id, to);
  if (isNew) return id;
  const runs = await viewRuns(client, to, id);
  const own = runs.filter((run) => run.requester === requester);
  const latest = own.at(-1) ?? runs.at(-1);
  if (latest && (await answer(context, { ...task, id: latest.id }, message)))
    return runs.find((run) => run.requester === latest.requester)!.id;
  for (let number = Math.max(runs.length, 1) + 1; ; number++) {
    const run = number <= MAX_RUNS ? number : random.token(8);
    if (await publish(run)) return own[0]?.id ?? runId(id, run);
  }
}

/**
 * Gives the message to the task as an input. Resolves with false if the task does not wait for one from this sender.
 * Another requester's message in another context is a request whose id collides, and no answer.
 *
 * @throws HubError if the requester may not answer, or if the message may be meant for another question.
 */
async function answer(
  { client, clock, random }: CallContext,
  task: NativeTask,
  message: Message,
): Promise<boolean> {
  const { id: taskId, to: mailbox } = task;
  let run = await readRun(client, mailbox, taskId);
  for (let polls = 0; polls < MAX_POLLS && isSuspending(run); polls++) {
    await sleep(clock, POLL_MS);
    run = await readRun(client, mailbox, taskId);
  }
  const open = run && questionOf(run.view);
  const named = questionNamedIn(message);
  // A late answer that names its question must not start another run.
  if (!run || !(open ?? named)) return false;
  const isRequester = run.view.requester === task.requester;
  if (!isRequester && ![run.task.contextId, ''].includes(task.contextId)) return false;
  // With 0, the broker refuses the answer if the task has had another question.
  const questionNumber = named ?? (open!.question?.schema ? 0 : open!.number);
  const input = {
    mailbox,
    taskId,
    inputId: inputIdOf(message, random.token(8)),
    content: contentOf(task),
    questionNumber,
  };
  try {
    await client.sendInput(create(SendInputRequestSchema, input));
    return true;
  } catch (error) {
    if (questionNumber === 0 && asksForNumber(error)) throw withNumberAdvice(error, NUMBER_ADVICE);
    const { code } = toHubError(error);
    // Another message may have been faster.
    if (code === 'precondition' ? named === undefined : code === 'permission' && !isRequester) return false;
    throw error;
  }
}

function questionNamedIn({ metadata }: Message): number | undefined {
  const number = metadata?.[QUESTION_KEY];
  if (number === undefined || isQuestionNumber(number)) return number;
  throw invalid(`message.metadata.${QUESTION_KEY}`, 'must be the number that came with the question');
}

function isSuspending(run: Awaited<ReturnType<typeof readRun>>): boolean {
  return run !== undefined && !questionOf(run.view) && isInterrupted(run.task.status?.state);
}
