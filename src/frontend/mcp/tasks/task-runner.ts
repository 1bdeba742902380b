import type { EndEvent, OpenQuestion, TaskInfo, TaskProgress, TaskResult } from '../../../client/index.ts';
import { hasEnded } from '../../../client/queries/task-query.ts';
import { BROADCAST } from '../../../core/mailbox-name.ts';
import type { TaskName } from '../../../core/task-name.ts';
import type { Clock } from '../../../std/clock.ts';
import { sleep } from '../../../std/clock.ts';
import { HubError, invalid, retryable, toHubError } from '../../../std/errors.ts';
import type { BrokerClient, TaskRef } from '../broker-client.ts';
import type { ToolTask } from '../cards/card-tool.ts';
import { isAnswerer } from './answers.ts';
import { mailboxIn, newTaskId } from './task-id.ts';

/** The interval of lookups if a client can't follow a task, or a lookup has failed, in milliseconds. */
export const POLL_MS = 250;

/**
 * Publishes the tasks of tool calls, and waits for their results. It has no state: the history retains the tasks, and
 * their ids contain their mailboxes, so every broker finds a result by the id alone.
 */
export class TaskRunner<Broker extends BrokerClient = BrokerClient> {
  /** Tells the model how to find a task again whose call has timed out. */
  readonly timeoutAdvice: string =
    'repeating the call starts another task, and list_tasks shows the id of the first.';
  protected readonly clock: Clock;
  private readonly closing: AbortSignal;

  /** @param closing ends all waits, so that a broker that shuts down still tells the model the id of its task */
  constructor(clock: Clock, closing: AbortSignal = new AbortController().signal) {
    this.clock = clock;
    this.closing = closing;
  }

  /** Records that the client has cancelled the call that published a task, so the model has not seen its id. */
  abandon?(id: string): void;

  /** The tasks that have ended, but whose results the model has not fetched. */
  unread?(): { readonly id: string; readonly to: string }[];

  /** Publishes a task, and returns its id. */
  async publish(broker: Broker, task: ToolTask): Promise<string> {
    if (task.to === BROADCAST) throw invalid('agent', 'a broadcast has no result; name one agent');
    const id = newTaskId(task.to, (generated) => broker.namePartition?.(task.to, generated) ?? generated);
    await broker.publish({ ...task, id, retain: true });
    return id;
  }

  /** The mailbox of a task; undefined if the id is not from {@link publish}. */
  mailboxOf(id: string): string | undefined {
    return mailboxIn(id);
  }

  /**
   * Waits for the result of a task, whatever its outcome, or for a question. Resolves with undefined if the waiter's
   * signal comes first.
   *
   * @throws HubError if the task was refused, is unknown, or has ended without a result that can be read.
   */
  async wait(broker: Broker, { id, mailbox }: TaskRef, waiter: Waiter): Promise<Reached | undefined> {
    const signal = AbortSignal.any([waiter.signal, this.closing]);
    do {
      try {
        const info = await broker.getTask({ id, mailbox, includeResult: true, includeHistory: true });
        if (info === undefined) throw noResult(id, mailbox, undefined);
        // Without its mailbox, the task could not be found once it has ended.
        mailbox ??= info.mailbox;
        const reached =
          info.result ??
          (hasEnded(info.state)
            ? await this.storedResult(broker, { id, mailbox }, info)
            : ((await observe(broker, info, waiter)) ??
              (await follow(broker, { id, mailbox }, { ...waiter, signal }))));
        if (reached && 'outcome' in reached && !reached.uploaded) broker.releaseResult?.({ id, mailbox });
        if (reached !== undefined) return reached;
      } catch (error) {
        // The task is published, and an error that invites a retry would make the model publish it again.
        if (!retryable(error)) throw error;
      }
      await sleep(this.clock, POLL_MS, signal);
    } while (!signal.aborted);
    return undefined;
  }

  /** Cancels a task or a schedule. @throws HubError `not_found` if it is unknown or has ended. */
  async cancel(broker: Broker, id: string, mailbox?: string): Promise<void> {
    const outcome = await broker.cancel({ id, mailbox: this.mailboxOf(id) ?? mailbox });
    if (outcome !== 'cancelled') throw notOpen(id, outcome);
  }

  /** Reads the result of an ended task from its record or else its events, even if the time to wait is over. */
  private async storedResult(
    broker: Broker,
    task: TaskName,
    info: TaskInfo,
  ): Promise<TaskResult | undefined> {
    const { result, resultBytes } = info.record ?? {};
    const hasSucceeded = info.state === 'succeeded' && result?.outcome === 'succeeded';
    if (hasSucceeded && result.payload.length === resultBytes) return result;
    try {
      for await (const event of broker.events(task, { signal: this.closing }))
        if (event.kind === 'end') return await resultOf(broker, task, event);
    } catch (error) {
      if (this.closing.aborted) return undefined;
      if (!['not_found', 'permission'].includes(toHubError(error).code)) throw error;
    }
    throw noResult(task.id, task.mailbox, info);
  }
}

