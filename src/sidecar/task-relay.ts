import type { Message, StreamResponse, Task } from '@a2a-js/sdk';
import { TaskState, taskStateToJSON } from '@a2a-js/sdk';
import type { ReceivedTask, TaskContext } from '../client/index.ts';
import { REQUESTER_OR_MANAGER } from '../core/answerers.ts';
import { backoff } from '../std/backoff.ts';
import type { Clock } from '../std/clock.ts';
import { sleep } from '../std/clock.ts';
import { A2A_MEDIA_TYPE } from '../wire/a2a/media-type.ts';
import { isInterrupted, isTerminal } from '../wire/a2a/messages.ts';
import type { AddressedRequest } from '../wire/a2a/request.ts';
import { A2aReplies } from './a2a-replies.ts';
import { ArtifactTracker } from './artifact-tracker.ts';
import { failureOfCall, permanentFailure, refusalIn } from './failures.ts';
import { PlainReplies } from './plain-replies.ts';
import { textIn } from './plain-values.ts';
import type { Replies } from './replies.ts';
import { extensionsOf, firstRequestOf, followUpRequestOf } from './requests.ts';
import type { SavedState } from './saved-state.ts';
import { questionOf, savedStateIn, showsAnswered } from './saved-state.ts';
import type { A2aServer } from './server.ts';
import type { TaskIds } from './task-ids.ts';
import type { TurnEnd } from './task-mirror.ts';
import { endsTurn, TaskMirror } from './task-mirror.ts';
import { withDeadline } from './timers.ts';

/** What a {@link TaskRelay} needs besides its task. */
export interface RelayDependencies {
  readonly server: A2aServer;
  readonly ids: TaskIds;
  readonly clock: Clock;
  /** Whether a 429 of the server holds the mailbox. */
  readonly holdMailbox: boolean;
}

const POLL = { initialMs: 50, maxMs: 2_000, factor: 1.5 };
const GET_TIMEOUT_MS = 60_000;
/** How long an aborted delivery still waits for the id of the server's task, without which it can't be cancelled. */
const ID_WAIT_MS = 5_000;
/** How many messages are searched for a follow-up that may have been sent. */
const HISTORY_LENGTH = 100;
/** Keeps the saved state small. After a question, older artifacts are passed on again. */
const MAX_FINGERPRINTS = 1_000;

/**
 * One delivery of a task to the server. Servers don't deduplicate messages, so a message is sent only if the saved state
 * and the server's task show that it has not arrived. Otherwise the relay follows the task that the server has.
 */
export class TaskRelay {
  readonly #task: ReceivedTask;
  readonly #context: TaskContext;
  readonly #deps: RelayDependencies;
  readonly #replies: Replies;
  readonly #mirror: TaskMirror;
  #state: SavedState | undefined;
  /** Whether the server has responded in this delivery. */
  #hadContact = false;
  #hasEnded = false;

  constructor(task: ReceivedTask, context: TaskContext, deps: RelayDependencies) {
    this.#task = task;
    this.#context = context;
    this.#deps = deps;
    const saved = savedStateIn(context.state);
    // Only a replay sets the attempts back. In a later attempt, the failure has not been reported yet.
    this.#state = saved?.hasFailed && context.attempt === 1 ? undefined : saved;
    this.#replies = task.contentType === A2A_MEDIA_TYPE ? new A2aReplies(context) : new PlainReplies(context);
    this.#mirror = new TaskMirror(new ArtifactTracker(this.#state?.passedOn), this.#replies, deps.ids);
  }

  /** The id of the server's task, if there is one and it may not have ended. */
  get openTaskId(): string | undefined {
    return this.#hasEnded ? undefined : this.#state?.taskId;
  }

