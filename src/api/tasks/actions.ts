import type { Caller } from '../../auth/access-control.ts';
import type { Sender } from '../../core/answerers.ts';
import { mayAnswer, throughRoot } from '../../core/answerers.ts';
import { HubError } from '../../std/errors.ts';
import type { TaskView } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { WaitCause } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { hasOpenQuestion, isUnfinished } from '../../wire/native/tasks/task-state.ts';
import { senderOf } from './answers.ts';
import type { KnownTask } from './rerun.ts';
import { rerunnableTask, rerunRefusal } from './rerun.ts';
import { runRefusal } from './run-schedule.ts';
import { mayChangeTask, standingOf } from './task-access.ts';

/** What can be done with a task. */
export type TaskAction = 'cancel' | 'answer' | 'wake' | 'rerun' | 'run';

/** What the caller may do with a task that it has read, as far as the task's state allows it. */
export function taskActions(caller: Caller, known: KnownTask): TaskAction[] {
  const permissions = caller.currentPermissions();
  const qualify = (name: string): string => caller.names.qualify(name, 'mailbox');
  const { task: view } = known;
  if (view && isUnfinished(view)) {
    const names = { mailbox: qualify(view.mailbox), requester: qualify(view.requester) };
    if (!mayChangeTask(permissions, names)) return [];
    const changes = possibleChanges(known, senderOf(caller, standingOf(permissions, names)));
    const mayRun = view.repeat && !view.unfinishedRun && !runRefusal(permissions, names.mailbox, view.type);
    return mayRun ? [...changes, 'run'] : changes;
  }
  const task = rerunnableTask(known);
  return task instanceof HubError || rerunRefusal(caller, task) ? [] : ['rerun'];
}

/** The actions that the state of an unfinished task allows this principal; none for an ended task. */
export function possibleChanges({ task: view }: KnownTask, principal: Sender): TaskAction[] {
  if (!view || !isUnfinished(view)) return [];
  const actions: TaskAction[] = ['cancel'];
  if (hasOpenQuestion(view) && mayAnswerAny(view, principal)) actions.push('answer');
  if ((view.waitsFor === WaitCause.SLEEP || view.hold) && !principal.lacksManage) actions.push('wake');
  return actions;
}

function mayAnswerAny({ question, subtaskQuestions }: TaskView, principal: Sender): boolean {
  const asksItself = question !== undefined || subtaskQuestions.length === 0;
  if (asksItself && mayAnswer(question?.answerers, principal)) return true;
  return subtaskQuestions.some((open) =>
    mayAnswer(open.question?.question?.answerers, throughRoot(principal)),
  );
}
