/** Checks when and to whom a task with steps is delivered. */
import type { Run, StepTask } from '../../traffic/steps/step-task.ts';
import type { ClientEnvironment } from '../../traffic/client.ts';
import type { Grant } from '../grants.ts';

/** How many times `max_attempts` a task may fail in all. */
const TOTAL_FACTOR = 20;

/** Checks a lease from the current owner. A replaced owner may deliver a task from an outdated state. */
export function checkLease({ clock, ledger }: ClientEnvironment, task: StepTask, grant: Grant): void {
  checkAttempts(task, grant.attempt - 1, 'continues');
  const { event } = task.events[task.lastActive - 1] ?? {};
  // The event has its time in whole milliseconds.
  const earlyMs = event?.case === 'wait' ? Number(event.value.untilMs) - clock.now() - ledger.skewMs - 1 : 0;
  task.check(earlyMs <= 0, `is delivered ${earlyMs} ms before the end of its sleep`);
  task.finishedBefore.set(grant.lease, [...task.finished]);
}

/** Call before a run executes a step. */
export function checkIsUnfinished(task: StepTask, { name, delivered }: Run, step: string): void {
  const isFinished = task.finishedBefore.get(delivered.lease)?.includes(step) === true;
  task.check(!isFinished, `the finished step ${step} runs again in ${name}`);
}

/** Checks what happens after so many failed attempts. Only those since the last finished step count. */
export function checkAttempts(
  task: StepTask,
  attempts: number,
  outcome: 'continues' | 'is a dead letter',
): void {
  const max = task.plan.fields.maxAttempts;
  const recent = attempts - task.attemptsAtProgress;
  const isExhausted = recent >= max || attempts >= TOTAL_FACTOR * max;
  const problem = `${outcome} after ${recent} of ${max} attempts since its last finished step`;
  task.check(isExhausted === (outcome === 'is a dead letter'), problem);
}
