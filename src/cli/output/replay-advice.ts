import { namesBudget } from '../../client/tasks/failures.ts';
import type { TaskRef } from '../../client/index.ts';
import { sourceMailbox } from '../../core/mailbox-name.ts';
import { withoutPartition } from '../../core/placement/rules.ts';
import type { Task } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { Broker } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { commandWith, taskCommand } from '../../client/tasks/task-commands.ts';
import type { Caller } from '../caller.ts';

/** All reasons why the broker does not replay a dead letter. */
export const REPLAY_REFUSALS =
  'a sub-task that is not detached, a task with no_replay such as an A2A task, and a task with 65,535 deliveries are never replayed; agenthub task why explains each one';

/** The task of a dead letter; `undefined` if its payload is damaged. */
export async function deadTask(broker: Caller, { mailbox, id }: TaskRef): Promise<Task | undefined> {
  const request = { mailbox: sourceMailbox(mailbox), taskId: id, includeTask: true };
  return (await broker.call(Broker.method.getTask, request)).task?.task;
}

/** Why the dead letter of this task is never replayed, and what to do instead; `undefined` if it may be replayed. */
export function replayRefusal({ noReplay, parent }: Task): string | undefined {
  if (!noReplay) return undefined;
  if (!parent || parent.detached)
    return 'a task with no_replay is never replayed: an A2A task never leaves a terminal state; send it again as a new task';
  const root = taskCommand('why', { mailbox: parent.rootMailbox, id: parent.rootId });
  return `a sub-task is never replayed, because its parent has received the failure; continue with the root of its tree: ${root}`;
}

/** What can be done about a dead letter, given its {@link deadTask}. */
export function replayAdvice(
  {
    mailbox,
    id,
    hasSteps,
    deadError = '',
  }: TaskRef & { readonly hasSteps?: boolean; readonly deadError?: string },
  task: Task | undefined,
  rerunId = '',
): string {
  if (rerunId !== '')
    return `it was run again, so a replay may do its work twice; see the new task: ${taskCommand('why', { mailbox: withoutPartition(sourceMailbox(mailbox)), id: rerunId })}`;
  if (!task)
    return 'a replay would fail again, because its payload is damaged; restore a backup, or publish it again';
  const isSpent = task.budget > 0n && namesBudget(deadError);
  const goal = hasSteps ? 'to continue after its finished steps' : 'to try again';
  const command = isSpent ? 'agenthub dead replay --budget <total>' : 'agenthub dead replay';
  return (
    replayRefusal(task) ??
    `${goal}${isSpent ? ` with a budget above ${task.budget}` : ''}: ${commandWith(command, withoutPartition(sourceMailbox(mailbox)), id)}`
  );
}
