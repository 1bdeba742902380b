/** The limits on the waits and the inputs of one task. Pure. */
import type { JournalSummary } from '../../../core/shard/journal-summary.ts';
import type { TaskStream } from '../../../core/shard/task-streams.ts';
import type { TaskWait } from '../../../core/shard/task-waits.ts';
import { waitBytes } from '../../../core/shard/task-waits.ts';
import { limitReached } from '../../../std/errors.ts';
import type { StreamLimits } from './stream-limits.ts';

// The summary of a task lists its early inputs and its waits, and is written with each step.
const MAX_EARLY_INPUTS = 100;
const MAX_WAIT_BYTES = 384 * 1024;

/** @throws HubError `exhausted` if the task has had all the inputs that the configuration allows. */
export function checkInputCount(stream: TaskStream | undefined, { inputsPerTask }: StreamLimits): void {
  if ((stream?.inputCount ?? 0) >= inputsPerTask)
    throw limitReached('limits.inputsPerTask', `a task may ask at most ${inputsPerTask} questions`);
}

/** @throws HubError `exhausted` if the task can't hold another early input. */
export function checkEarlyInputRoom({ earlyInputs }: JournalSummary): void {
  if (earlyInputs.length >= MAX_EARLY_INPUTS)
    throw limitReached(
      'limits.inputsPerTask',
      `the task has not taken ${MAX_EARLY_INPUTS} earlier inputs yet`,
    );
}

/** @throws HubError `exhausted` if a task can't have these waits at once. */
export function checkWaitBytes(waits: readonly TaskWait[]): void {
  if (waitBytes(waits) <= MAX_WAIT_BYTES) return;
  const advice = 'cancel the waits that have lost a race, or split the work into sub-tasks';
  throw limitReached('limits.journalBytes', `a task can't have ${waits.length} waits at once; ${advice}`);
}
