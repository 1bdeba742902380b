import type { CallToolResult, ServerContext } from '@modelcontextprotocol/server';
import type { TaskProgress } from '../../../client/index.ts';
import { isServed, suggestMailbox } from '../../../client/connection/mailbox-hints.ts';
import { TaskResult } from '../../../client/tasks/messages.ts';
import { withTimeout } from '../../../std/timeout.ts';
import type { Clock } from '../../../std/clock.ts';
import { retryable, toHubError } from '../../../std/errors.ts';
import type { BrokerClient, TaskRef } from '../broker-client.ts';
import { message } from '../replies/content.ts';
import type { OutputSource } from '../replies/reply.ts';
import { answerReply, questionReply } from '../replies/reply.ts';
import type { Question, Reached, TaskRunner, Waiter } from './task-runner.ts';

/** Timeout for finding out why there is no result yet. */
const HINT_MS = 1000;
/** Timeout for reading the output of a task that has ended or has asked a question. */
const OUTPUT_MS = 10_000;

const ADVICE = 'Call get_result with this task_id to wait for it.';

/** The task that a call waits for. */
export interface AwaitedTask extends TaskRef, Partial<Pick<Waiter, 'input'>> {
  /** The byte of the task's text at which the reply starts. Default: 0. */
  readonly offset?: number | undefined;
}

/** How a call waits for a task. */
export interface WaitOptions<Broker extends BrokerClient> {
  readonly tasks: TaskRunner<Broker>;
  readonly clock: Clock;
  /** How long a call waits for a result, in milliseconds. */
  readonly waitMs: number;
}

/** How a call treats the question that ends its wait. */
export interface QuestionHandling<Reply> {
  /** Whether the model must leave the question to a person. */
  readonly needsPerson: (question: Question) => boolean;
  /** May replace the reply to a question. */
  readonly intercept: (question: Question) => Promise<Reply> | undefined;
}

/**
 * The answer or the question of a task or, if the task takes long, how to get them later. A cancelled call leaves the
 * task running.
 */
export async function waitForReply<Broker extends BrokerClient, Reply>(
  broker: Broker,
  { id, mailbox, offset = 0, input = 0 }: AwaitedTask,
  { mcpReq }: ServerContext,
  { tasks, clock, waitMs }: WaitOptions<Broker>,
  { needsPerson, intercept }: QuestionHandling<Reply>,
): Promise<CallToolResult | Reply> {
  const within = async <T>(ms: number, run: (signal: AbortSignal) => Promise<T>): Promise<T> => {
    const timeout = new AbortController();
    const timer = clock.after(ms, () => timeout.abort());
    return run(AbortSignal.any([mcpReq.signal, timeout.signal])).finally(() => timer.cancel());
  };
  const report = reporterOf(mcpReq);
  let progress: TaskProgress | undefined;
  const onProgress: Waiter['onProgress'] = (latest) => {
    // A lookup and a page may both have the same report.
    const isKnown =
      latest.updatedAtMs === progress?.updatedAtMs &&
      latest.percent === progress.percent &&
      latest.message === progress.message;
    if (!isKnown) report((progress = latest));
  };
  const reached = await within(waitMs, (signal) =>
    tasks.wait(broker, { id, mailbox }, { signal, onProgress, input }),
  );
  const intercepted = reached && !(reached instanceof TaskResult) ? intercept(reached) : undefined;
  if (intercepted !== undefined) return intercepted;
  if (reached !== undefined)
    return within(OUTPUT_MS, (signal) => replyTo(id, reached, needsPerson, offset, { broker, signal }));
  mcpReq.signal.throwIfAborted();
  return message(await describePending(broker, clock, id, mailbox, progress));
}

async function replyTo(
  id: string,
  reached: Reached,
  needsPerson: (question: Question) => boolean,
  offset: number,
  source: OutputSource,
): Promise<CallToolResult> {
  try {
    if (reached instanceof TaskResult) return await answerReply(reached, offset, source);
    return await questionReply(reached, needsPerson(reached), offset, source);
  } catch (error) {
    if (!retryable(error) && !source.signal.aborted) throw error;
    // An error that invites a retry would make the model publish the task again.
    return message(`Task ${id} has output that can't be read now: ${toHubError(error).message}. ${ADVICE}`);
  }
}

/** Sends progress notifications, if the MCP client has requested them. */
function reporterOf({ _meta, notify }: ServerContext['mcpReq']): Waiter['onProgress'] {
  const progressToken = _meta?.progressToken;
  if (progressToken === undefined) return () => {};
  let reported = 0;
  return (latest) => {
    // MCP requires the progress value to increase with each notification.
    reported = Math.max(latest.percent, reported + 0.001);
    const params = { progressToken, progress: reported, total: 100, message: latest.message };
    notify({ method: 'notifications/progress', params }).catch(() => {});
  };
}

/** Why there is no result yet, and what to do about it. */
async function describePending(
  broker: BrokerClient,
  clock: Clock,
  id: string,
  to: string | undefined,
  progress: TaskProgress | undefined,
): Promise<string> {
  if (broker.state === 'reconnecting' || broker.state === 'closed')
    return `Task ${id} has an unknown state, because the broker can't be reached. ${ADVICE}`;
  let why = progress && `It is at ${progress.percent} %${progress.message && `: ${progress.message}`}.`;
  // Without a connection, the lookup would outlast the timeout of the MCP client.
  if (why === undefined && to !== undefined)
    await withTimeout(
      clock,
      HINT_MS,
      hintFor(broker, to).then((hint) => (why = hint)),
    );
  return [`Task ${id} is not done yet.`, why, ADVICE].filter(Boolean).join(' ');
}

/** A hint if the mailbox has no workers. Empty if the caller may not list mailboxes. */
async function hintFor(broker: BrokerClient, to: string): Promise<string> {
  if (await isServed(broker, to).catch(() => true)) return '';
  return `${to} has no workers. ${await suggestMailbox(broker, to)}`.trimEnd();
}
