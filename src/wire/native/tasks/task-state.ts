import { TaskState } from '../../gen/agenthub/v1/broker_pb.ts';
import { Outcome } from '../../gen/agenthub/v1/task_pb.ts';

/** The task states by the names that the SDK, the CLI and the HTTP API use. */
export const STATES_BY_NAME = {
  queued: TaskState.QUEUED,
  delayed: TaskState.DELAYED,
  running: TaskState.RUNNING,
  suspended: TaskState.SUSPENDED,
  succeeded: TaskState.SUCCEEDED,
  failed: TaskState.FAILED,
  cancelled: TaskState.CANCELLED,
  expired: TaskState.EXPIRED,
  dead: TaskState.DEAD,
  delivered: TaskState.DELIVERED,
  finished: TaskState.FINISHED,
} as const;

/** The names of the states of a task that has not ended. */
export const UNFINISHED_NAMES = ['queued', 'delayed', 'running', 'suspended'] as const;

/** The names of the states in which a task ends, and which the history stores. */
export const END_NAMES = ['succeeded', 'failed', 'cancelled', 'expired', 'delivered'] as const;

/** The states of a task that has not ended. */
export const UNFINISHED_STATES: readonly TaskState[] = UNFINISHED_NAMES.map((name) => STATES_BY_NAME[name]);

/** The states in which a task ends, and which the history stores. */
export const END_STATES: readonly TaskState[] = END_NAMES.map((name) => STATES_BY_NAME[name]);

const STATES_BY_OUTCOME: Record<number, TaskState> = {
  [Outcome.SUCCEEDED]: TaskState.SUCCEEDED,
  [Outcome.FAILED]: TaskState.FAILED,
  [Outcome.CANCELLED]: TaskState.CANCELLED,
  [Outcome.EXPIRED]: TaskState.EXPIRED,
  [Outcome.DELIVERED]: TaskState.DELIVERED,
};

/** Whether the task is known and has not ended. */
export function isUnfinished(view: { readonly state: TaskState } | undefined): boolean {
  return view !== undefined && UNFINISHED_STATES.includes(view.state);
}

/** The task state for the recorded outcome of a finished task. */
export function endedState(outcome: number): TaskState {
  return STATES_BY_OUTCOME[outcome] ?? TaskState.FINISHED;
}
