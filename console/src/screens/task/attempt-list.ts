import type { Task } from '../../api/types.ts';
import type { Transcript } from './transcript.ts';

/** What is known about one attempt of a task. */
export interface Attempt {
  readonly attempt: number;
  readonly state: Task['state'];
  readonly executor?: string | undefined;
  readonly at?: string | undefined;
  readonly error?: string | undefined;
  readonly stack?: string | undefined;
}

/** The failed attempts of a task, and then its current or last attempt unless that has failed. */
export function attemptsOf(task: Task, starts: Transcript['starts']): Attempt[] {
  const { state, attempts = 0, failures = [] } = task;
  const failed = failures.map((failure): Attempt => ({ ...failure, state: 'failed' }));
  const cause = task.wait?.cause;
  const isHeld = state === 'running' || state === 'suspended' || cause === 'sleep' || cause === 'subtasks';
  const attempt = isHeld ? attempts + 1 : attempts;
  if (attempt === 0 || (!isHeld && state !== 'succeeded' && failed.at(-1)?.attempt === attempt))
    return failed;
  if (!isHeld && (state === 'queued' || state === 'delayed')) return failed;
  const start = starts.findLast((each) => each.attempt === attempt);
  const executor = task.executor ?? start?.executor;
  const at = task.finishedAt ?? task.startedAt ?? start?.at;
  return [...failed, { attempt, state, executor, at, error: task.error, stack: task.deadLetter?.stack }];
}
