import type { TaskInfo } from '../../../client/queries/task-query.ts';
import { suggestMailbox } from '../../../client/connection/mailbox-hints.ts';
import { shortDuration } from '../../../std/duration.ts';
import type { TaskWait } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { WaitCause } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { causeName } from '../../../wire/native/tasks/task-state.ts';
import { answerCommand, commandWith, taskCommand } from '../../../client/tasks/task-commands.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { count, time } from '../../output/format.ts';
import type { Fields } from '../../output/output.ts';
import { ancestorAdvice, deadTask, replayAdvice } from '../../output/replay-advice.ts';
import { explainSkips, runsView } from '../../output/schedule-views.ts';
import { getTask, noTask } from '../../tasks.ts';
import { taskFields, taskView } from '../../output/views.ts';
import { chainView, explainChain } from '../../output/wait-chain.ts';

/** `agenthub task why` */
export function addTaskWhy(task: Command, cli: Cli): void {
  const command = task
    .command('why')
    .description('Explain what a task is waiting for, or how it ended')
    .argument('<id>', 'id of the task')
    .option('--mailbox <mailbox>', 'its mailbox (default: search all unfinished tasks)')
    .examples(
      ['agenthub task why 7f3a-0', 'any task, at any broker'],
      ['agenthub task why order-17 --mailbox planner -o json', 'as JSON'],
    )
    .action(async (id: string, { mailbox = '' }: { mailbox?: string }) => {
      using broker = cli.caller(command);
      const found =
        (await getTask(broker, { taskId: id, mailbox, explain: true })) ??
        (mailbox === '' ? undefined : await getTask(broker, { taskId: id, mailbox, includeHistory: true }));
      if (found === undefined) throw noTask('why', id, mailbox);
      const { info, wait } = found;
      const now = cli.clock.now();
      const hint = await suggestMailbox(broker, info.mailbox);
      const dead = info.state === 'dead' ? await deadTask(broker, info) : undefined;
      const ancestor = await ancestorAdvice(broker, dead);
      const advice =
        info.state === 'dead'
          ? `; ${ancestor ? `${ancestor.reason}; ${ancestor.next}` : replayAdvice(info, dead, found.view.rerunId)}`
          : '';
      const why = [explainSkips(found.view) ?? explainTask(info, wait, now) + advice, hint]
        .filter(Boolean)
        .join('. ');
      const view = {
        ...taskView(info),
        ...runsView(found.view),
        why,
        ...(wait ? { wait: waitView(wait) } : {}),
      };
      cli.output(command).item(view, { why, ...taskFields(info, now), ...waitFields(info, wait) });
    });
}

/** What a task is waiting for, as JSON. */
export function waitView(wait: TaskWait): object {
  const { broker, ahead, workers, willing, credit, untilMs, heldSinceMs, holderGone, error } = wait;
  return {
    cause: causeName(wait.cause),
    broker,
    ...(heldSinceMs > 0n
      ? { heldSince: time(Number(heldSinceMs)), holderGone }
      : { ahead, workers, willing, credit }),
    ...(wait.blockedBy === '' ? {} : { blockedBy: wait.blockedBy }),
    ...(wait.throttledKey === undefined ? {} : { throttledKey: wait.throttledKey }),
    ...(wait.setAside.length === 0 ? {} : { setAside: wait.setAside }),
    ...(wait.avoided === 0 ? {} : { avoided: wait.avoided }),
    ...(wait.avoidedUntilMs > 0n ? { avoidedUntil: time(Number(wait.avoidedUntilMs)) } : {}),
    ...(wait.awaitsTrial ? { awaitsTrial: true } : {}),
    ...chainView(wait),
    ...(untilMs > 0n ? { until: time(Number(untilMs)) } : {}),
    ...(error === '' ? {} : { error }),
  };
}

function waitFields(info: TaskInfo, wait: TaskWait | undefined): Fields {
  if (wait === undefined) return {};
  const isQueued = wait.heldSinceMs === 0n && wait.cause !== WaitCause.INPUT;
  return {
    shard: `${info.shard} at ${wait.broker}`,
    'blocked by': wait.blockedBy || undefined,
    'tasks ahead': isQueued ? aheadText(wait) : undefined,
    workers: isQueued ? `${wait.workers}, of which ${wait.willing} accept its type` : undefined,
    'set aside':
      wait.setAside.length === 0
        ? undefined
        : `${wait.setAside.join(', ')}, because other workers have completed the tasks that failed there`,
    credit: isQueued ? count(wait.credit) : undefined,
    'last error': wait.error || undefined,
  };
}

/** The broker stops counting the tasks ahead at this number. */
const MAX_AHEAD = 100_000;

