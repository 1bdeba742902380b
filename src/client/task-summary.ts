import type { TaskCause, TaskInfo } from './task-query.ts';

const WAITS: Readonly<Record<TaskCause, string>> = {
  unknown: '',
  turn: 'it is in line',
  delay: 'delayed by its publisher',
  backoff: 'tried again later',
  'no-worker': 'nobody works on it',
  type: 'no worker takes its type',
  credit: 'all workers are busy',
  work: '',
  log: 'the log is almost full',
  owner: 'the broker is not ready',
  ending: '',
  throttle: 'throttled',
  suspect: 'its last workers have died',
};

/** Longest reason in a list. Errors of models may quote pages of their input. */
const REASON = 200;

/** In a few words, why a task waits or was given up; empty if it runs. */
export function whyOf({ waitsFor, deadReason, deadError, repeat, notBeforeMs }: TaskInfo): string {
  if (repeat)
    return `repeats ${repeat.cron} ${repeat.timeZone}, next ${new Date(notBeforeMs ?? 0).toISOString()}`;
  if (waitsFor) return WAITS[waitsFor];
  const reason = [deadReason, deadError].filter(Boolean).join(': ');
  return reason.length > REASON ? `${reason.slice(0, REASON)}…` : reason;
}

/** Leaves out results that wait in reply mailboxes, because people look for tasks. */
export async function* withoutResults(tasks: AsyncIterable<TaskInfo>): AsyncGenerator<TaskInfo, undefined> {
  for await (const task of tasks) if (!task.mailbox.startsWith('reply:')) yield task;
}
