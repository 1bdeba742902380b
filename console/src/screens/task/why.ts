import type { Task, WaitCause } from '../../api/types.ts';
import { dateTime, duration, number, plural } from '../../format.ts';

/** What a task waits for, in a few words. */
export const CAUSE_LABELS: Readonly<Record<WaitCause, string>> = {
  unknown: '',
  turn: 'waits for its turn',
  delay: 'starts later',
  backoff: 'waits for a retry',
  'no-worker': 'has no worker',
  type: 'has no worker for its type',
  credit: 'waits for a free worker',
  work: 'is running',
  log: 'waits for space in the log',
  owner: 'waits for its shard',
  ending: 'is ending',
  throttle: 'is throttled',
  suspect: 'may have crashed workers',
  input: 'waits for an answer',
  'serial-key': 'waits for its serial key',
  paused: 'is in a paused mailbox',
  subtasks: 'waits for sub-tasks',
  sleep: 'sleeps',
  'old-workers': 'has no worker that supports its journal',
  'step-cost': 'waits for a cost limit',
  outage: 'waits for an unavailable service',
  held: 'is held',
};

/** The broker stops counting the tasks ahead at this number. */
const MAX_AHEAD = 100_000;

type Wait = NonNullable<Task['wait']>;

/** Says what a task waits for or how it has ended, and what would help. `now` is in Unix milliseconds. */
export function explain(task: Task, now: number): string {
  const { wait } = task;
  if (!wait) return explainOutcome(task);
  const last = wait.chain?.at(-1);
  if (wait.cycle)
    return 'The task can never end, because it waits for tasks that wait for each other. Cancel one of them.';
  if (task.subtaskQuestions && wait.cause !== 'input')
    return 'A sub-task waits for the answer to its question.';
  if (last)
    return `The task waits for a task in ${last.mailbox}, which ${CAUSE_LABELS[last.cause] || 'has not ended'}.`;
  const setAside = wait.setAside
    ? ` Set aside, because other workers have completed the tasks that failed there: ${wait.setAside.join(', ')}.`
    : '';
  return explainWait(task, wait, now) + setAside;
}

function explainWait(task: Task, wait: Wait, now: number): string {
  const { mailbox, attempts = 0, maxAttempts, executor = 'A worker', startedAt } = task;
  const until = wait.until ? duration(Date.parse(wait.until) - now) : 'a moment';
  // The limit of a task with steps counts only the attempts since its last finished step.
  const limit = maxAttempts && !task.hasSteps ? ` of ${maxAttempts}` : '';
  const attempt = (count: number): string => `${count}${limit}`;
  const position = positionOf(wait);
  const throttledKey =
    wait.throttledKey === undefined
      ? undefined
      : `${wait.throttledKey ? `fairness key "${wait.throttledKey}"` : 'empty fairness key'} in`;
  switch (wait.cause) {
    case 'turn':
      return `The task is queued in ${mailbox}. ${position}`;
    case 'delay':
      return task.schedule
        ? explainSchedule(task, until)
        : `The publisher has delayed the task. It is delivered in ${until}.`;
    case 'backoff':
      return attempts === 0
        ? `A worker has postponed the task. It is delivered again in ${until}.`
        : `Attempt ${attempt(attempts)} has failed. The next one starts in ${until}.`;
    case 'no-worker':
      return `No worker is attached to ${mailbox}. Start one.`;
    case 'type':
      return `No worker of ${mailbox} accepts tasks ${task.type === undefined ? 'without a type' : `of the type ${task.type}`}. Start one that does.`;
    case 'credit':
      return wait.avoided
        ? `The task waits for a busy worker, because ${avoidanceReason(task, wait)}. ${position}${avoidanceBound(wait, now)}`
        : `All workers of ${mailbox} are busy; more workers would help. ${position}`;
    case 'paused':
      return `The mailbox ${mailbox} is paused. ${position}`;
    case 'throttle':
      return `The ${throttledKey ?? 'mailbox'} ${mailbox} is throttled: its next task starts ${wait.until ? `in ${until}` : 'when the limit has room, or is raised above 0'}. ${position}`;
    case 'serial-key':
      return wait.blockedBy === undefined
        ? 'The serial key of the task is busy, because the handler of an aborted task may still be running, or a task that you may not read has not ended.'
        : 'The serial key of the task is busy, because an earlier task has not ended.';
    case 'work':
      return wait.holderGone
        ? `The task is leased to ${executor}, which is disconnected. Unless the worker reconnects in time, the task is delivered again, or fails if that was its last attempt.`
        : `${executor} is running attempt ${attempt(attempts + 1)}${startedAt ? `, for ${duration(now - Date.parse(startedAt))} so far` : ''}.`;
    case 'subtasks':
      return 'The task waits for its sub-tasks.';
    case 'input':
      return `The task waits for ${task.question?.inputName === undefined ? 'the answer to its question' : `the input ${task.question.inputName}`}${wait.until ? `, for at most ${until}` : ''}.`;
    case 'sleep':
      return `The task sleeps, and needs no worker. It continues in ${until}.`;
    case 'old-workers':
      return `The task has steps, but the workers of ${mailbox} use an SDK that is too old for its journal. Upgrade them.`;
    case 'step-cost':
      return `A step of the task waits until a cost limit of ${throttledKey ? `the ${throttledKey} ` : ''}${mailbox} has room for its estimate.`;
    case 'outage':
      return wait.error
        ? `A service is unavailable, so the task is postponed: ${wait.error}`
        : `Other tasks of ${mailbox} have found a service unavailable. Few tasks start until it works again. ${position}`;
    case 'held':
      return `The task waits for its next trial run${wait.until ? `, in ${until} or when a worker starts` : ''}.`;
    case 'suspect':
      return 'Two workers have crashed while they ran the task. It waits for a worker that has no other suspect task.';
    case 'log':
      return 'The log is almost full. Nothing is delivered until running tasks end, or the log gets more space.';
    case 'owner':
      return 'The shard of the task delivers nothing now: a broker is taking it over, draining, waiting for its log, or moving the task to another shard.';
    case 'ending':
      return 'The task has just ended, and its outcome is being written to the log.';
    default:
      return `The task is ${task.state}.`;
  }
}