/** What ends a wait. */
export type Reached = TaskResult | Question;

/** One tool call that waits for a result. */
export interface Waiter {
  /** Aborted when the call stops waiting. The task keeps running. */
  readonly signal: AbortSignal;
  /** May be called several times with the same report. */
  readonly onProgress: (progress: TaskProgress) => void;
  /** The event number of the input that the call has added, or 0. For a moment, a task still shows the question before it. */
  readonly input: number;
}

/** The open question of a task, or of one of its descendants. */
export interface Question extends OpenQuestion {
  readonly subtask?: TaskName;
  /** Whether its `answerers` or the policy keep the caller from answering. */
  readonly excludesCaller: boolean;
  readonly id: string;
  readonly mailbox: string;
}

/** Follows a task up to its end or an open question; undefined after the signal, or if the client can't follow tasks. */
async function follow(broker: BrokerClient, task: TaskName, waiter: Waiter): Promise<Reached | undefined> {
  for await (const { last, hasQuestion, progress } of broker.follow?.(task, waiter.signal) ?? []) {
    if (progress) waiter.onProgress(progress);
    if (last?.kind === 'end') return resultOf(broker, task, last);
    // A later page may answer the question. A task may suspend after its question's page, so idle pages cause a lookup too.
    const needsLookup = hasQuestion || (!last && !progress);
    const question = needsLookup && (await observe(broker, await broker.getTask(task), waiter));
    if (question) return question;
  }
  return undefined;
}

/** Reports the progress of a task that was looked up, or returns its open question. */
async function observe(
  broker: BrokerClient,
  info: TaskInfo | undefined,
  waiter: Waiter,
): Promise<Question | undefined> {
  const question = await questionOf(broker, info, waiter);
  if (!question && info?.progress) waiter.onProgress(info.progress);
  return question;
}

/** The task's own question, unless the waiter has answered it, or else the oldest open question of a descendant. */
export async function questionOf(
  broker: BrokerClient,
  info: TaskInfo | undefined,
  { input }: Waiter,
): Promise<Question | undefined> {
  if (info === undefined) return undefined;
  // The reply has the output before the question, which is complete only when the handler has stopped.
  const own = info.state === 'suspended' ? info.question : undefined;
  const open = [...(own && own.number >= input ? [own] : []), ...info.subtaskQuestions];
  const task = { id: info.id, mailbox: info.mailbox };
  // A question for others must not hide a question for the caller.
  for (const [first] of Map.groupBy(open, ({ answerers }) => answerers?.join('\n')).values())
    if (await isAnswerer(broker, task, first!)) return { ...first!, ...task, excludesCaller: false };
  return open[0] && { ...open[0], ...task, excludesCaller: true };
}

/** An incomplete end lacks either earlier events or the payload. */
async function resultOf(
  broker: BrokerClient,
  task: TaskName,
  { result, incomplete }: EndEvent,
): Promise<TaskResult> {
  if (!incomplete || result.uploaded || result.outcome !== 'succeeded') return result;
  const info = await broker.getTask({ ...task, includeHistory: true });
  if (info?.record?.resultBytes === result.payload.length) return result;
  throw noResult(task.id, task.mailbox, { state: 'succeeded' });
}

/** The error for a task that could not be cancelled. */
export function notOpen(id: string, outcome: 'too_late' | 'not_found'): HubError {
  const why = outcome === 'too_late' ? ': it has already ended' : '';
  return new HubError('not_found', `there is no open task ${id}${why}`);
}

/** The error for a task that is unknown, or has ended without a result that can be read. */
function noResult(
  id: string,
  mailbox: string | undefined,
  info: Pick<TaskInfo, 'state'> | undefined,
): HubError {
  if (info !== undefined) {
    const why =
      'it was not kept (see history.omitPayloads and cluster.poolPayloads), its retention time is over, it was erased, or you may not read it';
    return new HubError(
      'not_found',
      `task ${id} has ended (${info.state}), but its result is not available: ${why}`,
    );
  }
  const message =
    mailbox === undefined
      ? `there is no unfinished task ${id}; if it has ended, call get_result with its agent, too`
      : `the broker knows no task ${id} for ${mailbox}: the id is wrong, the task was never accepted or has been deleted, or you may not read it`;
  return new HubError('not_found', message);
}
