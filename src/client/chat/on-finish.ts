/** Gives an app the finished message of each turn, whether or not a browser is connected. */
import { CHAT_ID_HEADER, CHAT_USER_HEADER, PREVIOUS_HEADER, TURN_ID } from '../../core/chat-turn.ts';
import { HubError } from '../../std/errors.ts';
import { systemRandom } from '../../std/system.ts';
import { checkHandler } from '../base/checks.ts';
import type { StreamEvent } from '../tasks/stream-event.ts';
import { RetryLater } from '../tasks/failures.ts';
import type { Hub } from '../hub/hub.ts';
import type { TaskContext } from '../job/task-context.ts';
import { checkContext } from '../job/job.ts';
import type { ReceivedTask } from '../tasks/messages.ts';
import { Body } from '../tasks/messages.ts';
import type { RunningStep } from '../steps/context.ts';
import { Upload } from '../values/upload.ts';
import { Content } from '../values/content.ts';
import { outputOf } from '../values/payload.ts';
import { runHandler } from '../async/generator-handler.ts';
import { SKIPS_SCHEMAS } from '../workers/typed-handler.ts';
import type { Handler } from '../workers/worker.ts';
import { ChatNotes, headersOf } from './notes.ts';
import type { UiMessage } from './parts/message.ts';
import type { TurnEnd } from './parts/parts-reply.ts';
import { PartsReply } from './parts/parts-reply.ts';
import { readReply } from './relay.ts';
import { textOfResult } from './reply.ts';
import { ChatTasks } from './tasks.ts';

/**
 * An ended turn.
 *
 * @typeParam Ui the type of the page's messages, such as the AI SDK's `UIMessage`
 */
export interface FinishedTurn<Ui = UiMessage> {
  readonly user: string;
  readonly chatId: string;
  /** The answer as the page has it. A turn that continues after a tool in the browser has the same message id again. */
  readonly message: Ui;
  /** Unless it is `succeeded`, the message is partial. */
  readonly state: TurnEnd;
  readonly finishReason: string | undefined;
}

/** Marks the cleanup that finishes a stopped or failed turn. */
const CLEANUP_HEADER = 'agenthub-chat-cleanup';
const [POLL_MS, MAX_WAIT_MS] = [50, 10_000];
const FINISH_STEP = 'chat:finish';
/** The output before this step is the whole answer. Each run has its own, because it may emit another answer. */
const READ_STEP = 'chat:read';

/**
 * Wraps the handler of a chat whose route has the option `parts`. `onFinish` runs as a step before the turn succeeds, so
 * the next turn finds what it has saved. For a turn that is stopped or fails with a partial answer, it runs in a cleanup.
 *
 * @throws HubError `invalid`, naming the argument.
 */
export function withOnFinish<Ui = UiMessage>(
  hub: Hub,
  handler: Handler,
  onFinish: (turn: FinishedTurn<Ui>, step: RunningStep) => unknown,
): Handler {
  checkHandler(handler, 'handler');
  checkHandler(onFinish, 'onFinish');

  async function report({ headers }: ReceivedTask, reply: PartsReply, step: RunningStep): Promise<void> {
    const [user, chatId] = [headers[CHAT_USER_HEADER]!, headers[CHAT_ID_HEADER]!];
    const { message, state, finishReason } = reply;
    await onFinish({ user, chatId, message: message as Ui, state: state!, finishReason }, step);
  }

  async function finishPartial(task: ReceivedTask, turnId: string, context: TaskContext): Promise<void> {
    await context.step(FINISH_STEP, async (step) => {
      const reply = await read(hub, task.mailbox, turnId, step.signal, FINISH_STEP);
      // Without an end, the turn has called `onFinish` itself.
      if (reply.end !== undefined && reply.message.parts.length > 0) await report(task, reply, step);
    });
    const owner = { user: task.headers[CHAT_USER_HEADER]!, conversation: task.contextId };
    await new ChatNotes(hub, task.mailbox).addSaved(owner, turnId);
  }

  async function answer(task: ReceivedTask, context: TaskContext): Promise<unknown> {
    const { [CHAT_USER_HEADER]: user, [CHAT_ID_HEADER]: chatId } = task.headers;
    if (user === undefined || chatId === undefined)
      throw new HubError('invalid', 'withOnFinish() needs a chat route with the option parts');
    await waitForPrevious(hub, task);
    const headers = headersOf(user, { [CHAT_ID_HEADER]: chatId, [CLEANUP_HEADER]: '1' });
    await context.cleanup({ to: task.mailbox, headers }, { key: FINISH_STEP });
    const result = await runHandler(handler, task, context);
    checkContext(context);
    const hidden = context.failureBehind(result);
    if (hidden) throw hidden.error;
    await context.step(FINISH_STEP, async (step) => {
      const key = systemRandom.token(16);
      context.currentRun.changes.ignore(context.scope, READ_STEP);
      await context.step(READ_STEP, () => {}, { key });
      const reply = await read(hub, task.mailbox, task.id, step.signal, READ_STEP, key);
      reply.conclude('succeeded', textOf(result));
      await report(task, reply, step);
    });
    return result;
  }

  const isCleanup = ({ parent, headers }: ReceivedTask): boolean =>
    parent !== undefined && CLEANUP_HEADER in headers;
  const wrapped: Handler = (task, context) => {
    if (isCleanup(task)) return finishPartial(task, task.parent!.id, context);
    return TURN_ID.test(task.id) ? answer(task, context) : handler(task, context);
  };
  return Object.assign(wrapped, { [SKIPS_SCHEMAS]: isCleanup });
}

/** An interrupted turn is saved by its cleanup, which may need this worker's slot. @throws RetryLater */
async function waitForPrevious(hub: Hub, { mailbox, headers, id: ownId }: ReceivedTask): Promise<void> {
  const id = headers[PREVIOUS_HEADER];
  if (id === undefined) return;
  const tasks = new ChatTasks(hub, mailbox);
  // Both times are the broker's, because the clocks of the route and the worker may differ.
  const own = await tasks.get(ownId);
  if (!own?.heldSinceMs || own.heldSinceMs - own.acceptedAtMs > MAX_WAIT_MS) return;
  const previous = await tasks.get(id);
  // A turn without events has registered no cleanup, or has nothing to save.
  if (previous?.state !== 'cancelled' || !previous.record?.eventCount) return;
  if (!(await new ChatNotes(hub, mailbox).isSaved(id)))
    throw new RetryLater(POLL_MS, 'the interrupted turn is not saved yet');
}

/** Reads a turn up to its end, or up to the success of a step. */
async function read(
  hub: Hub,
  mailbox: string,
  id: string,
  signal: AbortSignal,
  step: string,
  key = '',
): Promise<PartsReply> {
  const reply = new PartsReply(id, { base: await new ChatNotes(hub, mailbox).baseOf(id) });
  const isLast = (event: StreamEvent): boolean =>
    event.kind === 'step' && event.name === step && event.state === 'succeeded' && event.key === key;
  await readReply(new ChatTasks(hub, mailbox), id, reply, signal, isLast);
  return reply;
}

function textOf(result: unknown): string {
  if (result instanceof Body) return textOfResult(result);
  if (result instanceof Content) return result.kind === 'bytes' ? '' : result.text();
  const output = result instanceof Upload ? undefined : outputOf(result);
  return output ? textOfResult({ ...output, uploaded: false }) : '';
}
