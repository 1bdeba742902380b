import { create } from '@bufbuild/protobuf';
import { BROADCAST } from '../../core/mailbox-name.ts';
import { sleep } from '../../std/clock.ts';
import { SendInputRequestSchema, TaskState as NativeState } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Task as NativeTask } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { Message } from '../../wire/gen/compat/a2a_pb.ts';
import type { CallContext } from './context.ts';
import { MAX_RUNS, runId } from './names.ts';
import { contentOf } from './parts.ts';
import { inputIdOf } from './stored-message.ts';
import { readRun, unless, viewRun } from './task-reader.ts';
import { isInterrupted } from './updates.ts';

/** How often, and for how long, a message waits for a task that has asked for input but is not suspended yet. */
const POLL_MS = 20;
const MAX_POLLS = 100;

/**
 * Stores a message with a task id: as a new task, as the input for a suspended one, or as another run of a task with the
 * same id. Resolves when the message is durable.
 */
export async function submitTask(context: CallContext, task: NativeTask, message: Message): Promise<void> {
  const { client, random } = context;
  const { id, to } = task;
  const publish = async (run: number | string): Promise<boolean> =>
    !(await client.publishTask({ ...task, id: runId(id, run) }, { checkDuplicate: true })).isDuplicate;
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
    return;
  }
  if (await publish(1)) return client.notices.remember(id, to);
  let last = 1;
  while (last < MAX_RUNS && (await viewRun(client, to, runId(id, last + 1)))) last++;
  if (await answer(context, { ...task, id: runId(id, last) }, message)) return;
  while (last < MAX_RUNS) if (await publish(++last)) return;
  await publish(random.token(8));
}

/** Gives the message to the task as an input. Resolves with false if the task does not wait for one. */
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
  if (run?.view.state !== NativeState.SUSPENDED) return false;
  const input = { mailbox, taskId, inputId: inputIdOf(message, random.token(8)), content: contentOf(task) };
  // Another message may have been faster.
  return (
    (await unless(['precondition'], client.sendInput(create(SendInputRequestSchema, input)))) !== undefined
  );
}

function isSuspending(run: Awaited<ReturnType<typeof readRun>>): boolean {
  return run?.view.state !== NativeState.SUSPENDED && isInterrupted(run?.task.status?.state);
}
