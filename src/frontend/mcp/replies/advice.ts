/** What the model is told to do about an open question. */
import { answerCommand } from '../../../client/tasks/task-commands.ts';
import type { TaskName } from '../../../core/task-name.ts';
import { printableJson } from '../../../std/terminal.ts';

/** A call of a tool, with exact arguments on one line. */
export function callOf(tool: 'get_result' | 'answer_question', args: object): string {
  return `${tool} with ${printableJson(JSON.stringify(args))}`;
}

/** The call that waits for a task again. */
export function getResult({ id, mailbox }: TaskName): string {
  return callOf('get_result', { task_id: id, agent: mailbox });
}

/** How a person answers a question without a form. */
export function personAdvice(task: TaskName, question: number): string {
  return `A person answers in AgentHub's console, or with this command, which you must not run yourself: ${answerCommand(task, question)}`;
}

/** The lines about an approval that gets no form. */
export function approvalAdvice(task: TaskName, question: number): string[] {
  return [
    `Question ${question} is an approval, which only a person may answer. Show it to the user in full.`,
    personAdvice(task, question),
    `Afterwards, call ${getResult(task)}.`,
  ];
}
