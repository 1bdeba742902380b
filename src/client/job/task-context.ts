import type { ContractTask } from '../contracts/contract.ts';
import type { ContractResult } from '../contracts/results.ts';
import type { TaskResult } from '../tasks/messages.ts';
import type { TaskHandle } from '../session/publisher.ts';
import type { SenderOptions, StepContext } from '../steps/context.ts';
import type { Content, Input } from '../values/content.ts';
import type { Schema } from '../values/schema.ts';
import type { CleanupOptions } from '../subtasks/cleanup.ts';
import type { SubtaskInput, SubtaskPublishOptions, SubtaskRequestOptions } from '../subtasks/subtasks.ts';

/** What a handler can do while it works on a task. */
export interface TaskContext extends StepContext {
  /**
   * Aborted when the task is cancelled, is redelivered to another worker or exceeds its time limit, or when the worker
   * is closing. If the handler has read this property, what it returns after an abort is discarded.
   */
  readonly signal: AbortSignal;
  /** 1 for the first delivery. */
  readonly attempt: number;
  /** Unix milliseconds at which the broker accepted the task. */
  readonly acceptedAtMs: number;
  /** The option `version` of the worker that has begun the task, or 0. Branch on it to keep the old calls for old tasks. */
  readonly version: number;
  /** The state that an earlier delivery of the task saved last, with {@link save} or {@link suspend}. */
  readonly state: Content | undefined;
  /** The answers to all questions of {@link suspend} so far, oldest first. */
  readonly inputs: readonly Input[];
  /** Reports progress to the requester, in percent. Best effort. */
  readonly progress: (percent: number, message?: string, data?: unknown) => void;
  /**
   * Extends the time of this attempt to `ms` milliseconds from now, if it is limited (`maxRunMs`). Ask for at most
   * `maxRunMs`: a broker that takes over from another one grants no more.
   */
  readonly extend: (ms: number) => void;
  /**
   * Reports what this delivery has really cost. Calls add up, and the sum replaces the task's estimate in throttles
   * when the handler ends, with any outcome. Inside a step, the cost also replaces the step's estimate. The broker gets
   * the sum within a second, so that it still counts after a cancellation or a crash.
   *
   * @throws HubError `invalid` unless the cost is a whole number from 0 to 4,294,967,295.
   */
  readonly reportCost: (cost: number) => void;
  /**
   * Appends a chunk to the task's output: text, bytes or a JSON-serializable value. The chunk is buffered, and the
   * promise waits only while too much output is unacknowledged.
   *
   * The promise rejects once the task is aborted or the broker has refused output. Such a task never succeeds, even if
   * the handler ignores the error.
   *
   * @throws HubError `invalid` if the chunk can't be encoded or exceeds `limits.chunkBytes`; `precondition` if the
   * handler has ended or the task is being suspended.
   */
  readonly emit: (chunk: unknown) => Promise<void>;
  /**
   * Saves a small state, which later deliveries of the task get as {@link TaskContext.state}. Resolves when the state is durable.
   * Fails as {@link emit} does.
   */
  readonly save: (state: unknown) => Promise<void>;
  /**
   * Suspends the task with a question, and ends the handler by throwing. The task needs no worker until it gets an
   * input; then any worker runs the handler again, with {@link TaskContext.state} and {@link inputs}. This uses no attempt.
   * Catching the exception does not undo the suspension. `ask` is simpler, because it returns the answer.
   *
   * @param state replaces the saved state. Default: the saved state stays.
   * @throws HubError `invalid` inside a step.
   */
  readonly suspend: (question: unknown, state?: unknown, options?: SenderOptions) => never;
  /**
   * Starts a sub-task and waits for its result, like `Hub.request`. The sub-task inherits the conversation, priority,
   * deadline and trace of this task, and is cancelled when this task ends. A later attempt that makes the same call
   * gets the same sub-task.
   *
   * While a request is pending, the handler does not count against `concurrency` or the limits of throttles on running
   * tasks. If the handler is aborted or ends, its pending requests reject.
   *
   * @throws what `Hub.request` throws; HubError `exhausted` with the limit if the tree is too deep, too large or over its
   * budget; `precondition` if the handler has ended.
   */
  readonly request: {
    <In extends Schema, Out extends Schema>(
      task: ContractTask<In, Out, Omit<SubtaskInput, 'keepResult'>>,
      options?: SubtaskRequestOptions,
    ): Promise<ContractResult<Out>>;
    (task: Omit<SubtaskInput, 'keepResult'>, options?: SubtaskRequestOptions): Promise<TaskResult>;
  };
  /**
   * Starts a sub-task like {@link request}, but does not wait for a result, and gives up the slot only while a refusal
   * is retried. The sub-task continues after this task has succeeded, within its budget and deadline. Unless it is
   * `detached`, it is cancelled if this task fails or is cancelled. To request its result later with the same
   * key, set `keepResult`. Only then does the requester default to that of {@link request}.
   */
  readonly publish: SendSubtask<SubtaskPublishOptions>;
  /**
   * Registers a task that the broker publishes once if this task is cancelled, expires or fails for good, also while no
   * worker has it. A later run that makes the same call registers nothing new.
   *
   * @throws what {@link publish} throws.
   */
  readonly cleanup: SendSubtask<CleanupOptions>;
}

interface SendSubtask<Options> {
  <In extends Schema, Out extends Schema>(
    task: ContractTask<In, Out, SubtaskInput>,
    options?: Options,
  ): Promise<TaskHandle>;
  (task: SubtaskInput, options?: Options): Promise<TaskHandle>;
}