function aheadText({ ahead }: TaskWait): string {
  return ahead < MAX_AHEAD ? count(ahead) : `${count(ahead)} or more`;
}

/** The causes that end at `untilMs`. */
const TIMED_CAUSES: readonly WaitCause[] = [WaitCause.DELAY, WaitCause.BACKOFF, WaitCause.SLEEP];

/** Explains the state of a task in a sentence, and what can be done. */
export function explainTask(info: TaskInfo, wait: TaskWait | undefined, now: number): string {
  if (wait === undefined) return explainOutcome(info, now);
  if (info.hold === undefined) return explainWait(info, wait, now);
  // The worker's reason has the next step. Its spaces stay, because two questions may differ only in those.
  const reason =
    info.hold.reason.replace(/[^\S ]+/g, ' ') ||
    'its handler does not repeat its earlier calls; to continue, start a worker that makes the recorded calls (see "Held tasks")';
  return `it is held: ${reason}. For now, ${explainWait(info, wait, now)}`;
}

function explainWait(info: TaskInfo, wait: TaskWait, now: number): string {
  const { state, type } = info;
  const mailbox = wait.mailbox || info.mailbox;
  const [asked] = info.subtaskQuestions;
  if (asked && wait.cause !== WaitCause.INPUT)
    return `its sub-task ${asked.subtask.id} in ${asked.subtask.mailbox} waits for the answer to a question: ${answerCommand({ mailbox, id: info.id }, asked.number)}`;
  if (wait.chain.length > 0) return explainChain(info.id, wait);
  // The limit of a task with steps counts only the attempts since its last finished step.
  const limit = info.hasSteps ? '' : ` of ${info.maxAttempts}`;
  const position = wait.ahead === 0 ? 'it is next' : `tasks ahead of it: ${aheadText(wait)}`;
  const until = shortDuration(Number(wait.untilMs) - now);
  const isTimed = TIMED_CAUSES.includes(wait.cause);
  if (isTimed && !info.repeat && (info.deadlineMs ?? Infinity) <= Number(wait.untilMs))
    return `it is not due for ${until}, but its deadline passes before that, so it will expire`;
  switch (wait.cause) {
    case WaitCause.TURN:
      return `it is queued in ${mailbox}; ${position}`;
    case WaitCause.DELAY:
      return info.repeat
        ? `it repeats; the next run is in ${until}`
        : `its publisher has delayed it; it is delivered in ${until}`;
    case WaitCause.BACKOFF:
      return info.attempts === 0
        ? `its worker has postponed it; it is delivered again in ${until}`
        : `attempt ${info.attempts}${limit} has failed; the next one starts in ${until}`;
    case WaitCause.NO_WORKER:
      return `${mailbox} has no workers: start one; agenthub agents lists the connected agents`;
    case WaitCause.TYPE:
      return `none of the ${count(wait.workers)} workers of ${mailbox} accepts tasks ${type === '' ? 'without a type' : `of type ${type}`}: start one that does`;
    case WaitCause.PAUSED:
      return `${mailbox} is paused; ${position}. To continue: ${commandWith('agenthub resume', mailbox)}`;
    case WaitCause.THROTTLE: {
      const next =
        wait.untilMs > 0n
          ? `the next task starts in ${until}`
          : 'a running task must end first, a shared limit must have room, or a limit of 0 must be raised';
      return `${throttledName(mailbox, wait)} is throttled: ${next}; ${position}. agenthub mailboxes shows its limits`;
    }
    case WaitCause.SERIAL_KEY:
      return explainBusyKey(info, wait);
    case WaitCause.CREDIT:
      return wait.avoided > 0
        ? `it waits for a busy worker, because ${avoidanceReason(info, wait)}; ${position}${avoidanceBound(wait, now)}`
        : `all workers that accept it are busy (${count(wait.willing)}); ${position}. More workers would help`;
    case WaitCause.SUSPECT:
      return 'two workers have crashed while running it, so it may be a poison message; it waits for a worker that has not just received another suspect task';
    case WaitCause.WORK: {
      const held = `${info.executor || 'a worker'} has been running it for ${shortDuration(now - Number(wait.heldSinceMs))} (session ${info.sessionId}, attempt ${info.attempts + 1}${limit})`;
      return wait.holderGone
        ? `${held}, but is disconnected; if it does not reconnect within its grace period, the task is redelivered, or dead-lettered if that was its last attempt`
        : held;
    }
    case WaitCause.SUBTASKS:
      return `${info.state === 'delayed' ? 'it waits for sub-tasks, and holds no worker' : 'it has given up its slot to wait for sub-tasks, and takes one again when they have ended'}: ${taskCommand('tree', { mailbox, id: info.id })}`;
    case WaitCause.INPUT: {
      const { number, inputName } = info.question!;
      const what = inputName === undefined ? 'the answer to its question' : `the input ${inputName}`;
      const timeout = wait.untilMs > 0n ? `, for at most ${until}` : '';
      return `it waits for ${what}${timeout}: ${answerCommand({ mailbox, id: info.id }, number)}`;
    }
    case WaitCause.SLEEP:
      return `it sleeps for another ${until}, and holds no worker. To continue now: ${taskCommand('wake', { mailbox, id: info.id })}`;
    case WaitCause.OLD_WORKERS:
      return `it has steps, but the workers of ${mailbox} that accept it use an SDK that is too old for its journal: upgrade them; agenthub agents lists the connected agents`;
    case WaitCause.STEP_COST:
      return `${info.executor || 'a worker'} holds it, and one of its steps waits until a cost limit of ${throttledName(mailbox, wait)} has room for its estimate. agenthub mailboxes shows the limits`;
    case WaitCause.OUTAGE:
      return wait.error === ''
        ? `other tasks of ${mailbox} have found a service unavailable, so few tasks start until it works again; ${position}`
        : `a service is unavailable, so it is postponed${wait.untilMs > 0n ? ` for at least ${until}` : ''}: ${wait.error}`;
    case WaitCause.HELD:
      return `it waits for its next trial run${wait.untilMs > 0n ? `, in ${until} or when a worker starts` : ''}. To try it now: ${taskCommand('wake', { mailbox, id: info.id })}`;
    case WaitCause.LOG:
      return 'the log is almost full: nothing is delivered until running tasks have ended, or the log gets more space';
    case WaitCause.OWNER:
      return `${wait.broker} delivers nothing from shard ${info.shard} at the moment: it is taking the shard over, draining, waiting for its log, or moving the task to another shard`;
    case WaitCause.ENDING:
      return 'it has just ended, and its outcome is being written to the log';
    default:
      return `it is ${state}`;
  }
}

