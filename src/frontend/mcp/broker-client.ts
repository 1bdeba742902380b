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
  TaskQuery,
  TaskResult,
} from '../../client/index.ts';
import type { UnaryCaller } from '../../client/connection/mailbox-hints.ts';
import type { TaskName } from '../../core/task-name.ts';

/** The operations that the MCP tools need from a broker. The SDK's `Hub` implements and documents them. */
export interface BrokerClient extends UnaryCaller {
  readonly state: SessionState;
  publish(task: TaskInput & { readonly id: string }): Promise<Pick<TaskHandle, 'duplicate'>>;
  cancel(task: TaskRef): Promise<Cancellation>;
  getTask(
    task: TaskRef & { readonly includeResult?: boolean; readonly includeHistory?: boolean },
  ): Promise<TaskInfo | undefined>;
  listTasks(query: TaskQuery): AsyncIterable<TaskInfo>;
  events(task: TaskName, options: { readonly signal: AbortSignal }): AsyncIterable<StreamEvent>;
  answer(task: TaskName, content: Payload, options: AnswerOptions): Promise<AnswerOutcome>;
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
