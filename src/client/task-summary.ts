import type { TaskCause, TaskInfo } from './task-query.ts';

const WAIT_REASONS: Readonly<Record<TaskCause, string>> = {
  unknown: '',
  turn: 'waiting in the queue',
  delay: 'delayed by its publisher',
  backoff: 'waiting for a retry',
  'no-worker': 'no workers',
  type: 'no worker accepts its type',
  credit: 'all workers are busy',
  work: '',
  log: 'the log is almost full',
  owner: 'the broker is not ready',
  ending: '',
  throttle: 'throttled',
  suspect: 'suspected of crashing workers',
};

/** Maximum length of a reason in a list. Errors of models may quote pages of their input. */
const MAX_REASON_CHARS = 200;

/** A short description of why a task waits or was dead-lettered; empty if it is running. */
export function reasonOf({ waitsFor, deadReason, deadError, repeat, notBeforeMs }: TaskInfo): string {
  if (repeat)
    return `repeats ${repeat.cron} ${repeat.timeZone}, next ${new Date(notBeforeMs ?? 0).toISOString()}`;
  if (waitsFor) return WAIT_REASONS[waitsFor];
  const reason = [deadReason, deadError].filter(Boolean).join(': ');
  return reason.length > MAX_REASON_CHARS ? `${reason.slice(0, MAX_REASON_CHARS)}…` : reason;
}

/** Filters out the results that wait in reply mailboxes, which a list of tasks should not show. */
export async function* withoutResults(tasks: AsyncIterable<TaskInfo>): AsyncGenerator<TaskInfo, undefined> {
  for await (const task of tasks) if (!task.mailbox.startsWith('reply:')) yield task;
}