function avoidanceReason({ hasSteps, attempts, maxAttempts }: TaskInfo, wait: TaskWait): string {
  const free = `the free ones (${count(wait.avoided)})`;
  if (wait.awaitsTrial || wait.setAside.length >= wait.avoided) return `${free} are set aside`;
  const failed = `${free} have failed or have not completed a task yet`;
  if (hasSteps) return `its next try may be its last, and ${failed}`;
  // A task with more attempts avoids only workers that are set aside, which the caller may not be allowed to see.
  return attempts + 1 < maxAttempts ? failed : `it has one attempt left, and ${failed}`;
}

function avoidanceBound({ awaitsTrial, avoidedUntilMs }: TaskWait, now: number): string {
  if (awaitsTrial)
    return '. It has failed on them and has one attempt left, so the wait has no time limit. The wait ends when one of them completes any new task, or restarts';
  return avoidedUntilMs > 0n
    ? `. A free worker may get it in ${shortDuration(Number(avoidedUntilMs) - now)}. That time can restart if another task starts first`
    : '';
}

function explainBusyKey({ serialKey }: TaskInfo, wait: TaskWait): string {
  const key = serialKey === undefined ? 'its serial key' : `its serial key ${serialKey}`;
  const holder =
    wait.blockedBy === ''
      ? 'the handler of an aborted task may still be running, or a task that you may not read has not ended'
      : `task ${wait.blockedBy} has not ended`;
  const position = wait.ahead === 0 ? 'it is next' : `tasks with that key ahead of it: ${aheadText(wait)}`;
  return `${key} is busy: ${holder}; ${position}`;
}

function explainOutcome(info: TaskInfo, now: number): string {
  const { state, deadReason, deadError, deadAtMs = now } = info;
  if (info.erased) return 'it has ended, and was erased';
  switch (state) {
    case 'dead': {
      const error = deadError === '' ? '' : `: ${deadError}`;
      return `it was dead-lettered ${shortDuration(now - deadAtMs)} ago, ${deadReason}${error}`;
    }
    case 'succeeded':
      return 'it has ended: a worker completed it';
    case 'failed':
      return 'it has ended: a worker failed it permanently, or its attempts were used up';
    case 'cancelled':
      return 'it has ended: it was cancelled';
    case 'expired':
      return 'it has ended: its deadline or its retention passed';
    case 'delivered':
      return 'it has ended: it was delivered to a listener or an event bus stream, which do not acknowledge';
    case 'finished':
      return 'it ended long ago; the broker no longer knows its outcome';
    default:
      return `it is ${state}`;
  }
}

/** The mailbox or the fairness key that has reached its limit. */
function throttledName(mailbox: string, { throttledKey }: TaskWait): string {
  if (throttledKey === undefined) return mailbox;
  return `${throttledKey === '' ? 'the empty fairness key' : `the fairness key ${JSON.stringify(throttledKey)}`} in ${mailbox}`;
}
