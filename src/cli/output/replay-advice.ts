import { namesBudget } from '../../client/tasks/failures.ts';
import type { TaskRef } from '../../client/index.ts';
import { sourceMailbox } from '../../core/mailbox-name.ts';
import { withoutPartition } from '../../core/placement/rules.ts';
import { HubError } from '../../std/errors.ts';
import type { Task } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { Broker, TaskState } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { isUnfinished } from '../../wire/native/tasks/task-state.ts';
import { commandWith, taskCommand } from '../../client/tasks/task-commands.ts';
import type { Caller } from '../caller.ts';

/** The task of a dead letter; `undefined` if its payload is damaged. */
export async function deadTask(broker: Caller, { mailbox, id }: TaskRef): Promise<Task | undefined> {
  const request = { mailbox: sourceMailbox(mailbox), taskId: id, includeTask: true };
  return (await broker.call(Broker.method.getTask, request)).task?.task;
}

/** Whether the task forbids a replay. The broker sets `no_replay` in every attached sub-task, so there it says nothing. */
export function forbidsReplay({ noReplay, parent }: Task): boolean {
  return noReplay && parent?.detached !== false;
}

/** What to do instead of replaying a sub-task that its root or its parent may still continue; otherwise `undefined`. */
export async function ancestorAdvice(
  broker: Caller,
  task: Task | undefined,
): Promise<{ readonly reason: string; readonly next: string } | undefined> {
  const parent = task?.parent;
  if (!parent || parent.detached) return undefined;
  const ancestors = { root: { mailbox: parent.rootMailbox, id: parent.rootId }, parent };
  for (const [role, { mailbox, id }] of Object.entries(ancestors)) {
    const found = await broker
      .call(Broker.method.getTask, { mailbox, taskId: id, includeTask: true })
      .catch((error: unknown) => {
        if (!(error instanceof HubError) || (error.code !== 'not_found' && error.code !== 'permission'))
          throw error;
      });
    const view = found?.task;
    if (isUnfinished(view))
      return {
        reason: `its ${role} has not ended, and may still handle the failure`,
        next: `to see its ${role}: ${taskCommand('why', { mailbox, id })}`,
      };
    if (view?.state === TaskState.DEAD && !(view.task && forbidsReplay(view.task)))
      return {
        reason: `its ${role} has failed too`,
        next: `to continue both: ${replayCommand({ mailbox, id }, view.task, view.deadError)}`,
      };
  }
  return undefined;
}

/** What can be done about a dead letter, given its {@link deadTask}, unless there is {@link ancestorAdvice}. */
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
  if (forbidsReplay(task))
    return 'a task with no_replay is never replayed: an A2A task never leaves a terminal state; send it again as a new task';
  const goal = hasSteps ? 'to continue after its finished steps' : 'to try again';
  const alone = task.parent?.detached === false ? ', without its parent' : '';
  const budget = task.budget > 0n && namesBudget(deadError) ? ` with a budget above ${task.budget}` : '';
  return `${goal}${budget}${alone}: ${replayCommand({ mailbox, id }, task, deadError)}`;
}

function replayCommand({ mailbox, id }: TaskRef, task: Task | undefined, deadError: string): string {
  const hasBudget = task !== undefined && (task.budget > 0n || task.parent?.detached === false);
  const command =
    hasBudget && namesBudget(deadError) ? 'agenthub dead replay --budget <total>' : 'agenthub dead replay';
  return commandWith(command, withoutPartition(sourceMailbox(mailbox)), id);
}