  /** The handler of the delivery: resolves with the result, suspends the task, or throws. */
  async run(): Promise<unknown> {
    const end = await (this.#state ? this.#resume(this.#state) : this.#start());
    if ('status' in end && isInterrupted(end.status.state)) {
      const passedOn = this.#mirror.artifacts.fingerprints().slice(-MAX_FINGERPRINTS);
      const state = { ...this.#state, answered: undefined, passedOn };
      // A2A puts a server's question to its client.
      this.#context.suspend(this.#replies.question(end), state, { answerers: REQUESTER_OR_MANAGER });
    }
    this.#hasEnded = true;
    if (!('status' in end) || end.status.state === TaskState.TASK_STATE_COMPLETED)
      return this.#replies.result(end, this.#mirror.artifacts);
    await this.#replies.status(end);
    const state = taskStateToJSON(end.status.state).replace('TASK_STATE_', '');
    const why = textIn(end.status.message);
    return this.#fail(`the A2A server's task is ${state}${why === '' ? '' : `: ${why}`}`);
  }

  async #start(): Promise<TurnEnd> {
    this.#state = undefined;
    const request = firstRequestOf(this.#task);
    const contextId = this.#deps.ids.contextAtServer(this.#task.contextId || request.message.contextId);
    return this.#send(request, '', contextId);
  }

  async #resume(state: SavedState): Promise<TurnEnd> {
    const { inputs } = this.#context;
    const isNewInput = inputs.length > state.inputs;
    const task = await this.#get(state.answered ? HISTORY_LENGTH : 0);
    if (!task) {
      if (!isNewInput && !state.answered) return this.#start();
      return this.#fail(
        'the A2A server no longer knows the task that has asked for input; restarts and replicas need a shared task store',
      );
    }
    // A sidecar cancels the server's task when the broker's task becomes a dead letter.
    const isReplay = state.acceptedAtMs !== this.#context.acceptedAtMs;
    if (isReplay && task.status?.state === TaskState.TASK_STATE_CANCELED) return this.#start();
    this.#deps.ids.add(this.#task.id, state.taskId);
    const isEnded = task.status !== undefined && isTerminal(task.status.state);
    if (inputs.length === 0 || isEnded) return this.#follow(task);
    const request = followUpRequestOf(this.#task, inputs);
    if (!isNewInput && hasReceived(task, request.message, state)) return this.#follow(task);
    if (isNewInput) await this.#save({ ...state, inputs: inputs.length, answered: questionOf(task.status) });
    await this.#mirror.snapshot({ ...task, status: undefined });
    return this.#send(request, state.taskId, state.contextId);
  }

  /** Sends a message, and follows its task until the turn ends. */
  async #send(request: AddressedRequest, taskId: string, contextId: string): Promise<TurnEnd> {
    const { server, ids, clock } = this.#deps;
    const { signal } = this.#context;
    signal.throwIfAborted();
    const call = new AbortController();
    const finished = new AbortController();
    const abort = (): void =>
      void sleep(clock, this.#state ? 0 : ID_WAIT_MS, finished.signal).then(() => call.abort());
    signal.addEventListener('abort', abort, { signal: finished.signal });
    const message = ids.toServer(request.message, taskId, contextId);
    const responses = server.send({ ...request, message }, extensionsOf(this.#task, message), call.signal);
    try {
      const end = await this.#receive(responses);
      if (end) return end;
    } finally {
      finished.abort();
      await responses.return(undefined).catch(() => {});
    }
    if (!this.#state) throw failureOfCall('its response has neither a task nor a message', true);
    return this.#follow(await this.#get(0));
  }

  /** Reads the responses to a message. Resolves with undefined if they stop before the turn ends. */
  async #receive(responses: AsyncGenerator<StreamResponse>): Promise<TurnEnd | undefined> {
    let repeated: TurnEnd | undefined;
    for (let isFirst = true; ; isFirst = false) {
      let next: IteratorResult<StreamResponse>;
      try {
        next = await responses.next();
      } catch (error) {
        this.#context.signal.throwIfAborted();
        if (isFirst || !this.#state)
          throw refusalIn(error) ?? failureOfCall(error, !isFirst, this.#deps.holdMailbox);
        return undefined;
      }
      // If the server has nothing more to say, it has asked the same question again.
      if (next.done) return repeated;
      this.#hadContact = true;
      this.#noteIds(next.value);
      this.#context.signal.throwIfAborted();
      const end = await this.#mirror.apply(next.value);
      const { payload } = next.value;
      // The first snapshot after a follow-up is from before the agent has seen the message.
      const isBefore =
        isFirst &&
        this.#state?.answered &&
        payload?.$case === 'task' &&
        payload.value.status &&
        isInterrupted(payload.value.status.state);
      if (end && !isBefore) return end;
      repeated = end;
    }
  }

  /** Follows a task without the stream of its message. Only snapshots are complete, so each round begins with one. */
  async #follow(first: Task | undefined): Promise<TurnEnd> {
    let canSubscribe = this.#deps.server.canStream;
    let streamed: TurnEnd | undefined;
    for (let task = first, round = 1; ; task = await this.#get(0), round++) {
      // The server's store may lag behind its stream, and would then shorten the artifacts.
      if (streamed && !this.#showsEnd(task)) return streamed;
      if (!task) throw failureOfCall('it no longer knows the task', true);
      const end = await this.#applySnapshot(task);
      if (end) return end;
      if (canSubscribe) ({ end: streamed, hasSnapshot: canSubscribe } = await this.#subscribe(task.id));
      if (!streamed) await sleep(this.#deps.clock, backoff(round, POLL, 0), this.#context.signal);
    }
  }

  /** A subscription that does not begin with a snapshot, as in many 0.3 servers, may have missed events, and is dropped. */
  async #subscribe(id: string): Promise<{ end: TurnEnd | undefined; hasSnapshot: boolean }> {
    let hasSnapshot = false;
    for await (const response of untilBroken(this.#deps.server.subscribe(id, this.#context.signal))) {
      const { payload } = response;
      hasSnapshot ||= payload?.$case === 'task';
      if (!hasSnapshot) break;
      const end = await (payload?.$case === 'task'
        ? this.#applySnapshot(payload.value)
        : this.#mirror.apply(response));
      if (end) return { end, hasSnapshot };
    }
    return { end: undefined, hasSnapshot };
  }

  #showsEnd(task: Task | undefined): boolean {
    return task?.status !== undefined && endsTurn(task.status) && !showsAnswered(this.#state!, task.status);
  }

  #applySnapshot(task: Task): Promise<TurnEnd | undefined> {
    return this.#mirror.snapshot(
      showsAnswered(this.#state!, task.status) ? { ...task, status: undefined } : task,
    );
  }

  async #get(historyLength: number): Promise<Task | undefined> {
    const { server, clock } = this.#deps;
    const { signal } = this.#context;
    try {
      const task = await withDeadline(clock, GET_TIMEOUT_MS, signal, (deadline) =>
        server.get(this.#state!.taskId, historyLength, deadline),
      );
      this.#hadContact = true;
      return task;
    } catch (error) {
      signal.throwIfAborted();
      throw failureOfCall(error, this.#hadContact, this.#deps.holdMailbox);
    }
  }

  #noteIds({ payload }: StreamResponse): void {
    if (this.#state || !payload || payload.$case === 'message') return;
    const taskId = payload.$case === 'task' ? payload.value.id : payload.value.taskId;
    if (!taskId) return;
    this.#deps.ids.add(this.#task.id, taskId);
    // Not awaited: chunks are written after the state, and a failed write fails the attempt.
    void this.#save({
      taskId,
      contextId: payload.value.contextId,
      acceptedAtMs: this.#context.acceptedAtMs,
      inputs: this.#context.inputs.length,
      passedOn: [],
    });
  }

  #save(state: SavedState): Promise<void> {
    this.#state = state;
    return this.#context.save(state);
  }

  async #fail(message: string): Promise<never> {
    this.#hasEnded = true;
    if (this.#state) await this.#save({ ...this.#state, passedOn: [], hasFailed: true });
    throw permanentFailure(message);
  }
}

/** Whether the server has the message that an earlier delivery was about to send. */
function hasReceived({ status, history }: Task, followUp: Message, state: SavedState): boolean {
  return !showsAnswered(state, status) || history.some(({ messageId }) => messageId === followUp.messageId);
}

/** Ends where the stream fails. The snapshot that follows shows whether the server or the task has a problem. */
async function* untilBroken<T>(stream: AsyncIterable<T>): AsyncGenerator<T> {
  try {
    yield* stream;
  } catch {
    return;
  }
}
