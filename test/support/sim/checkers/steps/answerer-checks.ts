/** Checks that only the answerers of a wait end it. */
import type { Input } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { StepTask } from '../../traffic/steps/step-task.ts';

export const ANSWERERS = ['group:clerks', '!token:requester'];
export const CLERK = { name: 'token:clerk', groups: ['clerks'] };
export const STRANGERS = [
  { name: 'token:customer', groups: [] },
  { name: 'token:requester', groups: ['clerks'] },
];

/** Checks an input that a wait has taken. */
export function checkSender(task: StepTask, input: Input | undefined): void {
  if (!task.plan.hasAnswerers) return;
  task.check(
    input?.answeredBy === CLERK.name,
    `takes an input of "${input?.answeredBy}", who is no answerer`,
  );
}
