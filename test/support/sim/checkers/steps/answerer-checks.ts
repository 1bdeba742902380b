/** Checks that only the answerers of a wait end it. */
import type { Input } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { StepTask } from '../../traffic/steps/step-task.ts';

const ANSWERERS = ['group:clerks', '!token:requester'];
export const CLERK = { name: 'token:clerk', groups: ['clerks'] };
const STRANGERS = [
  { name: 'token:customer', groups: [] },
  { name: 'token:requester', groups: ['clerks'] },
];

const CUSTOMER = { name: 'token:customer', groups: ['clerks'], lacksManage: true };

/** The answerers of a task's waits. Half of the tasks name none, so only the policy keeps their requester out. */
export function answerersOf({ id, plan }: StepTask): string[] {
  return plan.hasAnswerers && id.charCodeAt(id.length - 1) % 2 === 0 ? ANSWERERS : [];
}

/** The senders that a wait with these answerers must refuse. */
export function strangersTo(answerers: readonly string[]): typeof STRANGERS {
  return answerers.length > 0 ? STRANGERS : [CUSTOMER];
}

/** Checks an input that a wait has taken. */
export function checkSender(task: StepTask, input: Input | undefined): void {
  if (!task.plan.hasAnswerers) return;
  task.check(
    input?.answeredBy === CLERK.name,
    `takes an input of "${input?.answeredBy}", who is no answerer`,
  );
}
