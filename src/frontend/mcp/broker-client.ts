import type {
  Cancellation,
  RequestOptions,
  SessionState,
  TaskHandle,
  TaskInfo,
  TaskInput,
  TaskQuery,
  TaskResult,
} from '../../client/index.ts';
import type { UnaryCaller } from '../../client/mailbox-hints.ts';

/** The operations that the MCP tools need from a broker. The SDK's `Hub` implements and documents them. */
export interface BrokerClient extends UnaryCaller {
  /** Absent if the client has no connection that it could lose. */
  readonly state?: SessionState;
  publish(task: TaskInput): Promise<TaskHandle>;
  request(task: TaskInput, options: RequestOptions): Promise<TaskResult>;
  cancel(task: TaskRef): Promise<Cancellation>;
  getTask(task: TaskRef & { readonly includeResult?: boolean }): Promise<TaskInfo | undefined>;
  listTasks(query: TaskQuery): AsyncIterable<TaskInfo>;
}

/** Identifies a task. Without its mailbox, only an unfinished task can be found. */
interface TaskRef {
  readonly id: string;
  readonly mailbox: string | undefined;
}
