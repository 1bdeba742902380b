import type {
  AnswerOptions,
  AnswerOutcome,
  Cancellation,
  Payload,
  RequestOptions,
  SessionState,
  StreamEvent,
  TaskHandle,
  TaskInfo,
  TaskInput,
  TaskProgress,
  TaskQuery,
  TaskResult,
} from '../../client/index.ts';
import type { UnaryCaller } from '../../client/connection/mailbox-hints.ts';
import type { TaskName } from '../../core/task-name.ts';

/** The operations that the MCP tools need from a broker. The SDK's `Hub` implements and documents them. */
export interface BrokerClient extends UnaryCaller {
  readonly state: SessionState;
  publish(task: TaskInput & { readonly id: string }): Promise<Pick<TaskHandle, 'duplicate'>>;
  /** Makes a generated id name a suggested partition. Without this method, the id is hashed. */
  namePartition?(mailbox: string, generatedId: string): string;
  cancel(task: TaskRef): Promise<Cancellation>;
  getTask(
    task: TaskRef & { readonly includeResult?: boolean; readonly includeHistory?: boolean },
  ): Promise<TaskInfo | undefined>;
  listTasks(query: TaskQuery): AsyncIterable<TaskInfo>;
  events(task: TaskName, options: { readonly signal: AbortSignal }): AsyncIterable<StreamEvent>;
  /** Follows a task to its end, or until the signal aborts. Without this method, tasks are polled. */
  follow?(task: TaskName, signal: AbortSignal): AsyncIterable<TaskUpdate>;
  /** Says that the model gets the result of the task, which the broker has kept until now. */
  releaseResult?(task: TaskName): void;
  answer(task: TaskName, content: Payload, options: AnswerOptions): Promise<AnswerOutcome>;
}

/** What a page of events adds to a task. */
export interface TaskUpdate {
  /** The last event of the page. */
  readonly last: StreamEvent | undefined;
  /** Whether the page has a question of the task or of a descendant. A later event may have closed it. */
  readonly hasQuestion: boolean;
  readonly progress: TaskProgress | undefined;
}

/** A client with a session, to which the broker sends results. */
export interface SessionClient extends BrokerClient {
  request(task: TaskInput, options: RequestOptions): Promise<TaskResult>;
}

/** Identifies a task. Without its mailbox, only an unfinished task can be found. */
export interface TaskRef {
  readonly id: string;
  readonly mailbox: string | undefined;
}
