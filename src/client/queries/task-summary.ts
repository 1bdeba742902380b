import { unescapeUnicode } from '../../std/json-escapes.ts';
import type { Content } from '../values/content.ts';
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
  paused: 'its mailbox is paused',
  suspect: 'suspected of crashing workers',
  input: 'waiting for input',
  'serial-key': 'its serial key is busy',
  subtasks: 'waiting for sub-tasks',
  sleep: 'sleeping',
  'old-workers': 'its workers are too old for steps',
  'step-cost': 'a step waits for a cost limit',
  held: 'held',
  outage: 'a service is unavailable',
};

/** Maximum length of a reason in a list. Errors of models may quote pages of their input. */
const MAX_REASON_CHARS = 200;

/** A short description of why a task waits or was dead-lettered; empty if it is running. */
export function reasonOf({
  waitsFor,
  deadReason,
  deadError,
  repeat,
  notBeforeMs,
  question,
  hold,
}: TaskInfo): string {
  if (repeat)
    return `repeats ${repeat.cron} ${repeat.timeZone}, next ${new Date(notBeforeMs ?? 0).toISOString()}`;
  if (hold) return clipped([WAIT_REASONS.held, hold.reason]);
  const until = (ms: number | undefined): string => (ms ? ` until ${new Date(ms).toISOString()}` : '');
  if (question)
    return clipped([WAIT_REASONS.input + until(question.timeoutAtMs), summaryOf(question.content)]);
  if (waitsFor === 'sleep') return WAIT_REASONS.sleep + until(notBeforeMs);
  return waitsFor ? WAIT_REASONS[waitsFor] : clipped([deadReason, deadError]);
}

function summaryOf(content: Content | undefined): string {
  if (content === undefined) return '';
  if (content.kind === 'bytes') return `${content.payload.length} bytes`;
  return content.kind === 'json' ? unescapeUnicode(content.text()) : content.text();
}

function clipped(parts: readonly string[]): string {
  const reason = parts.filter(Boolean).join(': ');
  return reason.length > MAX_REASON_CHARS ? `${reason.slice(0, MAX_REASON_CHARS)}…` : reason;
}

/** Filters out the results that wait in reply mailboxes, which a list of tasks should not show. */
export async function* withoutResults(tasks: AsyncIterable<TaskInfo>): AsyncGenerator<TaskInfo, undefined> {
  for await (const task of tasks) if (!task.mailbox.startsWith('reply:')) yield task;
}
