/** Finds the question that an earlier run has asked about a tool call. */
import type { Job } from '../job/job.ts';
import { outerOf } from '../steps/step-ids.ts';
import { Content } from '../values/content.ts';
import type { ApprovalRequest } from './approvers.ts';
import { isObject } from './stored-values.ts';

/** With this question and these answerers, `ask` gets the recorded wait. */
export interface RecordedQuestion {
  readonly question: unknown;
  readonly answerers: readonly string[];
  /** Undefined while the question is open. */
  readonly answer: Content | undefined;
  /** The event number of the question's end. */
  readonly number: number | undefined;
}

/** Reads the answer to an approval. */
export function decisionOf(answer: unknown): { approved: boolean; reason: string } {
  const { approved, reason } = isObject(answer) ? answer : { approved: answer, reason: '' };
  return { approved: approved === true, reason: typeof reason === 'string' ? reason : '' };
}

/** Whether the question has an answer that refuses the call. */
export function isRefusal(question: RecordedQuestion | undefined): boolean {
  return question?.answer !== undefined && !decisionOf(question.answer.json()).approved;
}

/** The id of the wait depends on this value, including the order of its fields. */
export function questionOf({ tool, toolCallId, arguments: input }: ApprovalRequest): object {
  return { type: 'tool-approval', tool, toolCallId, arguments: input };
}

/** The last question about the call in the caller's scope. A changed schema may have given the call other arguments. */
export function recordedQuestion(job: Job, call: ApprovalRequest): RecordedQuestion | undefined {
  const { waits } = job.currentRun.journal;
  const start = JSON.stringify(questionOf({ ...call, arguments: undefined })).slice(0, -1);
  for (const id of [...waits.ids].reverse()) {
    const { opened, ended, number } = waits.get(id)!;
    const question = new Content(opened.question);
    if (question.kind !== 'json' || !question.text().startsWith(start) || outerOf(id) !== job.scope.id)
      continue;
    const input = waits.inputs.get(ended?.inputNumbers[0] ?? 0);
    return { question, answerers: opened.answerers, answer: input && new Content(input.content), number };
  }
  return undefined;
}