function explainSchedule({ unfinishedRun, skippedSince }: Task, until: string): string {
  const cause = unfinishedRun
    ? `its scheduled task ${unfinishedRun} has not ended`
    : 'its serial key is busy';
  if (skippedSince)
    return `The schedule has skipped every occurrence since ${dateTime(skippedSince)}, because ${cause}.`;
  return unfinishedRun
    ? `The task is a schedule. Its next occurrence is in ${until}, and is skipped unless its scheduled task ${unfinishedRun} has ended by then.`
    : `The task is a schedule. Its next occurrence is in ${until}.`;
}

function avoidanceReason(task: Task, { awaitsTrial, setAside = [], avoided = 0 }: Wait): string {
  const { mailbox, hasSteps, attempts = 0, maxAttempts = Infinity } = task;
  const free = `the free workers of ${mailbox}`;
  if (awaitsTrial || setAside.length >= avoided) return `${free} are set aside`;
  const failed = `${free} have failed or have not completed a task yet`;
  if (hasSteps) return `its next try may be its last, and ${failed}`;
  // A task with more attempts avoids only workers that are set aside, which the caller may not be allowed to see.
  return attempts + 1 < maxAttempts ? failed : `it has one attempt left, and ${failed}`;
}

function avoidanceBound({ awaitsTrial, avoidedUntil }: Wait, now: number): string {
  if (awaitsTrial)
    return ' It has failed on them and has one attempt left, so the wait has no time limit. The wait ends when one of them completes any new task, or restarts.';
  return avoidedUntil
    ? ` A free worker may get it in ${duration(Date.parse(avoidedUntil) - now)}. That time can restart if another task starts first.`
    : '';
}

function positionOf({ ahead = 0 }: Wait): string {
  if (ahead === 0) return 'The task is next.';
  return ahead < MAX_AHEAD
    ? `${plural(ahead, 'task')} ${ahead === 1 ? 'is' : 'are'} ahead of it.`
    : `${number(ahead)} or more tasks are ahead of it.`;
}

function explainOutcome({ state, attempts = 0, executor, deadLetter, error, parent }: Task): string {
  // `SubtaskRemedy` has the advice for a sub-task.
  const isSpent = error?.includes('(task.budget)') && (!parent || parent.detached);
  const remedy = isSpent ? ' To continue, replay it with a higher budget.' : '';
  const kept = deadLetter ? ` It is kept as a dead letter.${remedy}` : '';
  switch (state) {
    case 'succeeded':
      return `${executor ?? 'A worker'} has completed the task${attempts > 1 ? ` in attempt ${attempts}` : ''}.`;
    case 'failed':
      return `The task has failed${attempts > 0 ? ` after ${plural(attempts, 'attempt')}` : ''}.${kept}`;
    case 'cancelled':
      return 'The task was cancelled.';
    case 'expired':
      return `The task has expired: its deadline or its retention has passed.${kept}`;
    case 'delivered':
      return 'The task was delivered to a listener, which reports no result.';
    case 'finished':
      return 'The task has ended. The broker no longer knows its outcome.';
    default:
      return `The task is ${state}.`;
  }
}
