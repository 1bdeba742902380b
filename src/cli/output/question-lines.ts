import type { TaskRef } from '../../client/index.ts';
import { answerCommand } from '../../client/tasks/task-commands.ts';
import { time } from './format.ts';
import type { AnyQuestion } from './views.ts';
import { payloadText, schemaText } from './views.ts';

/** Describes a question that a reader of `task` has got, and ends with the command that answers it. */
export function questionLines(task: TaskRef, question: AnyQuestion): string[] {
  const { number, content, subtask, schema, timeoutAtMs } = question;
  const whose = subtask ? ` of the sub-task ${subtask.id} in ${subtask.mailbox}` : '';
  return [
    ...(content ? [`Question${whose}: ${payloadText(content)}`] : []),
    ...(schema ? [`The answer must match: ${schemaText(schema)}`] : []),
    ...(question.answerers ? [`Who may answer: ${question.answerers.join(', ')}`] : []),
    ...(timeoutAtMs === undefined ? [] : [`The question times out at ${time(timeoutAtMs)}.`]),
    `To answer: ${answerCommand(task, number)}`,
  ];
}
